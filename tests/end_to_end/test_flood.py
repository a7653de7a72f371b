"""A seat with a large backlog of very short turns obeys a drain or hold between two turns."""

import time
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from tests.end_to_end.harness import Company, Running, json_lines, until

pytestmark = pytest.mark.real

QUICK = """
import asyncio, json, os, signal, time
from pathlib import Path
FOLDER = Path(__file__).parent
async def work(turn):
    while not (FOLDER / "go").exists():
        await asyncio.sleep(0.01)
    line = {"at": time.monotonic(), "events": [event.id for event in turn.events]}
    with open(FOLDER / "worked", "a") as file:
        file.write(json.dumps(line) + "\\n")
    if turn.text == "stop":
        os.kill(os.getpid(), signal.SIGTERM)
    await asyncio.sleep(0.001)
"""

HEARD_WITHIN_S = 2.0
"""The aim is 0.25 s; the rest allows for a busy machine."""


class Quick(Company):
    """Company T whose seats run the function above, once the folder has a file `go`."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        (folder / "quick.py").write_text(QUICK)
        text = self.file.read_text().splitlines()
        text = ["  python: quick:work" if "command:" in line else line for line in text]
        self.file.write_text("\n".join(text))

    def worked(self) -> list[dict[str, Any]]:
        """The start time and events of each turn."""
        return json_lines(self.folder / "worked")

    def ids(self) -> Counter[str]:
        return Counter(event for row in self.worked() for event in row["events"])


def _rests(node: Running, code: str) -> bool:
    """Whether this hold is in effect and no turn runs or starts."""
    codes = {reason["code"] for reason in node.call("why", handle="dev")}
    return code in codes and not codes & {"working", "starting", "slot"}


def _owed(node: Running) -> int:
    """Messages of dev that are not acknowledged."""
    row = next(row for row in node.call("seats") if row["handle"] == "dev")
    return int(row["waiting"] + row["in_flight"])


@pytest.mark.field("C47")
@pytest.mark.certifies(72)
def test_a_backlog_does_not_delay_a_drain(tmp_path: Path) -> None:
    """Many short turns wait for one seat. The tenth asks for the drain, so that the delay is
    counted in turns and not in seconds."""
    company = Quick(tmp_path)
    node = company.start()
    try:
        sent = [node.send("dev", "stop" if n == 10 else f"message {n}") for n in range(1, 101)]
        (tmp_path / "go").touch()
        assert node.process.wait(25) == 0
    finally:
        node.end()
    assert len(company.worked()) in (10, 11), "the next turn may have been on its way"
    with company.running() as again:
        again.idle()
    assert company.ids() == Counter(sent), "each once, in both lives"


MANY = 2000


@pytest.mark.field("C47")
@pytest.mark.long
def test_a_backlog_does_not_delay_a_hold(tmp_path: Path) -> None:
    """Each kind of hold stops a run of 1 ms turns, and lifting it resumes them."""
    company = Quick(tmp_path)
    with company.running() as node:
        sent = {node.send("dev", f"message {n}") for n in range(MANY)}
        (tmp_path / "go").touch()
        for verb, undo, args, code in BRAKES:
            before = len(company.worked())
            until(lambda before=before: len(company.worked()) > before + 10, why="it flows")
            asked = time.monotonic()
            node.call(verb, **args)
            until(lambda code=code: _rests(node, code), why=f"{verb} holds it")
            worked = company.worked()
            assert worked[-1]["at"] - asked < HEARD_WITHIN_S
            if verb != "node.drain":  # dev must start no turn while ops runs one
                other = node.send("ops", "meanwhile")
                until(lambda other=other: company.ids()[other], why="another seat is served")
                assert len(company.worked()) == len(worked) + 1
            done = len(sent & company.ids().keys())
            assert done < MANY
            until(lambda done=done: _owed(node) == MANY - done, why="and all else is still there")
            assert set(company.ids().values()) == {1}, "each once"
            node.call(undo, **args)
        until(lambda: len(company.worked()) > len(worked) + 10, why="it goes on")


BRAKES: list[tuple[str, str, dict[str, Any], str]] = [
    ("seat.hold", "seat.release", {"handle": "dev", "reason": "flood"}, "held"),
    ("seat.quiesce", "seat.unquiesce", {"handle": "dev"}, "quiesced"),
    ("node.drain", "node.undrain", {}, "unplaceable"),
]
