"""When an approving review is a yes, and when it stops being one."""

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.approvals import MAX_USED_REVIEWS, with_review_approval
from crewlet.features.landing.checks.machine.landing import Pass
from crewlet.features.landing.checks.machine.pull import PullRequest, Review
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.checks.machine.snapshot_rules import with_pull
from tests.features.landing.checks.exploration import ITEM, having, work
from tests.guards.merging.rows import (
    BY_REVIEW,
    DONE,
    SUBMITTED,
    YES,
    at,
    expect,
    remark,
    stop,
)

ADAS = Review(by="ada", commit="a", approves=True, id=7, at=at(100))
BOBS = Review(by="bob", commit="a", approves=True, id=8, at=at(110))
REVIEWED = with_pull(replace(SUBMITTED, approval=BY_REVIEW, acts=(BY_REVIEW,)), used_reviews=(7,))
LAPSED = replace(SUBMITTED, claimed_commit="")


def read(landing, *reviews, remarks=(), **facts):
    found = PullRequest(number=2, head="a", base="main")
    approvals = (
        Act(effect="courtesy", by=one.person or one.by, at=one.at, review=one.id, commit=one.commit)
        for one in reviews
        if one.approves
    )
    facts |= {"reviews": reviews, "consent": having(*remarks, *approvals)}
    return with_review_approval(
        landing, PullSnapshot(at=at(200), pull_request=found, base="m", **facts), ("a",)
    )


def test_only_a_persons_approval_of_this_commit_is_a_yes():
    assert read(SUBMITTED, BOBS, ADAS) == REVIEWED
    for other in ({"approves": False}, {"is_by_agent": True}, {"commit": "z"}):
        assert read(SUBMITTED, replace(ADAS, **other)) == SUBMITTED
    by_command = replace(SUBMITTED, approval=YES)
    assert read(by_command, BOBS) == by_command


def test_an_approval_that_has_ended_does_not_return():
    expect(read(read(REVIEWED), ADAS), approval=None)
    expect(read(read(SUBMITTED, past_approvals=(ADAS,)), ADAS), approval=None)
    expect(read(REVIEWED, past_approvals=(ADAS,)), pull__used_reviews=(7,))
    expect(read(replace(SUBMITTED, acts=(stop(100),)), ADAS), approval=None)
    freed = replace(SUBMITTED, acts=(stop(98), replace(YES, at=at(99))))
    expect(read(freed, ADAS), approved_by="ada")
    full = with_pull(SUBMITTED, used_reviews=(1,) * MAX_USED_REVIEWS)
    expect(read(full, ADAS), pull__used_reviews=(*[1] * (MAX_USED_REVIEWS - 1), 7))
    assert read(full, past_approvals=(ADAS,)) == full


@pytest.mark.certifies(1313)
def test_auto_merges_over_no_words_after_an_approval_however_that_has_ended():
    words, why = (remark(101),), sentences.approval_voided("ada", "bob")
    for landing, reviews in [(SUBMITTED, [ADAS]), (REVIEWED, [ADAS]), (REVIEWED, [])]:
        expect(read(landing, *reviews, remarks=words), approval=None, why_auto_asks=why)
    expect(read(SUBMITTED, replace(ADAS, commit="z"), remarks=words), why_auto_asks=why)
    past = {"past_approvals": (replace(ADAS, approves=False),), "remarks": words}
    expect(read(SUBMITTED, **past), why_auto_asks=sentences.approval_voided("ada", "bob", "review"))
    expect(read(replace(SUBMITTED, why_needs_person="Odd."), **past), why_auto_asks="")
    expect(
        read(replace(SUBMITTED, approval=replace(YES, shown_act_ids=(words[0].id,))), **past),
        why_auto_asks="",
    )


@pytest.mark.certifies(1315)
def test_an_approval_with_words_is_no_yes_and_holds_the_work():
    own = (remark(100, "ada", review=7),)
    for landing in (REVIEWED, SUBMITTED):
        expect(read(landing, ADAS, remarks=own), approval=None)
        expect(read(landing, ADAS, BOBS, remarks=own), approval=None)
    expect(read(SUBMITTED, ADAS, remarks=own), why_auto_asks="")
    expect(read(SUBMITTED, replace(ADAS, id=9, at=at(101)), remarks=own), approved_by="ada")


def test_an_approval_moves_resting_work_on_and_no_other():
    for state in ("passed", "reviewing", "declined"):
        landing = replace(LAPSED, state=state, items=(ITEM,))
        expect(read(landing, ADAS), state="submitted", items=(DONE,))
    expect(read(replace(SUBMITTED, state="failed"), ADAS), state="failed")
    expect(read(replace(SUBMITTED, state="reviewing", work=work("a")), ADAS), state="reviewing")


def test_a_review_lifts_its_authors_hold_and_no_other():
    wait = (remark(50),)
    expect(read(LAPSED, ADAS, remarks=wait), approved_by="")
    expect(read(LAPSED, ADAS, BOBS, remarks=wait), approved_by="ada")
    expect(read(LAPSED, replace(BOBS, by="b0b", person="bob"), remarks=wait), approved_by="b0b")


def test_no_review_ends_a_stop_also_from_before_the_opening():
    landing = with_pull(SUBMITTED, first_try=at(20.5))
    for change, by in [
        ({"acts": (stop(19),)}, "ada"),
        ({"acts": (stop(19, "bob"),)}, ""),
        ({"acts": (stop(20),)}, ""),
    ]:
        expect(read(replace(landing, passed=Pass(at=at(50)), **change), ADAS), approved_by=by)
