"""One read of a pull request that is ready but for one fact."""

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.bots import CHANGED_AFTER_REVIEW, after_answer
from crewlet.features.landing.checks.machine.landing import PAUSED
from crewlet.features.landing.checks.machine.pull import (
    BotReview,
    Job,
    MergeResult,
    PullRequest,
    Review,
)
from crewlet.features.landing.checks.machine.pull_inputs import Ended, Postponed, PullSnapshot
from crewlet.features.landing.checks.machine.pull_rules import MAX_CONFLICTS
from crewlet.features.landing.checks.machine.rules import step
from crewlet.features.landing.checks.machine.snapshot_rules import (
    after_reading,
    with_head,
    with_pull,
)
from crewlet.features.landing.checks.machine.transitions import with_check
from tests.features.landing.checks.exploration import HOLD, having, work
from tests.guards.merging.rows import (
    DECLINED,
    FAILURE,
    PASS,
    PULL,
    REQUEST,
    SUBMITTED,
    YES,
    at,
    expect,
    remark,
)

GREEN, RED, RUNNING, CANCELLED = (
    Job(name=state, state=state) for state in ("green", "red", "running", "cancelled")
)
VETO = Review(by="eve", commit="a", approves=False, text="No tests")
AGENTS_VETO = replace(VETO, is_by_agent=True)
APPROVAL = Review(by="ada", commit="a", approves=True, id=7, at=at(20))
READY = with_head(SUBMITTED, since=at(0), green_since=at(0))
ASKING = replace(READY, state="waiting", request=REQUEST)


def read(row=READY, seconds=30, pull=None, github="clean", **facts):
    found = PullRequest(number=2, head="a", base="main", mergeability=github)
    facts = {"base": "m", "jobs": (GREEN,), "is_checked": True, "retries": 2, **facts}
    return after_reading(
        row, PullSnapshot(at=at(seconds), pull_request=replace(found, **pull or {}), **facts)
    )


def compared(**facts):
    return with_pull(READY, compared=replace(PULL.compared, **facts))


def expect_wait(row, code, words):
    expect(row, state="submitted", pull__due="", hold__code=code)
    assert words in row.hold.text


def expect_question(row, words):
    expect(row, state="waiting", pull__due="")
    assert words in row.check.obstacle


def test_the_rule_for_a_merge_holds_on_a_forge_too():
    expect(read(), pull__due="merge", pull__needs_approval=False, pull__needs_review="")
    expect(read(with_pull(READY, merge="ask")), state="waiting", pull__needs_approval=True)
    expect_wait(read(with_pull(READY, merge="off")), "review", "a person to merge")
    expect_wait(read(is_paused=True), PAUSED, "pause")
    expect_question(read(why_needs_person="Odd."), "Odd.")
    expect_question(read(compared(why_needs_person="Odd.")), "Odd.")
    bots = (BotReview(id=1, by="lint", text="No", objects=True),)
    expect_question(read(bots=bots, retries=0), "lint requests changes")
    expect(read(bots=bots), state="pushed")


def test_a_merge_that_was_due_stops_for_a_draft_or_another_base():
    expect_wait(read(read(), pull={"is_draft": True}), "review", "draft")
    expect_wait(read(read(), pull={"base": "next"}), "review", "back to main")
    expect(read(read(), pull={"base": "next"}), reason="")


def test_no_commit_is_merged_that_the_node_has_not_fetched_and_checked():
    for row in (read(pull={"head": "b"}), read(base="n"), read(compared(head="z"))):
        expect(row, pull__due="fetch")
    expect(read(replace(READY, work=work("a"))), pull__due="check", pull__needs_approval=False)
    expect(read(has_new_settings=True), pull__due="check")
    expect(read(compared(conflicts=True), is_checked=False), pull__due="check")
    expect(read(compared(conflicts=True)), pull__due="merge")
    expect_wait(read(is_checked=False, jobs=(RUNNING,)), "forge", "CI")


def test_ci_counts_only_after_it_has_stayed_green_on_this_commit():
    expect_wait(read(seconds=29), "forge", "a second look")
    expect_wait(read(read(jobs=(GREEN, RUNNING)), 99), "forge", "a second look")
    expect_wait(read(with_head(READY, commit="z")), "forge", "a second look")
    expect_wait(read(read(SUBMITTED, pull={"head": "z"}), 99), "forge", "a second look")
    expect(read(read(SUBMITTED), 60), pull__due="merge", pull__head__since=at(30))


