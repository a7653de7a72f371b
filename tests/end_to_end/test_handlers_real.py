"""Python handlers that do not stop, in a real node: a thread, and a coroutine that ignores its
cancellation. The handlers count their own calls.
"""

import json
import re
import signal
import time
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.commands import crewlet, node_file
from tests.end_to_end.harness import COMPANY, Company, Running, json_lines, until

pytestmark = pytest.mark.real

BODIES = """
import asyncio, json, os, time
RECORD = os.path.join(os.path.dirname(__file__), "bodies.jsonl")
def write(kind, turn):
    line = {"kind": kind, "turn": turn.turn_id, "text": turn.text, "at": time.monotonic()}
    with open(RECORD, "a") as file:
        file.write(json.dumps(line) + "\\n")
def sleeper(turn):
    write("start", turn)
    while not os.path.exists(f"{RECORD}.{turn.turn_id}"):
        time.sleep(0.02)
    write("end", turn)
async def swallower(turn):
    write("start", turn)
    while not turn.text.startswith("quick"):
        try:
            await asyncio.sleep(0.1)
        except BaseException:
            write("swallowed", turn)
    write("end", turn)
async def late(turn):
    write("start", turn)
    try:
        if turn.attempt == 1:
            await asyncio.sleep(30)
    except asyncio.CancelledError:
        await asyncio.sleep(0.5)
    write("end", turn)
    return "said too late" if turn.attempt == 1 else "said in time"
"""


class Bodies(Company):
    """Company T whose `dev` runs one of the functions above; the others run the recorder."""

    def __init__(self, folder: Path, function: str, timeout_s: float) -> None:
        handler = f"handler: {{python: 'bodies:{function}', timeout_s: {timeout_s}}}, contact"
        role = "{name: Dev, handle: dev, contact"
        super().__init__(folder, COMPANY.replace(role, f"{{name: Dev, handle: dev, {handler}"))
        (folder / "bodies.py").write_text(BODIES)

    def bodies(self, kind: str = "start") -> list[dict[str, Any]]:
        return [row for row in json_lines(self.folder / "bodies.jsonl") if row["kind"] == kind]

    def wake(self, turn: str) -> None:
        """Let the `sleeper` of this turn return."""
        (self.folder / f"bodies.jsonl.{turn}").touch()

    def most_at_once(self) -> int:
        at_once = most = 0
        for row in json_lines(self.folder / "bodies.jsonl"):
            at_once += {"start": 1, "end": -1}.get(row["kind"], 0)
            most = max(most, at_once)
        return most


def _state(node: Running, handle: str) -> str:
    run = crewlet(node.company.data, "seats", "-o", "json")
    return next(str(row["state"]) for row in json.loads(run.stdout) if row["handle"] == handle)


def _completed(node: Running, turn: str) -> list[dict[str, Any]]:
    return [row for row in node.events("agent_turn_completed") if row["turn_id"] == turn]


@pytest.mark.field("C04")
@pytest.mark.certifies(96, 3752)
def test_a_thread_past_its_timeout_blocks_only_its_own_seat(tmp_path: Path) -> None:
    company = Bodies(tmp_path, "sleeper", 0.5)
    settings = node_file(company, "node: {max_concurrent: 2}\n")
    with company.running(*settings) as node:
        for name in ("A", "B", "C"):
            node.send("dev", name)
        until(company.bodies, why="the first body runs")
        first = company.bodies()[0]
        state = until(
            lambda: (s := _state(node, "dev")).startswith("stuck") and s, why="the seat is stuck"
        )
        assert first["turn"] in state and "timeout" in state
        why = node.call("why", handle="dev")
        assert why[0]["code"] == "stuck", "what matters first"
        started = node.events("agent_turn_started")[0]
        assert first["turn"] == started["turn_id"] and first["turn"] in why[0]["text"]
        since = re.search(r"started at (.*) UTC .*: timeout", why[0]["text"])
        assert since is not None, why
        off = datetime.fromisoformat(started["timestamp"]) - datetime.fromisoformat(f"{since[1]}Z")
        assert abs(off.total_seconds()) < 2
        assert "stuck" not in {reason["code"] for reason in node.call("why", handle="ops")}
        assert not _completed(node, first["turn"]), "it is over when its body is"
        for count in (1, 2):  # the node's other slot serves the other seats
            until(lambda n=count: len(company.bodies()) == n, why="a body runs")
            until(lambda: node.call("why", handle="dev")[0]["code"] == "stuck", why="it is stuck")
            node.send("ops", f"meanwhile {count}")
            until(lambda n=count: len(company.lines("end", "ops")) == n, why="ops is served")
            assert len(company.bodies()) == count
            company.wake(company.bodies()[-1]["turn"])
        done = until(lambda: _completed(node, first["turn"]), why="the record of the first turn")
        assert [row["outcome"] for row in done] == ["ack"], "a late result counts"
        assert [row["text"] for row in company.bodies()[:2]] == ["A", "B"]
        assert company.most_at_once() == 1
        node.kill()


