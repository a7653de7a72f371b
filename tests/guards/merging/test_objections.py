"""Whose words stand against a review, and what that does to a read of the pull request."""

from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from crewlet.company import parse_company
from crewlet.features.landing.checks.lineage.ancestors import AncestorConversation
from crewlet.features.landing.checks.lineage.reader import LineageReader
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.advice import Audience, describe_objectors
from crewlet.features.landing.checks.machine.objections import objections, standing_objections
from crewlet.features.landing.checks.machine.pull import (
    ChangeRequest,
    Objections,
    PullRequest,
    Review,
)
from crewlet.features.landing.checks.machine.pull_inputs import PullSnapshot
from crewlet.features.landing.checks.machine.snapshot_rules import with_missing_approvals, with_pull
from crewlet.features.landing.checks.recording.messages import acts_in
from crewlet.features.landing.checks.storage.acts import ActLog
from crewlet.features.landing.forge.pulls.reviewers import WantedReviewers, wanted_for
from crewlet.turns.runs.events import ENDS
from tests.features.landing.checks.exploration import having
from tests.guards.merging.rows import SUBMITTED, WAITING, YES, at, expect, remark, stop
from tests.guards.merging.test_reviews import ADAS, BOBS, REVIEWED, read
from tests.guards.virtual import virtual

OPEN = with_pull(SUBMITTED, first_try=at(20.5))
WAIT = remark(50)


def approval(seconds, by="bob"):
    return Act(effect="courtesy", by=by, commit="z", at=at(seconds), review=3)


def seen(**facts):
    return PullSnapshot(
        at=at(200), pull_request=PullRequest(number=2, head="a", base="main"), base="m", **facts
    )


@pytest.mark.certifies(2250)
def test_words_stand_until_their_writer_approves_without_words():
    for words, approvals, stands in [
        (remark(19), [], True),
        (remark(20), [], True),
        (remark(50, effect="yes"), [], False),
        (remark(50, field="state"), [], False),
        (WAIT, [approval(51)], False),
        (WAIT, [approval(50)], True),
        (WAIT, [approval(49), approval(51)], False),
        (WAIT, [approval(51, "ada")], True),
        (remark(50, review=3), [approval(50)], True),
    ]:
        assert bool(standing_objections(OPEN, having(words, *approvals))) == stands, (
            words,
            approvals,
        )


@pytest.mark.certifies(2250)
def test_a_go_ahead_ends_only_the_words_before_it():
    earlier, later = remark(50, position=1), remark(101, position=6)
    landing = replace(OPEN, acts=(replace(YES, shown_act_ids=(earlier.id,)),))
    assert [one.id for one in standing_objections(landing, having(earlier, later))] == [later.id]


@pytest.mark.certifies(2250)
def test_no_review_is_a_yes_while_words_stand_and_none_comes_back():
    expect(read(OPEN, ADAS, remarks=(WAIT,)), approval=None, pull__used_reviews=(7,))
    expect(read(REVIEWED, ADAS, remarks=(WAIT,)), approval=None)
    expect(read(OPEN, ADAS, remarks=(WAIT, approval(60))), approved_by="ada")
    expect(read(read(OPEN, ADAS, remarks=(WAIT,)), ADAS, BOBS, remarks=(WAIT,)), approved_by="bob")


@pytest.mark.certifies(2251)
def test_whose_reviews_would_give_a_yes():
    bob, both = ("bob",), ("ada", "bob")
    two = [remark(40, "ada", 8), WAIT]
    stopped = replace(OPEN, acts=(stop(60, "ada"),))
    for landing, remarks, approvals, expected in [
        (OPEN, [], [], ((), (), False)),
        (OPEN, [WAIT], [], (bob, bob, False)),
        (OPEN, [WAIT], [approval(60)], ((), (), False)),
        (OPEN, two, [], (both, both, False)),
        (OPEN, [remark(50, position=0, thread=2)], [], (bob, bob, True)),
        (OPEN, [remark(50, position=0, read_at=at(50))], [], (bob, bob, False)),
        (stopped, [], [], (("ada",), (), True)),
        (replace(OPEN, acts=(stop(60),)), [], [], ((), (), True)),
        (replace(OPEN, acts=(stop(1, "ada"),)), [], [], (("ada",), (), True)),
    ]:
        found = objections(landing, having(*remarks, *approvals))
        assert (found.by, found.reviewers, found.needs_approver) == expected, (remarks, approvals)


@pytest.mark.certifies(2251)
def test_the_words_of_an_approving_review_are_not_called_a_wish_to_wait():
    review = approval(50)
    praise = remark(50, review=review.review)
    for remarks, said in [
        ([praise], "`bob` approved with a comment"),
        ([praise, remark(60)], "`bob` may have asked to wait"),
        ([praise, remark(60, "ada")], "`ada` may have asked to wait, and `bob` approved with a"),
    ]:
        found = objections(OPEN, having(*remarks, review))
        assert describe_objectors(found, Audience(())).startswith(said) and not found.allow(["eve"])


@pytest.mark.certifies(2251, 2253)
def test_a_read_notes_what_the_advice_needs():
    veto = Review(by="b0b", person="bob", commit="a", approves=False, is_disabled=True)
    landing = with_missing_approvals(OPEN, seen(reviews=(veto,), consent=having(WAIT)))
    expect(
        landing,
        pull__change_requests=(ChangeRequest("bob", is_disabled=True),),
        pull__objections__by=("bob",),
    )
    assert "b0b" not in landing.pull.needs_review
    off = with_pull(OPEN, merge="off")
    expect(with_missing_approvals(off, seen(consent=having(WAIT))), pull__objections=Objections())


@pytest.mark.certifies(2251)
def test_a_review_is_requested_only_from_those_whose_approval_helps():
    landing = replace(WAITING, pull=OPEN.pull)
    assert wanted_for(landing, seen(), ["ada"], (), ["bob"]) == WantedReviewers(("bob",), each=True)
    assert wanted_for(landing, seen(), ["ada"], (), ["bob", ""]) is None
    assert wanted_for(landing, seen(reviews=(BOBS,)), ["ada"], (), ["bob"]) is None
    protected = with_pull(landing, lacks_approval=True)
    assert wanted_for(protected, seen(), ["ada"], (), [""]) == WantedReviewers(("ada",))


@pytest.mark.parametrize("type", ENDS)
@pytest.mark.parametrize(("by", "acts"), [("ada", [("words", "ada")]), ("", [])])
def test_a_persons_words_at_the_end_of_a_run_may_be_an_objection(type, by, acts):
    company = parse_company("name: Acme\nroles: [{name: Dev}, {name: Ada, kind: human}]")
    values = {"words_by": by}
    event = Mock(type=type, value=lambda name, kind, default: values.get(name, default))
    assert [(one.effect, one.by) for one in acts_in(event, "dev", company)] == acts


@pytest.mark.parametrize(("cut_at", "is_whole"), [(None, True), (10, True), (11, False)])
@virtual
async def test_a_chat_whose_later_words_were_not_all_kept_counts_as_unread(cut_at, is_whole):
    reader = AsyncMock(_note_unreadable=Mock())
    reader._acts_in_mailbox.return_value = []
    reader._act_log.return_value = ActLog(began=at(0), cut_at=cut_at and at(cut_at))
    await LineageReader._acts_in_conversation(
        reader, AncestorConversation("dev", "slack:a", at(10))
    )
    assert reader._note_unreadable.called is not is_whole