def test_ci_that_has_not_started_does_not_pass_for_green():
    expect(read(jobs=(), base_jobs=(replace(GREEN, is_ci=False),)), pull__due="merge")
    expect_wait(read(jobs=(), base_jobs=(GREEN,)), "forge", "CI to start")
    for row in (read(), compared(has_ci_files=True)):
        expect_wait(read(row, 899, jobs=()), "forge", "CI to start")
        expect_question(read(row, 900, jobs=()), "reported nothing")


def test_a_person_hears_of_ci_or_a_queue_that_will_not_end():
    expect_wait(read(seconds=7199, jobs=(RED, RUNNING)), "forge", "CI")
    expect_question(read(seconds=7200, jobs=(RUNNING,)), "two hours")
    expect_question(read(jobs=(CANCELLED,)), "cancelled")
    expect_question(read(jobs=(RED,), base_jobs=(RED,)), "fails on main too")
    expect_wait(read(seconds=899, github="unstable"), "forge", "cannot read")
    expect_question(read(seconds=900, github="unstable"), "cannot read")
    expect_wait(read(with_pull(READY, merge="off"), jobs=(CANCELLED,)), "review", "cancelled")
    queued = with_head(replace(READY, reason="a yes"), queued_since=at(0))
    expect_wait(read(queued, 7199), "forge", "the merge queue")
    expect_wait(read(queued, 7200), "review", "two hours")
    expect(read(queued), reason="a yes")


def test_a_yes_waives_only_the_trouble_that_its_request_named():
    asked = read(replace(READY, approval=YES), jobs=(CANCELLED,))
    expect(asked, state="waiting", approval=YES, why_needs_person="")
    assert read(asked, jobs=(CANCELLED,)) == asked
    row = replace(asked, state="submitted")
    expect_question(read(row, jobs=(CANCELLED,)), "without CI")
    row = replace(row, approval=replace(YES, ci_waiver=row.pull.head.waiver))
    expect(read(row, jobs=(CANCELLED,), github="unstable"), pull__due="merge")
    expect_question(read(row, jobs=(CANCELLED, replace(CANCELLED, name="e2e"))), "e2e")


def test_the_question_about_ci_ends_only_when_ci_recovers():
    for waiver, github in [("slow", "unknown"), ("hidden", "clean"), ("hidden", "has_hooks")]:
        row = read(with_head(ASKING, waiver=waiver), github=github)
        expect(row, state="submitted", pull__due="check", pull__head__waiver="")
    expect(read(with_head(ASKING, waiver="hidden"), github="unknown"), "", state="waiting")


def test_red_ci_goes_back_to_the_agent_but_not_for_ever():
    row = read(jobs=(RED, replace(RED, name="e2e")), base_jobs=(RED,), logs="Boom")
    expect(row, "SetState Record Comment Wake", state="failed", fixer="agent", pull__rounds=1)
    expect(row, check__output="Boom", check__on_forge=True, pull__head__was_returned=True)
    assert "round 1 of 2" in row.effects[2].text
    assert "CI failed on a " in row.check.text
    spent = with_pull(READY, rounds=2, conflicts=3)
    for row in (spent, with_head(READY, was_returned=True), with_head(READY, is_foreign=True)):
        expect(read(row, jobs=(RED,)), "SetState Record AskForHelp", fixer="person")
    row = read(
        with_head(spent, was_returned=True), jobs=(RED,), consent=having(remark(1, position=1))
    )
    expect(row, fixer="agent", pull__rounds=1, pull__conflicts=0, pull__last_comment_position=1)


def test_green_ci_ends_only_a_failure_of_ci_that_a_person_was_asked_about():
    row = replace(read(jobs=(RED,), retries=0), effects=())
    expect(read(row), state="submitted", pull__due="check", pull__head__was_returned=False)
    for after in (
        read(row, jobs=(RUNNING,)),
        read(row, reviews=(AGENTS_VETO,)),
        read(replace(row, fixer="agent")),
        read(replace(row, work=work("a"))),
        read(with_check(row, FAILURE)),
        read(with_check(row, replace(row.check, reason="conflict"))),
    ):
        expect(after, "", state="failed", pull__due="")


def test_no_yes_merges_over_a_request_for_changes():
    row = read(replace(READY, approval=YES), reviews=(VETO,))
    expect_wait(row, "review", "a new review by eve")
    assert "`eve` has requested changes" in row.pull.needs_review
    expect(read(reviews=(AGENTS_VETO,)), state="failed", check__output="eve: No tests")
    for review in (APPROVAL, replace(APPROVAL, is_by_agent=True), replace(AGENTS_VETO, commit="z")):
        expect(read(reviews=(review,)), pull__due="merge", pull__needs_review="")


