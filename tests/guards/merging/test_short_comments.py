"""What a command or courtesy does, with one fact of its thread changed at a time."""

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine.snapshot import with_pull
from crewlet.features.landing.checks.machine.thread import (
    Asked,
    Post,
    Thread,
    effects,
    is_pending,
    is_waiting,
    objections_in,
    request_for,
)
from crewlet.features.landing.checks.machine.yes import Pass, Taken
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
)

OPEN = Asked(run_id=REQUEST, of=("ada",), since=at(10.5))
OTHER = replace(OPEN, run_id="approval-aaaaaaaaaa")


def post(meaning, seconds=200, by="ada", **more):
    more = {"position": seconds, "is_approver": by == "ada", **more}
    return Post(by=by, at=at(seconds), meaning=meaning, **more)


def review(seconds=100, by="ada", id=7, commit="a"):
    return Post(by=by, at=at(seconds), is_approval=True, review=id, commit=commit)


def thread(*posts, **more):
    return Thread(**{"posts": posts, "now": at(200), **more})


def does(row, *posts, **more):
    """Return the effect of the last of the posts."""
    more.setdefault("requests", (OPEN,) if row.request else ())
    return dict(effects(row, thread(*posts, **more)))[posts[-1]]


@pytest.mark.parametrize(("command", "effect"), [("go-ahead", "yes"), ("no", "no")])
def test_only_an_approvers_command_about_this_work_counts(command, effect):
    for row in (WAITING, SUBMITTED, replace(WAITING, state="held")):
        assert does(row, post("words", 20, "bob"), post(command)) == effect
        assert does(row, post(command, is_asked=True)) == effect
        assert does(row, post(command, by="bob")) == "words"
        assert does(row, post(command), merge="off") == "words"
        assert does(row, post(command, run_id=OTHER.run_id)) == "words"
        assert does(row, post(command, 9)) == "words"
    assert does(WAITING, post(command, run_id=REQUEST)) == effect
    assert does(WAITING, post("yes")) == "words"


def test_a_command_answers_only_a_request_that_was_open_to_its_writer():
    assert request_for(WAITING, thread(requests=(OPEN,)), post("no", 10)) == OPEN
    assert request_for(WAITING, thread(requests=(OPEN,)), post("no", is_approver=False)) is None
    assert request_for(SUBMITTED, thread(requests=(OPEN,)), post("no")) is None
    for change in ({"of": ("bob",)}, {"since": at(201)}, {"until": at(201)}, {"run_id": "x"}):
        assert request_for(WAITING, thread(requests=(replace(OPEN, **change),)), post("no")) is None


@pytest.mark.certifies(2551)
def test_the_answer_to_another_request_merges_nothing():
    for other in (OTHER, replace(OPEN, until=at(200))):
        assert does(WAITING, post("go-ahead"), requests=(other,)) == "answer"
        assert does(SUBMITTED, post("go-ahead"), requests=(other,)) == "answer"
    assert does(WAITING, post("go-ahead", run_id=REQUEST), requests=(OPEN, OTHER)) == "yes"


@pytest.mark.certifies(2551)
def test_a_yes_to_a_call_ends_no_hold():
    def holders(*posts):
        whole = thread(*posts, requests=(OTHER,))
        return objections_in(SUBMITTED, whole, effects(SUBMITTED, whole)).by

    assert holders(post("go-ahead")) == ()
    assert holders(post("words", 20, "bob"), post("go-ahead")) == ("bob",)
    assert holders(post("words", 20), post("go-ahead")) == ("ada",)
    assert holders(post("go-ahead", is_asked=True)) == ("ada",)


def test_a_go_ahead_merges_only_what_an_approver_could_see():
    assert does(SUBMITTED, post("go-ahead", 10)) == "yes"
    for shown_at in (None, at(201)):
        row = replace(SUBMITTED, passed=Pass(at=at(10), shown_at=shown_at))
        assert does(row, post("go-ahead")) == "words"


def test_a_command_reaches_the_agent_unless_work_waited_when_it_was_written():
    assert does(replace(MERGED, changed_at=at(200)), post("go-ahead")) == "yes"
    assert does(replace(MERGED, changed_at=at(199)), post("go-ahead")) == "words"
    assert does(replace(WITHDRAWN, changed_at=at(300)), post("go-ahead")) == "words"
    assert is_waiting(UNCLAIMED) and is_waiting(replace(PASSED, passed=Pass(at=at(10))))
    assert not is_waiting(replace(UNCLAIMED, passed=Pass(at=at(10))))
    assert not is_waiting(replace(PASSED, passed=None))


@pytest.mark.certifies(1502)
def test_courtesy_is_silence_unless_it_answers_a_question():
    for row in (PUSHED, WAITING, APPROVED, MERGED):
        assert does(row, post("words", 20, "bob"), post("courtesy")) == "courtesy"
        assert does(row, post("courtesy", by="carol", position=0)) == "courtesy"
        assert does(row, post("courtesy", is_asked=True)) == "words"


def test_a_comment_that_was_taken_keeps_its_effect():
    assert does(replace(WAITING, taken=(Taken(200, "words", "e"),)), post("go-ahead")) == "words"
    assert does(replace(APPROVED, taken=(Taken(200, "yes", "e"),)), post("words")) == "yes"


def test_a_thread_waits_for_no_yes_that_will_never_count():
    used = with_pull(SUBMITTED, used_reviews=(8,))
    for row, yes, others, is_due in [
        (SUBMITTED, review(), [], True),
        (SUBMITTED, review(99), [], False),
        (SUBMITTED, replace(review(99), read_at=at(100)), [], True),
        (SUBMITTED, replace(review(9), read_at=at(100)), [], False),
        (replace(SUBMITTED, refused_at=at(99)), review(), [], True),
        (replace(SUBMITTED, refused_at=at(100)), review(), [], False),
        (PASSED, review(), [], False),
        (used, review(id=8), [], False),
        (used, review(), [review(101, id=8)], False),
        (used, review(), [review(id=8), review(101, "bob", 8), post("words", review=8)], True),
    ]:
        assert is_pending(row, thread(yes, *others, now=at(700)), yes) == is_due, (yes, others)


def test_words_in_any_place_void_a_colleagues_review():
    def allows(row, whole, *found):
        return objections_in(row, whole, found).allow(["ada"])

    bobs = post("words", 20, "bob")
    for effect, is_held in [("words", True), ("no", True), ("courtesy", False)]:
        assert allows(SUBMITTED, thread(), (bobs, effect)) != is_held
    assert not allows(SUBMITTED, thread(edits=(remark(20),)))
    assert not allows(replace(SUBMITTED, said=(remark(20, position=0),)), thread())
