"""What a command or courtesy does, with one fact of its thread changed at a time."""

import pytest
from msgspec.structs import replace

from crewlet.features.approvals.grammar import ParsedComment
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.comment_rules import (
    AskedRequest,
    CommentContext,
    answers_request,
    is_waiting,
    with_effect_on_merge,
)
from crewlet.features.landing.checks.machine.consent import Lineage, consent_of
from crewlet.features.landing.checks.machine.hint import _is_pending
from crewlet.features.landing.checks.machine.landing import HandledComment, Pass
from crewlet.features.landing.checks.machine.objections import objections
from crewlet.features.landing.checks.machine.snapshot_rules import with_pull
from tests.features.landing.checks.exploration import having
from tests.guards.merging.rows import (
    APPROVED,
    MERGED,
    PASSED,
    PUSHED,
    REQUEST,
    SUBMITTED,
    UNCLAIMED,
    WAITING,
    WITHDRAWN,
    at,
    remark,
    stop,
)

OPEN = AskedRequest(run_id=REQUEST, approvers=("ada",), since=at(10.5))
OTHER = replace(OPEN, run_id="approval-aaaaaaaaaa")


def post(meaning, seconds=200, by="ada", run_id="", **more):
    return remark(
        seconds, by, **{"position": seconds, **more}, parsed=ParsedComment(meaning, "", run_id)
    )


def review(seconds=100, by="ada", id=7, commit="a"):
    return Act(effect="yes", by=by, at=at(seconds), review=id, commit=commit)


def thread(**more):
    return CommentContext(**{"approvers": ["ada"], "merge": "ask", **more})


def does(landing, post, is_asked=False, **more):
    more.setdefault("requests", (OPEN,) if landing.request else ())
    return with_effect_on_merge(landing, thread(**more), post, is_asked=is_asked).handled_as


@pytest.mark.parametrize(("command", "effect"), [("go-ahead", "yes"), ("no", "no")])
def test_only_an_approvers_command_about_this_work_counts(command, effect):
    for landing in (WAITING, SUBMITTED, replace(WAITING, state="held")):
        assert does(landing, post(command)) == effect
        assert does(landing, post(command), is_asked=True) == effect
        assert does(landing, post(command, by="bob")) == "words"
        assert does(landing, post(command), merge="off") == "words"
        assert does(landing, post(command, run_id=OTHER.run_id)) == "words"
        assert does(landing, post(command, 9)) == "words"
    assert does(WAITING, post(command, run_id=REQUEST)) == effect


def test_a_command_answers_only_a_request_that_was_open_to_its_writer():
    assert answers_request(WAITING, thread(requests=(OPEN,)), post("no", 10))
    assert not answers_request(WAITING, thread(requests=(OPEN,)), post("no", by="bob"))
    assert not answers_request(SUBMITTED, thread(requests=(OPEN,)), post("no"))
    for change in (
        {"approvers": ("bob",)},
        {"since": at(201)},
        {"until": at(201)},
        {"run_id": "x"},
    ):
        assert not answers_request(WAITING, thread(requests=(replace(OPEN, **change),)), post("no"))


@pytest.mark.certifies(2551)
def test_the_answer_to_another_request_merges_nothing():
    for other in (OTHER, replace(OPEN, until=at(200))):
        assert does(WAITING, post("go-ahead"), requests=(other,)) == "answer"
        assert does(SUBMITTED, post("go-ahead"), requests=(other,)) == "answer"
    assert does(WAITING, post("go-ahead", run_id=REQUEST), requests=(OPEN, OTHER)) == "yes"


@pytest.mark.certifies(2551)
def test_a_yes_to_a_call_ends_no_hold():
    def holders(*posts, is_asked=False):
        whole = thread(requests=(OTHER,))
        acts = (with_effect_on_merge(SUBMITTED, whole, one, is_asked=is_asked) for one in posts)
        return objections(SUBMITTED, having(*acts)).by

    assert holders(post("go-ahead")) == ()
    assert holders(post("words", 20, "bob"), post("go-ahead")) == ("bob",)
    assert holders(post("words", 20), post("go-ahead")) == ("ada",)
    assert holders(post("go-ahead"), is_asked=True) == ("ada",)


def test_a_go_ahead_merges_only_what_an_approver_could_see():
    assert does(SUBMITTED, post("go-ahead", 10)) == "yes"
    for shown_at in (None, at(201)):
        landing = replace(SUBMITTED, passed=Pass(at=at(10), shown_at=shown_at))
        assert does(landing, post("go-ahead")) == "words"


def test_a_command_reaches_the_agent_unless_work_waited_when_it_was_written():
    assert does(replace(MERGED, changed_at=at(200)), post("go-ahead")) == "yes"
    assert does(replace(MERGED, changed_at=at(199)), post("go-ahead")) == "words"
    assert does(replace(WITHDRAWN, changed_at=at(300)), post("go-ahead")) == "words"
    assert is_waiting(UNCLAIMED) and is_waiting(replace(PASSED, passed=Pass(at=at(10))))
    assert not is_waiting(replace(UNCLAIMED, passed=Pass(at=at(10))))
    assert not is_waiting(replace(PASSED, passed=None))


@pytest.mark.certifies(1502)
def test_courtesy_is_silence_unless_it_answers_a_question():
    for landing in (PUSHED, WAITING, APPROVED, MERGED):
        assert does(landing, post("courtesy")) == "courtesy"
        assert does(landing, post("courtesy", by="carol", position=0)) == "courtesy"
        assert does(landing, post("courtesy"), is_asked=True) == "words"


def test_a_comment_that_was_taken_keeps_its_effect():
    assert (
        does(
            replace(WAITING, handled_comments=(HandledComment(200, "words", "e"),)),
            post("go-ahead"),
        )
        == "words"
    )
    assert (
        does(replace(APPROVED, handled_comments=(HandledComment(200, "yes", "e"),)), post("words"))
        == "yes"
    )


def test_a_thread_waits_for_no_yes_that_will_never_count():
    used = with_pull(SUBMITTED, used_reviews=(8,))
    for landing, yes, others, is_due in [
        (SUBMITTED, review(), [], True),
        (SUBMITTED, review(99), [], False),
        (SUBMITTED, replace(review(99), read_at=at(100)), [], True),
        (SUBMITTED, replace(review(9), read_at=at(100)), [], False),
        (replace(SUBMITTED, acts=(stop(99),)), review(), [], True),
        (replace(SUBMITTED, acts=(stop(100),)), review(), [], False),
        (PASSED, review(), [], False),
        (used, review(id=8), [], False),
        (used, review(), [review(101, id=8)], False),
        (used, review(), [review(id=8), review(101, "bob", 8), post("words", review=8)], True),
    ]:
        assert _is_pending(landing, at(700), [yes, *others], yes) == is_due, (yes, others)


def test_words_in_any_place_void_a_colleagues_review():
    for effect, is_held in [("words", True), ("no", True), ("courtesy", False)]:
        for place in ({}, {"field": "title"}, {"position": 0}):
            consent = having(remark(20, effect=effect, **place))
            elsewhere = consent_of(Lineage(acts=(remark(20, effect=effect, **place),)))
            for one in (consent, elsewhere):
                assert objections(SUBMITTED, one).allow(["ada"]) != is_held


@pytest.mark.certifies(3515)
def test_a_gap_in_the_lineage_needs_an_approver_and_blames_no_person():
    found = objections(SUBMITTED, consent_of(Lineage(is_cut=True)))
    assert found.needs_approver and not found.by
