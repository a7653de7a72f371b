"""`crewlet events`, `event show`, `turn` and `spend` on a real node."""

import json
import tempfile
from pathlib import Path

import pytest

from crewlet.cli.commands import run_line
from crewlet.cli.records import events as events_command
from crewlet.events import types
from crewlet.storage.history.arguments import ById
from crewlet.storage.history.scatter import Scatter
from tests.cli.operated import Running, operated
from tests.end_to_end.harness import until
from tests.storage.event_store.conftest import lift_time_limits

HOSTILE = "fix \x1b[31mit"


async def work(self: Running, turn) -> str:
    async with turn.phase("plan") as phase:
        phase.add_round("mini", input_tokens=1200, output_tokens=34, cost_usd=0.5, ms=0)
        phase.add_tool_call("grep\x1b[2J", failed=True)
    return "planned"


@pytest.fixture
def crewlet(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]):
    def run(line: str, code: int = 0):
        assert run_line(line) == code
        return capsys.readouterr()

    # On a busy machine, a read that is out of time would be a partial answer with exit code 4.
    ask = Scatter.ask
    monkeypatch.setattr(Scatter, "ask", lambda *args, **more: ask(*args, **more | {"until_s": 100}))
    lift_time_limits(monkeypatch)
    monkeypatch.setattr(Running, "_turn", work)
    with tempfile.TemporaryDirectory() as folder, operated(Path(folder)) as running:
        monkeypatch.setenv("CREWLET_DATA", folder)
        running.run(running.node.send("dev", HOSTILE))
        until(lambda: "turn ack" in run("events").out, why="the turn has ended")
        run.node, run.run = running.node, running.run
        yield run


@pytest.mark.real
@pytest.mark.field("G4")
def test_a_turn_is_listed_drawn_searched_and_charged(crewlet) -> None:
    (turn,) = json.loads(crewlet("turn ls --seat dev -o json").out)
    assert "1,234" in crewlet("turn ls").out
    assert json.loads(crewlet("turn ls --failed -o json").out) == []
    tree = crewlet(f"turn show {turn['id']}").out
    assert "\x1b" not in tree and "  fix " in tree and "  planned" in tree
    steps = [line for line in tree.splitlines() if "- " in line[:6]]
    assert steps[0].startswith("`- phase plan") and steps[0].endswith("1,234   0.5000")
    assert "|- chat mini" in steps[1] and "FAILED" in steps[2]
    assert crewlet("spend --by model").out.splitlines()[1].split()[:3] == ["mini", "1", "1,234"]
    (end,) = json.loads(crewlet(f"events --turn {turn['id']} --text 'TURN ACK' -o json").out)[:1]
    assert json.loads(crewlet(f"event show {end['id']} -o json").out)["answer"] == "planned"
    assert json.loads(crewlet("events --category task -o json").out)[0]["text"] == HOSTILE


@pytest.mark.real
@pytest.mark.certifies(189, 193)
def test_events_are_paged_and_a_partial_answer_exits_with_4(crewlet) -> None:
    wanted = [row["id"] for row in json.loads(crewlet("events --category system -o json").out)]
    seen, cursor = [], "''"
    while cursor:
        printed = crewlet(f"events --category system -n 3 --cursor {cursor} -o json")
        seen += [row["id"] for row in json.loads(printed.out)]
        cursor = printed.err.partition("--cursor ")[2].strip()
    assert len(wanted) > 3 and sorted(seen) == sorted(wanted)
    assert "not a cursor" in crewlet("events --cursor abc", 2).err
    now = int(crewlet.node.clock.now().timestamp() * 1e6)
    crewlet.node.record.gaps.note(now - 10**8, now, "the disk was full")
    for line in ("events", "turn ls", "spend"):
        printed = crewlet(f"{line} -o json", 4)
        assert json.loads(printed.out) and "n1: " in printed.err and "disk was full" in printed.err


def test_the_command_line_knows_every_category() -> None:
    assert events_command.CATEGORIES == types.CATEGORIES


@pytest.mark.real
def test_the_start_of_an_id_finds_a_turn_or_an_event(crewlet) -> None:
    (turn,) = json.loads(crewlet("turn ls -o json").out)
    short = turn["id"].removeprefix("turn-")[:8]
    assert turn["id"] in crewlet(f"turn show {short}").out
    assert "no node has recorded" in crewlet(f"turn show {short[:5]}", 3).err
    event = json.loads(crewlet("events -o json").out)[0]["id"]
    for length in (6, 8, 11):
        found = crewlet.run(crewlet.node.parts.history.find(ById(event[:length])))
        assert event in found.events
