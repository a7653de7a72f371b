"""The last releases' command line and `Client` work with today's node, and the reverse."""

import json
import subprocess
import sys

import pytest

from tests.checks.shop import call, finished, running
from tests.released.checkout import (
    LAST_RELEASE,
    ROOT,
    WITH_INQUIRIES,
    WITH_REFLECTIONS,
    checkout,
    environment,
)

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]

CALLER = "import sys, crewlet; print(crewlet.Client(sys.argv[1]).request('lead', sys.argv[2]))"
WEEKLY = {"name": "weekly", "cron": "0 9 29 2 *", "text": "job-99"}
SEATS = {
    "dev": {"check": "sh check.sh", "merge": "ask"},
    "lead": {"repo": "none", "role": {"schedules": [WEEKLY]}},
}


@pytest.mark.parametrize("commit", [WITH_INQUIRIES, WITH_REFLECTIONS, LAST_RELEASE])
@pytest.mark.parametrize("is_node_old", [False, True], ids=["old commands", "old node"])
def test_commands_and_a_node_of_different_releases(tmp_path, is_node_old, commit):
    old = checkout(tmp_path, commit)
    node, commands = (old, ROOT) if is_node_old else (ROOT, old)
    with running(SEATS, code=node) as shop:
        shop.use(commands)
        asking = shop.task(call("a2a_ask", handle="dev", brief=shop.task("42")), "It is 42.")
        caller = [sys.executable, "-c", CALLER, shop.data, asking]
        assert subprocess.check_output(caller, env=environment(commands)) == b"It is 42.\n"
        assert shop.text("chat", "lead", typed=f"{shop.task('Hello.')}\n") == "Hello.\n"

        task = shop.task(call("ask_person", question="Which colour?"), "Blue it is.")
        send = ("send", "lead", task, "--id", "colour")
        shop.text(*send)
        (question,) = shop.wait(lambda: shop.call("todo"))
        assert shop.command(*send, "--timeout", "3").returncode == 4
        shop.text("answer", question["id"], "Blue")
        assert shop.text(*send, "--wait") == "Blue it is.\n"

        broken = shop.task(*finished("echo BUG > a.txt"))
        assert shop.command("send", "dev", broken, "--wait").returncode == 1
        shop.text("schedule", "run", "weekly")
        assert "weekly" in shop.text("schedule", "ls")
        for listing in ("todo", "report"):
            has_row = not (is_node_old and commit == WITH_INQUIRIES)
            assert ("crewlet turn show" in shop.text(listing)) == has_row
            json.loads(shop.text(listing, "-o", "json"))
