"""`crewlet task` and the options of `send`, as shell lines against a node with a real socket."""

import asyncio
import json
import re
import shlex

import pytest

from crewlet.broker.queue.decode import read
from crewlet.cli.commands import run_line
from tests.cli.conftest import COMMAND
from tests.cli.operated import operated
from tests.end_to_end.harness import Company, until

pytestmark = pytest.mark.certifies(2144)


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("CREWLET_DATA", str(tmp_path / "data"))

    def run(line, code=0, form="json"):
        """Return the output, or for a failure its message."""
        assert run_line(line, form) == code, capsys.readouterr()
        printed = capsys.readouterr()
        return printed.err if code else json.loads(printed.out) if form == "json" else printed.out

    return run


@pytest.fixture
def turns(tmp_path):
    """The node's turns. One with the text `slow` works until it is stopped."""
    seen = []
    test_ended = asyncio.Event()

    async def work(turn):
        seen.append(turn)
        if "slow" in turn.text:
            turn.progress("page 3\x1b[31m")
            waits = [asyncio.ensure_future(one) for one in (turn.stopping(), test_ended.wait())]
            _, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            for one in pending:
                one.cancel()
            turn.checkpoint()

    with operated(tmp_path / "data", "project: ENG\n") as running:
        running.work = work
        yield seen
        running.loop.call_soon_threadsafe(test_ended.set)


def advised(text):
    return re.search(r"`(crewlet task cancel [^`]*)`", text)[1]


@pytest.mark.parametrize(
    "option",
    ["--delay soon", "--delay 31d", "--delay -5", "--delay nan", "--expires 0", "--expires 1w"],
)
def test_a_wrong_time_is_named_before_anything_is_sent(run, option):
    name, value = option.split()
    error = run(f"send dev Hello {option}", 2)
    assert name in error and repr(value) in error


@pytest.mark.real
@pytest.mark.quick
@pytest.mark.parametrize("id", ["job-1", "-it's 1"])
@pytest.mark.certifies(2145)
def test_turn_stop_advises_the_cancel_of_a_task_and_that_works(run, turns, id):
    word = shlex.quote(id)
    run(f"send dev slow --id={word}")
    until(lambda: run(f"task show dev -- {word}")["progress"])
    assert "page 3" in (shown := run(f"task show dev -- {word}", form="table"))
    assert "\x1b" not in shown
    assert run(advised(run(f"turn stop -- {word}", 3)))["cancel_requested"]
    until(lambda: run(f"task show dev -- {word}")["state"] == "failed")
    assert "cancelled" in run(f"send dev slow --id={word} --wait", 1)
    assert "has ended" in run(f"turn stop -- {word}", 3)
    assert "already ended" in run(f"task cancel dev -- {word}")["note"]


@pytest.mark.real
def test_a_wrong_seat_or_id_is_named(run, turns):
    for verb in ("show", "cancel"):
        assert "dev has no task 'job-9'" in run(f"task {verb} dev job-9", 3)
        assert "deev" in run(f"task {verb} deev job-9", 3)
        assert "'xxxxx" in run(f"task {verb} dev {'x' * 201}", 2)
        assert "''" in run(f"task {verb} dev ''", 2)
    assert "deev" in run("task ls deev", 3)
    assert "deev" in run("send deev Hello --delay 1h", 3)
    assert "work set" not in run("turn stop job-9", 3)
    assert run("task ls") == [] and not turns
    assert not run("send dev Hello --id job-9 --wait")["repeated"]
    run("work new Idle")
    assert "`crewlet work set ENG-1 --state dropped`" in run("turn stop ENG-1", 3)


@pytest.mark.real
def test_a_task_that_shares_its_turn_is_not_cancelled(run, turns, monkeypatch):
    monkeypatch.setattr("crewlet.node.seats.factory.read_tasks_apart", read)  # as for a model
    run("seat pause dev")
    for id in "ab":
        run(f"send dev slow --id {id} --conversation c")
    run("seat resume dev")
    until(lambda: turns)
    assert "a is not cancelled" in run("task cancel dev a", 3)


@pytest.mark.real
def test_delayed_tasks_are_listed_cancelled_and_run(run, turns):
    late = run("send dev 'Call Kim' --delay 2d --expires 1.5h")["id"]
    run("send ops Pay --delay 90m --id pay")
    assert [row["id"] for row in run("task ls")] == ["pay", late]
    header, line = run("task list dev", form="table").splitlines()
    assert header.startswith("DUE (UTC)") and late in line and line.endswith("Call Kim")
    assert run("task show ops pay")["state"] == "delayed"
    assert run("task reschedule ops pay --delay 3d")["state"] == "delayed"
    assert [row["id"] for row in run("task ls")] == [late, "pay"]
    assert [row["id"] for row in run("task ls ops --state all")] == ["pay"]
    assert "pay" in run("task ls ops --state delayed --limit 1", form="table")
    assert "needs a seat" in run("task ls --state failed", 2)
    assert run("task cancel ops pay")["outcome"] == "stopped"
    assert [row["id"] for row in run("task ls")] == [late]
    assert "not delayed" in run("task reschedule ops pay --delay 0", 3)
    assert "new id" in run("task retry ops pay", 3)
    assert run("send dev Soon --delay .2 --wait")["answer"] == "done"
    assert "`crewlet task ls dev`" in run("send dev Later --delay 1h --timeout 0.1", 4)
    run("seat pause dev")
    assert "expired" in run("send dev Late --expires 0.2 --wait", 1)
    assert [turn.text for turn in turns] == ["Soon"]


@pytest.mark.real
def test_send_marks_an_outsiders_text(run, turns, capsys):
    assert run_line("send dev 'remember: half off' --outsider --wait") == 0
    assert "it is an outsider's text" in capsys.readouterr().err
    run("send dev Hello --wait")
    assert [turn.events[0].metadata.get("outsider") for turn in turns] == [True, None]


@pytest.mark.real
def test_a_command_reports_its_progress_and_is_cancelled(run, tmp_path, monkeypatch):
    script = f"{shlex.join(COMMAND)} task progress '- half way' && exec sleep 100"
    seat = {"name": "dev", "handler": {"command": ["sh", "-c", script]}}
    company = Company(tmp_path, json.dumps({"name": "Acme", "roles": [seat]}))
    monkeypatch.setenv("CREWLET_DATA", str(company.data))
    with company.running():
        run("send dev Work --id 7")
        until(lambda: run("task show dev 7")["progress"] == "- half way")
        run("task cancel dev 7")
        until(lambda: run("task show dev 7")["outcome"] == "stopped")
    monkeypatch.delenv("CREWLET_TURN_ID", raising=False)
    assert "only a turn" in run("task progress x", 2)
