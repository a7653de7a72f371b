"""A landing of the commit `a` in each state, and a short way to say what has become of it."""

from datetime import timedelta
from operator import attrgetter

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.landing import NEVER, Item, LastTurn, Pass
from crewlet.features.landing.checks.machine.pull import Comparison, Head, Pull
from crewlet.features.landing.checks.machine.rules import step
from tests.features.landing.checks.exploration import HOLD, ITEM, START, finding, work


def at(seconds):
    return NEVER + timedelta(seconds=seconds)


def remark(seconds, by="bob", position=9, effect="words", **more):
    more = {"field": "comment" if position else "", **more}
    return Act(effect=effect, by=by, position=position, at=at(seconds), **more)


def stop(seconds, by=""):
    return Act(effect="stop", by=by, at=at(seconds))


DONE = replace(ITEM, claimed_state="done")
SECOND = Item("ENG-2", "id-2")
PASS = finding("passed", "a")
FAILURE = finding("failed", "a", reason="check")
REQUEST = "approval-0123456789"
YES = Act(effect="yes", by="ada", commit="a", at=at(100), shown_act_ids=())
BY_REVIEW = Act(effect="yes", by="ada", commit="a", at=at(100), review=7)
CHAT = LastTurn(conversation="slack:a", posts_answer=True)
PULL = Pull(
    state="open",
    number=2,
    merge="auto",
    head=Head(commit="a"),
    compared=Comparison(head="a", base="m"),
)

PUSHED = replace(START, work=work("a"), items=(DONE,), claimed_commit="a", starts=("m",))
PASSED = replace(
    PUSHED,
    state="passed",
    work=replace(PUSHED.work, check=PASS),
    passed=Pass(at=at(10), shown_at=at(10)),
)
UNCLAIMED = replace(PASSED, items=(ITEM,), claimed_commit="")
HELD = replace(PASSED, state="held", hold=HOLD, claimed_commit="")
WAITING = replace(PASSED, state="waiting", request=REQUEST, requests=1)
DECLINED = replace(PASSED, state="declined", claimed_commit="", acts=(stop(50),))
APPROVED = replace(PASSED, state="approved", approval=YES)
SUBMITTED = replace(PASSED, state="submitted", pull=PULL)
FAILED = replace(PUSHED, state="failed", work=replace(PUSHED.work, check=FAILURE))
MERGED = replace(UNCLAIMED, state="merged", work=replace(work("a"), check=PASS.merged("main", "n")))
WITHDRAWN = replace(UNCLAIMED, state="withdrawn")


def expect(landing, owes=None, **fields):
    """`owes` names the row's effects in their order. `hold__code` stands for `hold.code`."""
    __tracebackhide__ = True
    found = {name: attrgetter(name.replace("__", "."))(landing) for name in fields}
    assert found == fields, f"found {found}"
    effects = " ".join(type(one).__name__ for one in landing.effects)
    assert owes in (None, effects), f"it owes {effects}"


def expect_stale(landing, given):
    __tracebackhide__ = True
    with pytest.raises(Stale):
        step(landing, given)