def test_a_hold_that_came_after_the_yes_stops_the_merge():
    expect(read(replace(READY, approval=YES), hold=HOLD), state="held", claimed_commit="")
    expect(
        read(replace(READY, approval=replace(YES, overridden_hold=HOLD.code)), hold=HOLD),
        pull__due="merge",
    )


def test_a_person_is_asked_once_and_refused_work_costs_nothing_more():
    expect(read(ASKING), "", state="waiting", pull__due="")
    expect(read(ASKING, jobs=(RUNNING,)), "", state="waiting", hold=None)
    updated = with_head(ASKING, earlier=("z",))
    expect(read(updated, reviews=(replace(APPROVAL, commit="z"),)), pull__due="merge")
    refused = replace(DECLINED, pull=READY.pull)
    expect(read(refused, hold=HOLD), "", state="declined")
    expect(read(refused, jobs=(RED,)), "", state="declined")
    for change in ({"acts": ()}, {"approval": YES}, {"state": "submitted"}):
        expect(read(replace(refused, **change), jobs=(RED,)), state="failed")


def test_the_review_that_a_protection_needs_is_given_with_the_doubts_in_view():
    doubted = with_check(READY, replace(PASS, doubt="Odd."))
    for row in (
        read(required_approvals=1, why_needs_person="Odd."),
        read(doubted, required_approvals=1),
    ):
        expect_wait(row, "review", "an approving review. Odd.")
        assert row.pull.lacks_approval and row.pull.needs_review


def test_a_blocked_merge_says_what_it_may_lack():
    for facts, words, lacks in [
        ({}, "an approval, a check or", True),
        ({"approvals": 1}, "an approval, a check or", False),
        ({"demands": ("a signature",)}, "a signature", False),
    ]:
        row = read(github="blocked", **facts)
        expect_wait(row, "review", words)
        assert row.pull.lacks_approval == bool(row.pull.needs_review) == lacks
        assert read(row, github="unknown", **facts) == row
        expect(read(row), pull__due="merge", pull__lacks_approval=False)
    expect(read(github="unknown"), pull__due="merge")
    expect(read(github="blocked", jobs=(RUNNING,)), pull__needs_review="")


def test_a_move_of_the_base_does_not_request_the_review_anew():
    row = read(required_approvals=1)
    expect(read(row, base="n"), pull__lacks_approval=True)
    expect(read(base="n"), pull__lacks_approval=False)
    for pull in ({"head": "b"}, {"is_draft": True}):
        expect(read(row, base="n", pull=pull), pull__lacks_approval=False)


@pytest.mark.certifies(1405)
def test_a_commit_after_a_bots_review_needs_a_person():
    sent_back = read(bots=(BotReview(id=1, by="lint", text="No", objects=True),))
    expect(after_answer(sent_back), why_needs_person="")
    changed = replace(sent_back, work=work("b"))
    expect(after_answer(changed), why_needs_person=CHANGED_AFTER_REVIEW)


def unrebased(row=READY, retries=1):
    found = PullRequest(number=2, head="a", base="main")
    snapshot = PullSnapshot(at=at(30), pull_request=found, base="m", retries=retries)
    return step(row, Postponed(at(30), MergeResult("rebase"), snapshot))


def test_work_that_the_forge_cannot_rebase_goes_back_to_its_agent():
    row = unrebased(with_pull(READY, conflicts=MAX_CONFLICTS - 1))
    expect(row, "SetState Record Wake", state="failed", fixer="agent")
    expect(row, pull__conflicts=MAX_CONFLICTS)
    expect(row, check__reason="conflict", pull__head__was_returned=True, pull__is_rebased=True)


def test_a_person_gets_the_conflict_of_a_rebase_that_the_agent_cannot_mend():
    for row in (
        unrebased(retries=0),
        unrebased(with_head(READY, was_returned=True)),
        unrebased(with_head(READY, is_foreign=True)),
        unrebased(with_pull(READY, conflicts=MAX_CONFLICTS)),
    ):
        expect(row, "SetState Record AskForHelp", state="failed", fixer="person")


@pytest.mark.parametrize(
    ("late", "words"), [("a", "ended at z"), ("b", "Not checked"), ("", "Not checked")]
)
def test_a_merge_is_called_unchecked_unless_a_late_commit_has_replaced_its_verdict(late, words):
    found = PullRequest(number=2, state="merged", head="z", base="main", merge="n")
    row = step(READY, Ended(found, late_commit=late))
    expect(row, state="merged", check__skipped=True)
    assert words in row.check.text
    unpushed = replace(READY, work=work(""))
    assert "Not checked" in step(unpushed, Ended(found)).check.text
