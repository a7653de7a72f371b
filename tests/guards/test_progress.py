"""A caller reads a turn's whole result, from its event, its inquiry or its stored row."""

import msgspec
import pytest

from crewlet.events import types
from crewlet.node.tasks.progress import TaskTracker, final_row
from crewlet.node.tasks.rows import TaskRow
from crewlet.turns.ledger.store import LedgerRow, Result
from tests.guards.test_inquiries import event
from tests.inbound.inbound_bench import START


def from_event(result):
    return TaskTracker("task").progress(event(triggers=["task"], **result))


def from_inquiry(result):
    inquiry = {"callers": ["task"], **result}
    return TaskTracker("task").progress(event(outcome="ack", inquiries=[inquiry]))


def from_row(result):
    return final_row(TaskRow("dev"), LedgerRow("t2", "task", "", START, result=Result(**result)))


@pytest.mark.parametrize("read", [from_event, from_inquiry, from_row])
@pytest.mark.parametrize(
    "result",
    [
        {"outcome": "ack"},
        {"outcome": "ack", "answer": "Done.", "work": "Check failed", "verdict": "failed"},
        {"outcome": "abandon", "reason": "no such order"},
    ],
)
def test_each_way_gives_the_same_json(read, result):
    empty = {"final": True, "answer": None, "reason": "", "turn_id": "t2", "node": ""}
    assert msgspec.to_builtins(read(result)) == empty | result


@pytest.mark.parametrize(("outcome", "is_followed"), [("suspend", True), ("nak", False)])
def test_only_a_suspended_turn_is_followed_by_its_id(outcome, is_followed):
    tracker = TaskTracker("task")
    assert not tracker.progress(event(triggers=["task"], turn_id="t", outcome=outcome)).final
    row = tracker.progress(event(triggers=["end"], turn_id="t", outcome="ack"))
    assert bool(row and row.final) == is_followed


@pytest.mark.parametrize(
    ("kind", "fields", "expected"),
    [
        (types.TURN_GUARD_BREACH, {"guard": "panic"}, ("abandon", True)),
        (types.TURN_GUARD_BREACH, {"guard": "timeout"}, None),
        (types.RUN_STARTED, {"program": "claude"}, ("running", False)),
        (types.RUN_STARTED, {}, None),
    ],
)
def test_a_panic_ends_the_wait_and_a_programs_run_does_not(kind, fields, expected):
    run = dict.fromkeys(("agent_id", "agent_role", "run_id", "turn_id"), "a") | {"deadline": START}
    row = TaskTracker("task").progress(event(kind, triggers=["task"], **run, **fields))
    assert (row and (row.outcome, row.final)) == expected
