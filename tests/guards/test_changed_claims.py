"""Each item that a branch claims is looked at before `auto` merges it."""

from types import SimpleNamespace

import pytest

from crewlet.errors import StoreUnavailable
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.row import Item, Landing, Source
from crewlet.features.landing.checks.people.holds import Holds
from crewlet.features.work.tracker.surroundings import Surroundings
from tests.guards.test_changed_task import COMPANY, WORDS
from tests.guards.virtual import virtual

pytestmark = pytest.mark.certifies(2283)

SAME = Surroundings()
CHANGED = Surroundings(additions=(WORDS,))
HOST = SimpleNamespace(company=lambda: COMPANY)


async def why(*found, seat="dev"):
    items = {f"ENG-{number}": one for number, one in enumerate(found, 2)}

    async def read(key):
        if isinstance(around := items[key], Exception):
            raise around
        return around

    work, source = Work(seat=seat, branch="b"), Source(conversation="chat:ada")
    claimed = tuple(Item(key=key, id=key, claim="done") for key in items)
    row = Landing(repo="app", work=work, source=source, items=claimed)
    holds = Holds(HOST, seat, exact=True)
    holds.around = read
    return await holds.on_goal(row)


@pytest.mark.parametrize(
    ("found", "named"),
    [
        ((), ""),
        ((SAME, SAME), ""),
        ((CHANGED, SAME), "ENG-2"),
        ((SAME, CHANGED), "ENG-3"),
    ],
)
@virtual
async def test_the_request_names_the_claimed_item_that_has_changed(found, named):
    expected = sentences.goal_changed(named, WORDS.goal, "ada") if named else ""
    assert await why(*found) == expected


@virtual
async def test_a_tracker_that_does_not_answer_is_not_taken_for_no_change():
    with pytest.raises(StoreUnavailable):
        await why(StoreUnavailable("no leader"))


@virtual
async def test_the_work_of_a_seat_without_an_agent_or_a_program_asks_too():
    assert await why(CHANGED, seat="code")
