"""What a short comment does, with one fact of its thread changed at a time."""

from msgspec.structs import replace

from crewlet.features.approvals import chat
from crewlet.features.checks.machine.snapshot import with_head, with_pull
from crewlet.features.checks.machine.thread import (
    Asked,
    Post,
    Thread,
    effects,
    is_held_for,
    is_pending,
    is_waiting,
    request_for,
)
from crewlet.features.checks.machine.yes import Pass, Taken
from tests.guards.merging.rows import (
    APPROVED,
    BY_REVIEW,
    DONE,
    MERGED,
    PASSED,
    PUSHED,
    REQUEST,
    SUBMITTED,
    UNCLAIMED,
    WAITING,
    WITH_WORDS,
    WITHDRAWN,
    YES,
    at,
    remark,
)

OPEN = Asked(run_id=REQUEST, of=("ada",), since=at(10.5))
OTHER = replace(OPEN, run_id="approval-aaaaaaaaaa")
LAPSED = replace(SUBMITTED, claim="")


def post(meaning, seconds=200, by="ada", **more):
    more = {"position": seconds, "is_approver": by == "ada", **more}
    return Post(by=by, at=at(seconds), meaning=meaning, **more)


def reply(seconds, turn="later", **more):
    return post("words", seconds, "dev", turn=turn, **more)


def review(seconds=100, by="ada", id=7, commit="a"):
    return Post(by=by, at=at(seconds), is_approval=True, review=id, commit=commit)


def thread(*posts, **more):
    return Thread(**{"posts": posts, "now": at(200), **more})


def does(row, *posts, **more):
    """Return the effect of the last of the posts."""
    more.setdefault("requests", (OPEN,) if row.request else ())
    return dict(effects(row, thread(*posts, **more)))[posts[-1]]


def is_quiet(row, *posts, **more):
    return {"courtesy": True, "words": False}[does(row, *posts, post("courtesy"), **more)]


def test_a_bare_answer_counts_only_for_a_request_that_was_open_to_its_writer_there():
    for word in ("yes", "no"):
        assert does(WAITING, post(word, 10)) == word
        assert does(WAITING, post(word, is_approver=False)) == "words"
        assert does(WAITING, post(word, is_asked=True)) == "words"
        assert does(WAITING, post(word, turn="t")) == "words"
        assert does(WAITING, post(word), merge="off") == "words"
        assert does(replace(WAITING, state="held"), post(word)) == "words"
        for change in (
            {"of": ("bob",)},
            {"since": at(201)},
            {"until": at(199)},
            {"is_here": False},
        ):
            assert does(WAITING, post(word), requests=(replace(OPEN, **change),)) == "words"
    assert does(WAITING, post("yes", says_more=True)) == "words"
    assert does(WAITING, post("yes", says_more=True), has_model=False) == "yes"
    assert does(WAITING, post("words", run_id=REQUEST)) == "words"
    assert does(WAITING, post("courtesy", run_id=REQUEST)) == "courtesy"
    assert does(WAITING, post("yes", by="bob", run_id=REQUEST)) == "words"
    assert does(WAITING, reply(20), post("no", run_id=REQUEST)) == "no"


def test_the_answer_to_another_request_merges_nothing():
    for other in (OTHER, replace(OPEN, until=at(200))):
        assert does(WAITING, post("go-ahead"), requests=(other,)) == "answer"
        assert not is_quiet(WAITING, requests=(other,))
        assert request_for(WAITING, thread(requests=(other,)), post("yes")) is None
    assert does(WAITING, post("go-ahead", run_id=OTHER.run_id)) == "words"


def test_a_go_ahead_merges_only_what_an_approver_could_see():
    assert does(SUBMITTED, post("go-ahead", 10)) == "yes"
    assert does(SUBMITTED, post("go-ahead", by="bob")) == "courtesy"
    for shown_at in (None, at(201)):
        row = replace(SUBMITTED, passed=Pass(at=at(10), shown_at=shown_at))
        assert does(row, post("go-ahead")) == "words"


def test_a_comment_reaches_the_agent_unless_work_waited_when_it_was_written():
    assert does(PASSED, post("courtesy", 9)) == "words"
    assert is_quiet(replace(MERGED, changed_at=at(200)))
    assert not is_quiet(replace(MERGED, changed_at=at(199)))
    assert not is_quiet(replace(WITHDRAWN, changed_at=at(300)))
    assert is_waiting(UNCLAIMED) and is_waiting(replace(PASSED, passed=Pass(at=at(10))))
    assert not is_waiting(replace(UNCLAIMED, passed=Pass(at=at(10))))
    assert not is_waiting(replace(PASSED, passed=None))


def test_an_unknown_persons_comment_on_earlier_work_is_harmless_only_as_courtesy():
    thanks = post("courtesy", by="carol", position=0)
    assert does(PUSHED, reply(1), reply(2), replace(thanks, at=at(3)), thanks) == "courtesy"
    for earlier in ([post("words", 1)], [reply(1, asks=True)], [reply(1), reply(2, "next")]):
        assert does(PUSHED, *earlier, thanks) == "words"
        assert does(PUSHED, *earlier, replace(thanks, review=7)) == "courtesy"
    for change in ({"meaning": "no"}, {"meaning": "yes"}, {"position": 1}):
        assert does(PUSHED, replace(thanks, review=7, **change)) == "words"


