"""One real node keeps its data through a full disk, a damaged file and a restore."""

import asyncio
import json
import subprocess
import sys
import threading

import pytest

from crewlet.broker import open_broker
from crewlet.broker.coordination.store import TOOL_LOGINS
from crewlet.broker.settings import StreamSettings
from tests.broker.test_full_disk import small_disk  # noqa: F401 - a fixture
from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import Company, until
from tests.end_to_end.test_disk import fill, ready

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.certifies(267, 276)]

COMPANY = """
name: T
artifacts: true
handler: {command: [%(python)s, %(recorder)s, %(record)s]}
units:
  - name: Eng
    project: ENG
    roles:
      - {name: Dev}
      - {name: Ops, tools: {wiki: {url: "http://127.0.0.1:9/mcp", oauth: {}, read: [a]}}}
"""


def crewlet(company, *words, code=0):
    command = [sys.executable, "-m", "crewlet", *words, "--data", company.data]
    done = subprocess.run(command, capture_output=True, text=True, cwd=company.folder, check=False)
    assert code in (None, done.returncode), done.stderr
    return done


def test_an_unused_log_goes_on_after_a_full_disk(tmp_path, small_disk):  # noqa: F811
    company = Company(tmp_path, COMPANY)
    company.data = small_disk / "data"
    (tmp_path / "a.txt").write_text("hello")
    publish = ("artifact", "publish", "a.txt", "--title", "A")
    with company.running() as node:
        until(lambda: ready(node) == 200)
        ballast = fill(company)
        assert crewlet(company, *publish, code=None).returncode
        ballast.unlink()
        until(lambda: not crewlet(company, *publish, code=None).returncode, 120)
        until(lambda: ready(node) == 200)
        crewlet(company, "backup", "saved")


def damage(company):
    with (company.data / "state/tracker.db").open("r+b") as file:
        file.seek(4096)
        file.write(bytes(4096))


def test_a_damaged_file_is_rebuilt_and_after_a_trim_restored(tmp_path):
    def trimmed():
        """The floor is published first, so a stop right after it leaves the log whole."""
        (row,) = (one for one in node.call("retention.status") if one["log"] == "tracker")
        return row["floor"] and row["first"] >= row["floor"]

    company = Company(tmp_path, COMPANY)
    (tmp_path / "node.yaml").write_text("retention: {min_age_days: 0}")
    settings = "--node", str(tmp_path / "node.yaml")
    with company.running(*settings):
        for title in ("One", "Two", "Three"):
            crewlet(company, "work", "new", title, "-p", "ENG")
    with company.running(*settings) as node:
        until(
            lambda: (
                "backup"
                in [
                    row["held_by"]
                    for row in node.call("retention.status")
                    if row["log"] == "tracker"
                ]
            ),
            200,
        )
    damage(company)
    with company.running(*settings) as node:
        until(lambda: "One" in crewlet(company, "work", "ls", code=None).stdout)
        crewlet(company, "backup", "whole")
        crewlet(company, "work", "new", "Four", "-p", "ENG")
        until(trimmed, 200)
    damage(company)
    with company.running(*settings):
        assert "all but tracker" in crewlet(company, "backup", "partial", code=4).stderr
    assert (tmp_path / "partial/artifacts.db").exists()
    crewlet(company, "restore", "whole", "--replace", "--log", "tracker")
    with company.running(*settings):
        until(lambda: crewlet(company, "work", "ls", code=None).stdout.count("ENG-") == 4)


def test_a_restore_has_the_input_of_turns_and_names_the_logins_that_it_lacks(tmp_path):
    async def log_in():
        settings = StreamSettings(store_dir="stream")
        broker = await open_broker(settings, node_id="node-0", data_dir=company.data)
        await broker.store.put(TOOL_LOGINS, "tokens.a", b"an-access-token")
        await broker.stop()

    company = Company(tmp_path, COMPANY)
    company.data.mkdir(mode=0o700)
    asyncio.run(log_in())
    with company.running() as node:
        crewlet(company, "work", "new", "Before", "-p", "ENG", "-a", "dev")
        until(lambda: node.events("agent_turn_completed"))
        crewlet(company, "backup", "saved")
    assert "fleet_upgraded" not in company.log.read_text()
    assert not any(b"an-access-token" in one.read_bytes() for one in tmp_path.glob("saved/*"))
    company.data = tmp_path / "restored"
    assert "crewlet tools login ops wiki" in crewlet(company, "restore", "saved").stderr
    with company.running():
        shown = crewlet(company, "turn", "show", company.lines()[0]["turn"], "-o", "json")
        assert "Before" in json.loads(shown.stdout)["input"][0]["text"]
        crewlet(company, "work", "new", "After", "-p", "ENG", "-a", "dev")
        until(lambda: len(company.lines()) == 2, 120)


@pytest.mark.certifies(354, 900)
def test_the_books_agree_after_a_kill_in_the_middle_of_a_turn(tmp_path):
    def total(command):
        return json.loads(crewlet(company, command, "-o", "json").stdout)["total"]["cost_usd"]

    asked = threading.Event()
    killed = threading.Event()
    first = Answer(calls=[("remember", {"text": "a"})], usage=(1000, 20))
    last = Answer("done", usage=(1000, 20))
    with Vendor(first, lambda _: asked.set() or (killed.wait(120) and last), last).serving() as api:
        model = {"openai": "m", "base_url": f"{api.url}/v1", "price": {"input": 4, "output": 20}}
        text = {"name": "T", "budget": {"month": "5 USD"}, "models": {"m": model}}
        text["roles"] = [{"name": "Dev", "handler": {"agent": {"models": ["m"]}}}]
        company = Company(tmp_path, json.dumps(text))
        with company.running() as node:
            node.send("dev", "work")
            assert asked.wait(120)
            node.kill()
        killed.set()
        with company.running() as node:
            until(lambda: node.events("agent_turn_completed"), 120)
            (budget,) = node.call("budget.ls")
            assert budget["reserved"] == 0 and 0 < budget["lapsed"] < 0.06
            assert budget["spent"] - budget["lapsed"] == pytest.approx(2 * 0.0044)
            assert total("spend") == pytest.approx(budget["spent"])
            until(lambda: total("usage") == pytest.approx(budget["spent"]), 120)
