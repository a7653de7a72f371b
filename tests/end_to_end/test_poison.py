"""A message that kills its process uses up its attempts and then becomes a dead letter. Other
messages keep theirs. The node is a real process, restarted as a service manager would."""

from pathlib import Path
from typing import Any

import pytest

from actors.admin import CallFailed, NoAnswer, NotRunning
from tests.end_to_end.harness import Company, Running, until

pytestmark = pytest.mark.real

COMPANY = """
name: Company T
handler:
  python: boom:turn
roles:
  - {name: Dev, handle: dev}
  - {name: Ops, handle: ops}
"""

BOOM = """
import asyncio, contextlib, json, os, signal

slow_began = asyncio.Event()

async def turn(given):
    text = given.events[0].body
    line = {"kind": "start", "seat": given.seat.handle, "turn": given.turn_id, "text": text,
            "events": [e.id for e in given.events], "attempt": given.attempt}
    with open(os.environ["RECORD"], "a") as file:
        file.write(json.dumps(line) + "\\n")
    while not os.path.exists(os.environ["GATE"]):
        await asyncio.sleep(0.02)
    if text == "slow":
        slow_began.set()
        await asyncio.sleep(3)
    if text == "boom":
        # Take the slow turn along whenever the node lets it run at the same time.
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(slow_began.wait(), 0.2)
        os.kill(os.getpid(), signal.SIGKILL)
    with open(os.environ["RECORD"], "a") as file:
        file.write(json.dumps({**line, "kind": "end"}) + "\\n")
"""

ORDINARY = [(seat, f"ordinary {n}") for n in range(20) for seat in ("dev", "ops")]


class Restarted:
    """`crewlet up`, started again each time it dies. No turn ends before `gate` exists."""

    def __init__(self, folder: Path, retry: str) -> None:
        self.company = Company(folder, COMPANY + retry)
        self.gate = folder / "gate"
        (folder / "boom.py").write_text(BOOM)
        self.restarts = 0
        self.node = self._start()

    def _start(self) -> Running:
        env = {"RECORD": str(self.company.record), "GATE": str(self.gate)}
        return self.company.start(env=env, wait=False)

    def dead_letters(self) -> list[dict[str, Any]]:
        """Restart a dead node and list its dead letters; empty while it does not answer."""
        if self.node.process.poll() is not None:
            self.restarts += 1
            self.node = self._start()
        try:
            return self.node.call("dlq.list", limit=10)
        except NotRunning, NoAnswer, CallFailed:
            return []

    def attempts(self, text: str) -> list[int]:
        return [row["attempt"] for row in self.company.lines("start") if row["text"] == text]


@pytest.mark.timeout(400)
@pytest.mark.field("C16")
@pytest.mark.certifies(43, 286)
@pytest.mark.parametrize(
    ("retry", "attempts"),
    [("retry: {attempts: 6}", 6), pytest.param("", 25, marks=pytest.mark.long)],
    ids=["six", "default"],
)
def test_a_poison_that_kills_its_process_dies_alone(
    tmp_path: Path, retry: str, attempts: int
) -> None:
    host = Restarted(tmp_path, retry)
    try:
        host.node.wait_until_up()
        host.node.send("dev", "boom")
        host.node.send("ops", "slow")
        until(lambda: host.attempts("boom") and host.attempts("slow"), why="both turns run")
        for seat, text in ORDINARY:
            host.node.send(seat, text)
        host.gate.touch()  # every message is stored before the first crash

        until(host.dead_letters, 300, why="the poison is a dead letter")
        host.node.idle(60)
        assert host.node.process.poll() is None
        [letter] = host.node.call("dlq.list", limit=10)
        assert letter["handle"] == "dev" and "process" in letter["reason"]
        assert host.attempts("boom") == list(range(1, attempts + 1))
        assert host.restarts == attempts
        ends = {(row["seat"], row["text"]) for row in host.company.lines("end")}
        assert ends == {*ORDINARY, ("ops", "slow")}
        # The slow turn dies with the poison three times at most, and then runs without it.
        assert host.attempts("slow") in ([1, 2], [1, 2, 3], [1, 2, 3, 4])
        behind = [row for row in host.company.lines("start", "dev") if row["text"] != "boom"]
        assert {row["attempt"] for row in behind} == {1}, "a turn that never began costs nothing"
    finally:
        host.node.end()
