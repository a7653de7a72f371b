"""Tables for the decisions about bad endings."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec import defstruct

from crewlet.events import Event, Trace, types
from crewlet.features.outbound.unanswered import expects_answer
from crewlet.features.supervision.report.endings import row_of, start_of, unfinished_kind
from crewlet.framework.unfinished import Start, Tally, UnfinishedTask, with_task, without_resolved
from crewlet.turn import Abandon, Ack, Nak, Suspend
from crewlet.turns.contract.attempt_state import AttemptState
from crewlet.turns.contract.outcomes import outcome_of, written
from crewlet.turns.ending import Ending, bare_turn

NOON = datetime(2027, 1, 1, 12, tzinfo=UTC)
PING = {"source": "ci", "event_type": "ping"}
UNPUSHED = {"work": "not pushed: a.txt"}


def event(type, **body):
    return Event.new(type, at=NOON, trace=Trace.root(), body=defstruct("Body", list(body))(**body))


@pytest.mark.certifies(1960)
@pytest.mark.parametrize(
    ("outcome", "state", "facts", "how"),
    [
        (Abandon("no"), {}, "", None),
        (Abandon("no"), {}, "model told", "gave_up"),
        (Abandon("no"), {"guard": "abandoned"}, "", "gave_up"),
        (outcome_of(written(b'{"type": "abandon", "reason": "no"}', "")), {}, "", None),
        (outcome_of(written(b'{"type": "ack", "answer": 7}', "")), {}, "", "gave_up"),
        (outcome_of(Suspend("")), {}, "", "gave_up"),
        (Nak("no"), UNPUSHED, "model limit", None),
        (Ack(), {"verdict": "failed"}, "told", "check_failed"),
        (Ack(), UNPUSHED, "limit", "unpushed"),
        (Ack(), UNPUSHED, "told", None),
        (Ack(), UNPUSHED, "goes_on", None),
        (Ack(), UNPUSHED, "read_only", None),
        (Ack(), UNPUSHED, "read_only limit", "at_limit"),
        (Ack(), {}, "limit", "at_limit"),
        (Ack(), {"verdict": "passed"}, "model", None),
    ],
)
def test_how_a_turn_has_ended(outcome, state, facts, how):
    known = {"has_model": "model" in facts, "goes_on": "goes_on" in facts}
    ending = Ending(turn=None, events=(), outcome=outcome, state=AttemptState(**state), **known)
    read = {"at_limit": "limit" in facts, "is_told": "told" in facts}
    assert unfinished_kind(ending, **read, may_push="read_only" not in facts) == how


@pytest.mark.parametrize(
    ("first", "start"),
    [
        (
            event(types.TASK_ASSIGNED, schedule="poll"),
            Start("schedule poll", "a task of the schedule poll"),
        ),
        (event(types.TASK_ASSIGNED, text="Secret"), Start("task", "a task from ada")),
        (event(types.A2A_REQUEST), Start("colleague", "a question from ada")),
        (event(types.EXTERNAL_NOTIFICATION, notification=PING), Start("ci", "ci/ping from ada")),
        (event(types.A2A_MESSAGE), None),
        (event(types.RUN_FAILED), None),
    ],
)
def test_what_has_started_a_turn(first, start):
    assert start_of(bare_turn("dev", "turn-1", [first]), "ada") == start


def test_who_expects_an_answer():
    def expects(why):
        one = event(types.EXTERNAL_NOTIFICATION, why=why)
        return expects_answer(one, from_agent=False), expects_answer(one, from_agent=True)

    assert expects("addressed") == (True, True)
    assert expects("route") == (True, False)
    assert expects("follower") == (False, False)
    assert expects_answer(event(types.A2A_MESSAGE), from_agent=True)


def task(minute, way="schedule", how="gave_up", branch=""):
    at = NOON + timedelta(minutes=minute)
    start = Start(way, way)
    return UnfinishedTask(turn_id=f"turn-{minute}", at=at, how=how, start=start, branch=branch)


def tally_of(*tasks):
    tally = Tally()
    for one in tasks:
        tally = with_task(tally, one)
    return tally


def test_a_turn_and_a_branch_count_once():
    later = task(3, how="unpushed", branch="b")
    tally = tally_of(task(1), task(1), task(2, branch="b"), later)
    assert tally == Tally((task(1), later))
    assert (
        without_resolved(tally, "b", "check_failed")
        == without_resolved(tally, "c", "unpushed")
        == tally
    )
    assert without_resolved(tally, "b", "unpushed") == Tally((task(1),))


def test_a_flood_hides_no_other_cause_of_its_day_and_is_bounded():
    tally = tally_of(task(0, "slack"), *map(task, range(1, 1200)))
    row = row_of("dev", tally, NOON)
    assert (row.tasks[-1], row.turn_id, row.since) == (task(0, "slack"), "turn-1199", NOON)
    assert row.text.startswith("at least 1,010 tasks")
    assert row_of("dev", tally, task(1100).at).count == 100
    assert row_of("dev", tally, task(1199).at).text == "schedule was given up"
    assert row_of("dev", tally, task(1200).at) is None
    assert task(0, "slack") not in with_task(tally, task(1500)).named
