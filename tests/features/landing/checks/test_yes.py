"""Which words end a yes."""

from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, rules
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import NEVER
from tests.features.landing.checks.exploration import ITEM, START, having, work

pytestmark = pytest.mark.quick


def at(seconds):
    return NEVER + timedelta(seconds=seconds)


def remark(position, seconds, **more):
    more = {"effect": "words", "field": "comment" * bool(position), **more}
    return Act(by="ada", position=position, at=at(seconds), **more)


def copied(position, seconds, **more):
    return remark(position, seconds, thread=2, **more)


COMMAND = Act(effect="yes", by="ada", commit="a", at=at(100), position=5)
REVIEW = Act(effect="yes", by="ada", commit="a", at=at(100), review=7)
CLAIMED = replace(
    START, work=work("a"), claimed_commit="a", items=(replace(ITEM, claimed_state="done"),)
)
ORDERS = {
    "heard in the same second": (COMMAND, [remark(5, 100)], False),
    "later by a slow clock": (COMMAND, [remark(6, 50)], True),
    "another yes": (COMMAND, [remark(6, 101, effect="yes")], False),
    "only copied later": (COMMAND, [copied(6, 90)], False),
    "too close to tell": (COMMAND, [copied(6, 99)], True),
    "after a yes in one poll": (COMMAND, [copied(5, 60, effect="yes"), copied(6, 70)], True),
    "copied out of order": (COMMAND, [copied(4, 70), copied(5, 60, effect="yes")], True),
    "without a copy": (COMMAND, [copied(0, 99, read_at=at(101))], True),
    "found before the yes": (COMMAND, [copied(0, 99, read_at=at(99))], False),
    "before a review": (REVIEW, [copied(9, 99)], False),
    "in a review's second": (REVIEW, [copied(1, 100)], True),
    "its own line": (REVIEW, [copied(9, 101, review=7)], True),
    "another's line": (REVIEW, [copied(9, 100, review=8)], True),
}


@pytest.mark.certifies(1313, 1314)
@pytest.mark.parametrize("name", ORDERS)
def test_only_a_later_remark_ends_a_yes(name):
    yes, remarks, ends = ORDERS[name]
    assert (having(*remarks).act_that_voids(yes) is not None) == ends


@pytest.mark.certifies(1311)
def test_a_replay_keeps_a_claim_and_revives_none():
    replay = inputs.Replayed("a", work("b"), ())
    assert rules.step(CLAIMED, replay).is_claimed
    assert not rules.step(replace(CLAIMED, claimed_commit="earlier"), replay).is_claimed
