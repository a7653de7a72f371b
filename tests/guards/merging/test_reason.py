"""The rule for a merge, with one fact changed at a time."""

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.landing import PAUSED, Hold, Move
from crewlet.features.landing.checks.machine.reason import (
    AskPerson,
    DoNotMerge,
    Facts,
    Merge,
    ruling,
)
from tests.features.landing.checks.exploration import HOLD
from tests.guards.merging.rows import (
    APPROVED,
    BY_REVIEW,
    CHAT,
    DONE,
    FAILURE,
    PASS,
    PASSED,
    PULL,
    SECOND,
    UNCLAIMED,
    YES,
    at,
    remark,
)

WORDS = Consent(objections=(remark(1),))
CLAIM_MERGES = Merge(sentences.called_finished(PASSED))
YES_MERGES = Merge(sentences.said_yes(APPROVED))


def ruled(landing, **facts):
    return ruling(landing, Facts(**{"merge": "auto", "check_result": PASS, **facts}))


def test_not_even_a_yes_merges_a_commit_that_has_not_passed():
    for found in (FAILURE, replace(PASS, head="b"), replace(PASS, verdict="unchanged")):
        assert ruled(APPROVED, check_result=found) == Hold("check", "its check")


def test_nothing_is_merged_without_a_claim_or_a_yes_for_this_commit():
    assert ruled(PASSED) == CLAIM_MERGES
    assert ruled(PASSED, merge="ask") == AskPerson("", is_lasting=True)
    assert ruled(APPROVED, merge="ask") == YES_MERGES
    assert ruled(APPROVED, merge="off") == DoNotMerge()
    assert ruled(UNCLAIMED) == DoNotMerge(sentences.UNCLAIMED)
    assert ruled(replace(UNCLAIMED, approval=YES)) == YES_MERGES
    assert ruled(replace(PASSED, approval=replace(YES, commit="z")), merge="ask") == AskPerson()
    assert ruled(replace(PASSED, claimed_commit="z")) == AskPerson(sentences.NOT_CLAIMED_AGAIN)
    assert ruled(replace(UNCLAIMED, last_turn=CHAT)) == AskPerson(
        sentences.NOT_CLAIMED, is_lasting=False
    )


def test_only_a_later_plain_yes_merges_work_that_its_agent_is_taking_back():
    for yes, moved, merges in [(None, 99, 0), (YES, 99, 1), (YES, 100, 0), (BY_REVIEW, 99, 0)]:
        moves = (Move("ENG-2", "dev", at(0)), Move("ENG-1", "dev", at(moved)))
        assert isinstance(
            ruled(replace(PASSED, approval=yes, moves=moves)), Merge if merges else Hold
        )


def test_on_a_forge_a_yes_merges_over_no_hold_that_its_giver_has_not_seen():
    assert ruled(PASSED, hold=HOLD) == HOLD
    assert ruled(APPROVED, hold=HOLD) == YES_MERGES
    for seen, then in [("", HOLD), ("blocked", HOLD), (HOLD.code, YES_MERGES)]:
        landing = replace(PASSED, approval=replace(YES, overridden_hold=seen))
        assert ruled(landing, hold=HOLD, on_forge=True) == then


def test_a_pause_stops_auto_but_no_person():
    assert ruled(PASSED, is_paused=True).code == PAUSED
    assert ruled(PASSED, is_paused=True, merge="ask") == AskPerson()
    assert ruled(APPROVED, is_paused=True, why_needs_person="Odd.") == YES_MERGES


def test_auto_merges_no_doubtful_work_and_says_why():
    ended = replace(PASSED, why_auto_asks="Bob wrote.", acts=(YES,))
    assert ruled(ended, why_needs_person="Odd.") == AskPerson("Bob wrote. Odd.")
    assert ruled(ended, consent=WORDS) == AskPerson("Bob wrote.")
    assert ruled(PASSED, why_needs_person="Odd.") == AskPerson("Odd.")
    assert ruled(PASSED, check_result=replace(PASS, doubt="Odd.")) == AskPerson()
    assert ruled(replace(PASSED, why_needs_person="Asked.")) == AskPerson("Asked.")
    assert ruled(replace(PASSED, why_needs_person="Asked."), merge="ask") == AskPerson()
    for_review = replace(PASSED, items=(DONE, replace(SECOND, claimed_state="review")))
    assert ruled(for_review) == AskPerson(sentences.WANTS_REVIEW)


def test_the_agent_is_not_blamed_for_the_commit_of_a_person():
    landing, offer = replace(PASSED, foreign_commit="a"), AskPerson(sentences.pushed_by_person("a"))
    foreign = replace(PULL, compared=replace(PULL.compared, has_foreign=True))
    assert ruled(replace(landing, claimed_commit="z")) == offer
    assert ruled(replace(landing, pull=foreign), why_needs_person=sentences.FOREIGN) == offer
    assert ruled(landing, why_needs_person="Odd.") == AskPerson("Odd.")
    assert ruled(landing) == CLAIM_MERGES


def test_automerge_merges_only_if_the_new_check_has_looked_for_findings():
    unjudged = replace(PASS, under_yes=True)
    for stored, new, then in [(PASS, unjudged, AskPerson), (unjudged, PASS, Merge)]:
        landing = replace(PASSED, work=replace(PASSED.work, check=stored), why_auto_asks="Asked.")
        assert isinstance(ruled(landing, check_result=new, consent=Consent(automerge="ada")), then)
