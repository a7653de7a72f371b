"""Tables for the two cases in which a task may have changed without its agent."""

from datetime import UTC, datetime, timedelta

import pytest

from crewlet.company import parse_company
from crewlet.features.checks.machine.evidence import Work
from crewlet.features.checks.machine.row import Landing, Source
from crewlet.features.checks.machine.yes import Yes
from crewlet.features.checks.people.changed_task import why_changed
from crewlet.features.tracker.standing import Act
from crewlet.features.tracker.surroundings import Addition, Drop, Surroundings
from tests.board.team import COMPANY as TEXT

COMPANY = parse_company(TEXT)
BEGAN = datetime(2027, 1, 1, tzinfo=UTC)


def at(seconds):
    return BEGAN + timedelta(seconds=seconds)


def asks(around, conversation="tracker:ENG-2", goal_read=None, **fields):
    source = Source(conversation=conversation, began=BEGAN, goal_read=goal_read)
    row = Landing(repo="app", work=Work(seat="dev", branch="b"), source=source, **fields)
    return bool(why_changed(row, "ENG-2", around, COMPANY))


def added(text, by="ada", field="comment", second=1, **more):
    act = Act(at(second), 1, by, "", field, "", "")
    addition = Addition(goal="ENG-1", assignee="lead", act=act, text=text, **more)
    return Surroundings(additions=(addition,))


@pytest.mark.certifies(2283)
@pytest.mark.parametrize(
    ("around", "expected"),
    [
        (added("Make it required"), True),
        (added("Make it required", second=0), True),
        (added("Make it required", second=-1), False),
        (added("Make it required", by="lead"), False),
        (added("Make it required", by="crewlet"), False),
        (added("no"), True),
        (added("@lead thanks"), False),
        (added("approve"), False),
        (added("ok", before="Shall I make it required?"), True),
        (added("yes", is_answer=True), True),
        (added("Thanks", field="title"), True),
    ],
)
def test_which_addition_to_a_goal_asks(around, expected):
    assert asks(around) == expected


@pytest.mark.parametrize(("goal_read", "expected"), [(0, True), (1, False), (None, False)])
def test_a_nodes_fast_clock_hides_no_addition(goal_read, expected):
    assert asks(added("Make it required", second=-30), goal_read=goal_read) == expected


def test_a_turn_in_a_chat_was_never_given_the_goal():
    assert asks(added("Make it required", second=-1), conversation="chat:ada")


@pytest.mark.certifies(2284)
@pytest.mark.parametrize(
    ("turn", "yes_at", "expected"),
    [("t", None, True), ("", None, False), ("t", -1, True), ("t", 1, False)],
)
@pytest.mark.parametrize("field", ["yes", "last_yes"])
def test_which_dropped_blocker_asks(turn, yes_at, expected, field):
    drop = Drop(key="ENG-1", title="Copy", by="ops", turn=turn, at=BEGAN, reason="")
    yes = None if yes_at is None else Yes(by="ada", commit="c", at=at(yes_at))
    assert asks(Surroundings(drops=(drop,)), **{field: yes}) == expected
