"""Tables for the two cases in which a task may have changed without its agent."""

from datetime import UTC, datetime, timedelta

import pytest

from crewlet.company import parse_company
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.yes import Yes
from crewlet.features.landing.checks.people.changed_task import after_drops, after_words
from crewlet.features.work.tracker.standing import Act
from crewlet.features.work.tracker.surroundings import Addition, Drop, Surroundings
from tests.features.supervision.board.team import COMPANY as TEXT

COMPANY = parse_company(TEXT)
BEGAN = datetime(2027, 1, 1, tzinfo=UTC)


def at(seconds):
    return BEGAN + timedelta(seconds=seconds)


def row_with(**fields):
    return Landing(repo="app", work=Work(seat="dev", branch="b"), **fields)


def added(text, by="ada", field="comment", position=1, goal="ENG-1", **more):
    act = Act(at(position), position, by, "", field, "", "")
    return Addition(goal=goal, assignee="lead", act=act, text=text, **more)


WORDS = added("Make it required", position=5)


def yes(position, **more):
    return added("crewlet approve", position=position, is_yes=True, **more)


@pytest.mark.certifies(2283, 2555)
@pytest.mark.parametrize(
    ("additions", "expected"),
    [
        ([WORDS], True),
        ([added("Make it required", by="lead")], False),
        ([added("Make it required", by="crewlet")], False),
        ([added("no")], True),
        ([added("ok")], True),
        ([added("approve")], True),
        ([added("crewlet approve")], True),
        ([added("@lead thanks")], False),
        ([added("Thanks", is_answer=True)], True),
        ([added("Thanks", field="title")], True),
        ([WORDS, yes(6)], False),
        ([yes(4), WORDS], True),
        ([WORDS, yes(6, goal="ENG-9")], True),
        ([WORDS, yes(6, by="bob")], True),
    ],
)
def test_which_addition_to_a_goal_asks(additions, expected):
    around = Surroundings(additions=tuple(additions))
    assert bool(after_words(row_with(), "ENG-2", around, COMPANY)) == expected


@pytest.mark.certifies(2284)
@pytest.mark.parametrize(
    ("turn", "yes_at", "expected"),
    [("t", None, True), ("", None, False), ("t", -1, True), ("t", 1, False)],
)
@pytest.mark.parametrize("field", ["yes", "last_yes"])
def test_which_dropped_blocker_asks(turn, yes_at, expected, field):
    drop = Drop(key="ENG-1", title="Copy", by="ops", turn=turn, at=BEGAN, reason="")
    row = row_with(**{field: None if yes_at is None else Yes(by="ada", commit="c", at=at(yes_at))})
    assert bool(after_drops(row, "ENG-2", Surroundings(drops=(drop,)))) == expected
