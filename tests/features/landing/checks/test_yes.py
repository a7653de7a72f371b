"""Which words end a yes."""

from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import inputs, rules
from crewlet.features.landing.checks.machine.row import NEVER
from crewlet.features.landing.checks.machine.yes import Remark, Yes, objection
from tests.features.landing.checks.exploration import ITEM, START, work

pytestmark = pytest.mark.quick


def at(seconds):
    return NEVER + timedelta(seconds=seconds)


def remark(position, seconds, **more):
    return Remark(by="ada", position=position, at=at(seconds), **more)


def copied(position, seconds, **more):
    return remark(position, seconds, is_copied=True, **more)


COMMAND = Yes(by="ada", commit="a", at=at(100), heard=5)
REVIEW = Yes(by="ada", commit="a", at=at(100), review=7)
CLAIMED = replace(START, work=work("a"), claim="a", items=(replace(ITEM, claim="done"),))
ORDERS = {
    "heard in the same second": (COMMAND, [remark(5, 100)], False),
    "later by a slow clock": (COMMAND, [remark(6, 50)], True),
    "another yes": (COMMAND, [remark(6, 101, is_yes=True)], False),
    "only copied later": (COMMAND, [copied(6, 90)], False),
    "too close to tell": (COMMAND, [copied(6, 99)], True),
    "after a yes in one poll": (COMMAND, [copied(5, 60, is_yes=True), copied(6, 70)], True),
    "copied out of order": (COMMAND, [copied(4, 70), copied(5, 60, is_yes=True)], True),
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
    assert (objection(yes, remarks) is not None) == ends


@pytest.mark.certifies(1311)
def test_a_replay_keeps_a_claim_and_revives_none():
    replay = inputs.Replayed("a", work("b"), ())
    assert rules.step(CLAIMED, replay).is_claimed
    assert not rules.step(replace(CLAIMED, claim="earlier"), replay).is_claimed
