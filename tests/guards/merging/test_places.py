"""On a branch with several items and a chat, a yes covers only what its own place shows."""

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.consent import Lineage, consent_of
from tests.guards.merging.rows import at

pytestmark = pytest.mark.certifies(4701)

ONE, TWO, CHAT = "item 1", "item 2", "conversation dev plans"
PULL = 7


def written(by, second, place, thread=0, effect="words"):
    act = Act(effect=effect, by=by, at=at(second), event_id=f"event-{second}", is_own=True)
    if place == CHAT:
        return replace(act, ancestor=place)
    return replace(act, ancestor=place, position=second, field="comment", thread=thread)


def is_covered(objection, *yeses, shown=()):
    """The lineage has only those yeses that are comments. The landing stores the last one."""
    acts = (objection, *(one for one in yeses if one.field))
    consent = consent_of(Lineage(acts=acts, roots=(CHAT, ONE, TWO)))
    stored = replace(yeses[-1], ancestor="", field="", thread=0, shown_act_ids=shown)
    return consent.act_that_voids(stored) is None


@pytest.mark.parametrize("approved_in", [ONE, TWO, CHAT])
@pytest.mark.parametrize("objected_in", [ONE, TWO, CHAT])
def test_words_in_another_place_must_be_quoted_or_the_approvers_own(objected_in, approved_in):
    bobs, yes = written("bob", 10, objected_in), written("ada", 20, approved_in, effect="yes")
    assert is_covered(bobs, yes) == (objected_in == approved_in)
    assert is_covered(bobs, yes, shown=(bobs.id,))
    assert is_covered(replace(bobs, by="ada"), yes)


@pytest.mark.parametrize(("thread", "covers"), [(PULL, True), (PULL + 1, False), (0, False)])
def test_the_items_share_their_pull_request(thread, covers):
    yes = written("ada", 20, ONE, thread, "yes")
    assert is_covered(written("bob", 10, TWO, PULL), yes) == covers


@pytest.mark.parametrize(("second", "covers"), [(5, False), (15, True)])
def test_a_yes_on_the_other_item_covers_what_stood_there_then(second, covers):
    yeses = written("ada", second, TWO, effect="yes"), written("ada", 20, ONE, effect="yes")
    assert is_covered(written("bob", 10, TWO), *yeses) == covers
