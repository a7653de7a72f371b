"""Many dead letters on `crewlet up` with its own broker, which `kill -9` ends now and then."""

import contextlib
import os
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from crewlet import Client, Nak
from crewlet.errors import CrewletError
from tests.end_to_end.harness import Company, until

pytestmark = [pytest.mark.real, pytest.mark.long]

COMPANY = f"""
name: Burst
roles: [{{name: dev, max_concurrent: 16, handler: {{python: "{__name__}:turn"}}}}]
"""

TASKS = int(os.environ.get("CREWLET_BURST", "400"))


async def turn(turn):
    folder = Path(os.environ["BURST_FOLDER"])
    if not (folder / "mended").exists():
        return Nak("it broke", retry=False)
    with (folder / "done").open("a") as done:
        print(*turn.task_ids, file=done)
    return "done"


def listed(client, state=None):
    found = []
    while page := client.tasks("dev", state, limit=1000, after=found[-1].id if found else ""):
        found += page
    return found


def kill(node):
    brokers = psutil.Process(node.process.pid).children()
    for broker in brokers:
        broker.kill()
    node.kill()
    psutil.wait_procs(brokers, 1)


def dead(node):
    return sum(row["dead"] for row in node.call("seats"))


@pytest.mark.certifies(3150, 3151)
def test_each_failed_task_is_listed_and_runs_once_more_despite_kills(tmp_path):
    company = Company(tmp_path, COMPANY)
    env = {"BURST_FOLDER": str(tmp_path), "PYTHONPATH": str(Path(__file__).parents[3])}
    ids = [f"t{number}" for number in range(TASKS)]
    client = Client(company.data)

    def retry_until(enough, count):
        with contextlib.suppress(CrewletError):
            for number, task in enumerate(listed(client, "failed")[count % 4 :: 4]):
                client.retry("dev", task.id, within_s=2)
                if number >= TASKS // 40:
                    enough.set()
        enough.set()

    node = company.start(env=env)
    try:
        node.call("seat.pause", handle="dev")
        for id in ids:
            client.send("dev", "x", id=id, conversation=id)
        node.call("seat.resume", handle="dev")
        until(lambda: dead(node) > TASKS // 3, 120)
        kill(node)
        node = company.start(env=env)
        until(lambda: dead(node) >= TASKS, 240)
        assert [task.id for task in listed(client, "failed")] == ids
        node.idle()
        assert dead(node) == TASKS

        (tmp_path / "mended").touch()
        node.call("seat.pause", handle="dev")  # so that no kill cuts a turn
        for _ in range(5):
            enough = threading.Event()
            with ThreadPoolExecutor(4) as callers:
                for count in range(4):
                    callers.submit(retry_until, enough, count)
                assert enough.wait(120)
                kill(node)
            node = company.start(env=env)
            assert sorted(task.id for task in listed(client)) == sorted(ids)
        for task in listed(client, "failed"):
            client.retry("dev", task.id)
        until(lambda: not dead(node), 120)
        node.call("seat.resume", handle="dev")
        until(lambda: not listed(client), 240)
    finally:
        node.end()
    assert Counter((tmp_path / "done").read_text().split()) == Counter(ids)