def test_a_comment_that_was_taken_keeps_its_effect():
    assert does(replace(WAITING, taken=(Taken(200, "words", "e"),)), post("go-ahead")) == "words"
    own = post("yes", 99, position=YES.heard)
    assert does(APPROVED, own) == "yes"
    for change in ({"meaning": "no"}, {"by": "bob"}, {"position": 4}):
        assert does(APPROVED, replace(own, **change)) == "words"
    assert does(replace(PASSED, yes=BY_REVIEW), replace(own, position=0)) == "words"


def test_a_short_comment_may_answer_any_words_since_the_work_passed():
    assert is_quiet(WAITING, post("words", 9), post("courtesy", 20))
    assert is_quiet(WAITING, post("words", 20), reply(21, "first"))
    assert not is_quiet(WAITING, post("words", 10))
    assert not is_quiet(WAITING, post("words", 20, review=8))
    assert not is_quiet(replace(WAITING, passed=Pass(at=at(10))), post("words", 20))


def test_a_short_comment_may_answer_a_question_until_its_writer_has_spoken():
    asked = reply(1, asks=True)
    assert is_quiet(WAITING, asked, post("words", 2))
    assert not is_quiet(WAITING, asked, post("words", 2, "bob"))
    assert not is_quiet(WAITING, asked, post("words", 2, turn="t"))
    assert is_quiet(replace(WAITING, last_yes=YES), asked)
    assert not is_quiet(replace(WAITING, last_yes=replace(YES, is_comment=True)), asked)
    assert is_quiet(SUBMITTED, asked, review(2, commit="z"))
    assert not is_quiet(SUBMITTED, asked, review(commit="z"))
    assert is_quiet(with_head(SUBMITTED, earlier=("z",)), asked, review(commit="z"))


def test_only_a_yes_that_stands_settles_earlier_words():
    wait = post("words", 20, "bob")
    assert is_quiet(APPROVED, wait)
    assert is_quiet(replace(LAPSED, yes=BY_REVIEW), wait)
    assert is_quiet(LAPSED, wait, post("go-ahead", 30))
    assert is_quiet(LAPSED, wait, review(by="bob"))
    assert not is_quiet(LAPSED, wait, review())
    assert not is_quiet(replace(SUBMITTED, last_yes=YES), wait)
    for claim, read, stands in [("a", 20, True), ("a", 19, False), ("", 20, False)]:
        row = replace(SUBMITTED, yes=WITH_WORDS, claim=claim, items=(replace(DONE, read=read),))
        assert is_quiet(row, wait, reply(30), post("go-ahead", 40), now=at(999)) == stands


def test_within_one_second_a_yes_settles_only_what_it_has_heard():
    assert is_quiet(APPROVED, post("words", 100, position=5))
    assert not is_quiet(APPROVED, post("words", 100, position=6))
    for id in (None, 8):
        words = post("words", 100, "bob", position=0, review=id)
        assert not is_quiet(replace(SUBMITTED, yes=BY_REVIEW), words)


def test_yes_please_reaches_the_agent_unless_a_yes_stands():
    please, first = post("yes", says_more=True), post("yes", 20)
    taken = replace(WAITING, taken=(Taken(20, "yes", "e"),))
    assert does(APPROVED, please) == "courtesy"
    for requests in ((), (replace(OPEN, until=at(20)),), (replace(OTHER, of=()),)):
        assert does(taken, first, please, requests=requests) == "courtesy"
    assert does(taken, first, please) == "words"
    assert does(replace(taken, state="held"), first, please, requests=()) == "words"
    assert does(WAITING, review(9), post("courtesy", 20), please, requests=()) == "words"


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


def test_only_another_persons_words_or_no_void_a_review():
    bobs = post("words", 20, "bob")
    for effect, is_held in [("words", True), ("no", True), ("courtesy", False)]:
        assert is_held_for(LAPSED, thread(), [(bobs, effect)], "ada") == is_held
    assert not is_held_for(LAPSED, thread(), [(reply(20), "words")], "ada")
    assert is_held_for(LAPSED, thread(edits=(remark(20),)), [], "ada")
    assert not is_held_for(LAPSED, thread(edits=(remark(20),), has_model=False), [], "ada")
    assert is_held_for(SUBMITTED, thread(edits=(remark(20),)), [], "ada")


def test_a_yes_in_a_chat_that_may_be_for_the_agent_merges_nothing():
    offer = chat.LastTurn("m1", "Done.")
    assert chat.merges("Yes.", offer, ["m1"], is_next=True)
    assert not chat.merges("Yes please", offer, ["m1"], is_next=True)
    assert not chat.merges("yes", offer, ["m1"], is_next=False)
    assert not chat.merges("yes", replace(offer, message="m2"), ["m1"], is_next=True)
    assert not chat.merges("yes", replace(offer, answer="Done. Docs too?"), ["m1"], is_next=True)
