"""Which commits a model cannot claim again, and what people read about them."""

from msgspec.structs import replace

from crewlet.features.approvals.grammar import ParsedComment
from crewlet.features.landing.checks.machine import inputs, pull_inputs, sentences
from crewlet.features.landing.checks.machine.comment_rules import (
    CommentContext,
    with_effect_on_merge,
)
from crewlet.features.landing.checks.machine.landing import Move, Pass
from crewlet.features.landing.checks.machine.pull import Pull, PullRequest, ReviewRequest
from crewlet.features.landing.checks.machine.reason import AskPerson, Facts, ruling
from crewlet.features.landing.checks.machine.rules import step
from crewlet.features.landing.checks.machine.snapshot_rules import with_pull
from crewlet.features.landing.forge.status_text import of_open
from tests.features.landing.checks.exploration import ITEM, answered, work
from tests.guards.merging.rows import DONE, PASS, PULL, SUBMITTED, YES, at, expect, remark

MOVE = Move(ITEM.key, "dev", at(50), "earlier")
SET_BACK = step(SUBMITTED, inputs.MovedBack(MOVE))
CLAIM = answered("done")


def closed(landing, seconds):
    found = PullRequest(number=2, head="a", base="main", state="closed")
    return step(landing, pull_inputs.Ended(found, at=at(seconds)))


def test_a_model_only_offers_a_stopped_commit():
    landing = step(SET_BACK, CLAIM)
    expect(landing, claimed_commit="", items=(DONE,))
    assert ruling(landing, Facts(merge="auto", check_result=PASS)) == AskPerson(sentences.STOPPED)
    expect(step(step(SUBMITTED, inputs.MovedBackInTurn(MOVE)), CLAIM), claimed_commit="")


def test_no_later_commit_is_claimed_until_an_approver_has_said_yes():
    later = step(SET_BACK, inputs.Pushed(work("b")))
    expect(step(later, CLAIM), claimed_commit="")
    expect(
        step(replace(later, acts=(*later.acts, replace(YES, at=at(50)))), CLAIM), claimed_commit=""
    )
    expect(step(replace(later, acts=(*later.acts, YES)), CLAIM), claimed_commit="b")
    expect(step(replace(SET_BACK, acts=(*SET_BACK.acts, YES)), CLAIM), claimed_commit="")


def test_other_work_is_claimed_as_usual():
    unseen = replace(SET_BACK, passed=Pass(at=at(10)))
    for pull, claim in [
        (None, "a"),
        (replace(PULL, state="merged"), "a"),
        (Pull(), "a"),
        (replace(PULL, first_try=at(51)), "a"),
        (replace(PULL, first_try=at(50.5)), ""),
        (replace(PULL, first_try=at(51), was_closed=True), ""),
        (Pull(was_closed=True), ""),
    ]:
        expect(step(replace(unseen, pull=pull), CLAIM), claimed_commit=claim)
    expect(step(replace(SET_BACK, claimed_commit="a"), CLAIM), claimed_commit="a")


def test_a_closing_is_a_stop_however_soon_it_comes():
    expect(step(closed(SUBMITTED, 90), CLAIM), claimed_commit="", needs_approver=True)
    expect(closed(with_pull(SUBMITTED, first_try=at(10)), 11), needs_approver=True)
    wanted = step(
        step(closed(SUBMITTED, 90), CLAIM), inputs.Passed(PASS, "ask", True, has_forge=True)
    )
    expect(step(wanted, pull_inputs.Opening(at(200))), pull__number=0, needs_approver=True)
    expect(step(closed(SET_BACK, 90), CLAIM), claimed_commit="")
    back = inputs.MovedBackInTurn(MOVE)
    expect(step(closed(step(SUBMITTED, back), 90), CLAIM), claimed_commit="", refused_at=at(87))
    expect(step(step(closed(SUBMITTED, 30), back), CLAIM), claimed_commit="")


def test_a_go_ahead_from_before_a_closing_makes_auto_ask_even_before_it_is_taken():
    found = PullRequest(number=2, head="a", base="main")
    landing = step(closed(SUBMITTED, 90.5), pull_inputs.Reopened(found))
    for second, effect in [(86, "words"), (87, "yes")]:
        post = remark(second, "ada", thread=2, parsed=ParsedComment("go-ahead"))
        assert (
            with_effect_on_merge(
                landing, CommentContext(approvers=["ada"], merge="auto"), post
            ).effect
            == effect
        )


def test_the_status_comment_names_a_review_only_if_one_helps():
    offered = with_pull(step(SET_BACK, CLAIM), review_request=ReviewRequest("a", 0, (), ("bob",)))
    for state in ("waiting", "declined"):
        landing = replace(offered, state=state)
        assert of_open("review", landing).endswith(
            "An approver's comment `crewlet approve` merges it."
        )
        for change in ({"claimed_commit": "a"}, {"acts": ()}, {"approval": YES}):
            assert "review" in of_open("review", replace(landing, **change))
    protected = with_pull(replace(offered, state="waiting"), needs_review="it is protected")
    assert "review,** and for an approver's comment" in of_open("review", protected)
    assert "crewlet approve" not in of_open("review", with_pull(protected, merge="off"))
