"""`crewlet turn stop` with an item's key, against a node with a real socket."""

import asyncio
import json

import pytest

from crewlet.cli.commands import run_line
from tests.cli.operated import operated
from tests.end_to_end.harness import until

pytestmark = pytest.mark.real


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    """The turns of this node work until they are stopped."""
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))

    def run(line, code=0):
        assert run_line(f"{line} -o json") == code, capsys.readouterr()
        printed = capsys.readouterr()
        return printed.err if code else json.loads(printed.out)

    test_ended = asyncio.Event()

    async def work(turn):
        waits = [asyncio.ensure_future(one) for one in (turn.stopping(), test_ended.wait())]
        _, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        for one in pending:
            one.cancel()
        turn.checkpoint()

    with operated(tmp_path / "data", "project: ENG\n") as running:
        running.work = work
        yield run
        running.loop.call_soon_threadsafe(test_ended.set)


def outcomes(run):
    return {turn["conversation"]: turn["outcome"] for turn in run("turn ls")}


def test_a_key_stops_the_turn_on_that_item_and_no_other(run):
    run("work new Slow -a dev")
    run("work new Other -a ops")
    until(lambda: len(outcomes(run)) == 2)
    assert [row["target"] for row in run("turn stop eng-1")] == ["dev"]
    until(lambda: outcomes(run) == {"tracker:ENG-1": "stopped", "tracker:ENG-2": "running"})
    assert "no turn is running on ENG-1" in run("turn stop ENG-1", 3)

    (other,) = run("ps")
    assert [row["target"] for row in run(f"turn stop {other['turn_id']}")] == ["ops"]


def test_a_key_stops_each_seat_that_works_on_the_item(run):
    run("work new Slow -a dev")
    run("work comment ENG-1 '@ops please help'")
    until(lambda: len(run("turn ls")) == 2)
    assert {row["target"] for row in run("turn stop ENG-1")} == {"dev", "ops"}