@pytest.mark.field("C04")
def test_a_second_ctrl_c_waits_for_no_thread(tmp_path: Path) -> None:
    company = Bodies(tmp_path, "sleeper", 0.5)
    node = company.start()
    try:
        node.send("dev", "never woken")
        until(lambda: _state(node, "dev").startswith("stuck"), why="the seat is stuck")
        node.process.send_signal(signal.SIGINT)
        node.draining()
        assert node.stop(signal.SIGINT, within_s=15) == 128 + signal.SIGINT
    finally:
        node.end()


@pytest.mark.field("C23")
@pytest.mark.certifies(72)
def test_a_swallowed_cancellation_ends_neither_the_drain_nor_the_mail(tmp_path: Path) -> None:
    company = Bodies(tmp_path, "swallower", 0.5)
    node = company.start(*node_file(company, "drain_timeout_s: 1.5\n"))
    try:
        stuck = node.send("dev", "never ends")
        until(lambda: company.bodies("swallowed"), why="the timeout was swallowed")
        behind = node.send("dev", "quick, of another conversation")
        node.send("ops", "undisturbed")
        until(lambda: company.lines("end", "ops"), why="another seat is served")
        turn = company.bodies()[0]["turn"]
        assert turn in _state(node, "dev")
        assert len(company.bodies()) == 1, "the next turn waits for the body"
        began = time.monotonic()
        assert node.stop(within_s=15) == 0, "well before the default of drain_timeout_s"
        assert time.monotonic() - began > 1.4
    finally:
        node.end()
    log = company.log.read_text()
    assert "dev: the turn of" in log and "did not end in time" in log and "requeued" in log
    assert "handler_did_not_stop" in log and turn in log
    assert "Task was destroyed" not in log
    # The messages and their delivery counts are kept, and a fixed handler completes them.
    (tmp_path / "bodies.py").write_text(BODIES.replace("while not", "while False and not"))
    company.file.write_text(company.file.read_text().replace("timeout_s: 0.5", "timeout_s: 60"))
    before = len(company.bodies("end"))
    with company.running() as again:
        until(lambda: len(company.bodies("end")) - before == 2, why="both are worked")
        again.idle()
        worked = [row for row in again.events("agent_turn_completed") if row["outcome"] == "ack"]
        assert {stuck, behind} <= {trigger for row in worked for trigger in row["triggers"]}
        started = [row for row in again.events("agent_turn_started") if stuck in row["triggers"]]
        assert [row["attempt"] for row in started] == [1, 2], "handed back at one delivery"


@pytest.mark.field("C23")
def test_an_outcome_returned_after_the_timeout_counts(tmp_path: Path) -> None:
    company = Bodies(tmp_path, "late", 0.5)
    with company.running() as node:
        node.send("dev", "work")
        [row] = until(lambda: node.events("agent_turn_completed"), why="it is recorded")
        assert (row["outcome"], row["answer"]) == ("ack", "said too late")
        node.idle()
    assert len(company.bodies("end")) == 1
