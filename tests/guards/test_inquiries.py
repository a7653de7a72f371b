"""When the callers of a seat that has asked colleagues get their answer, and which."""

import pytest

from crewlet.events import Event, Trace
from crewlet.node.tasks.progress import TaskTracker
from crewlet.turns.inquiries import rules
from crewlet.turns.inquiries.rules import Inquiry, Question, TurnEnd
from crewlet.turns.ledger.store import Result
from tests.inbound.inbound_bench import START

DEV = Question("a2a-1", "dev")
QA = Question("a2a-2", "qa")
IDS = {"task": "task", "other": "other", "dev": DEV.reply, "qa": QA.reply}
RECEIPT = "asked dev on channel a2a-1; the answer will wake this seat"


def turn(names, answer="", *, outcome="ack", asked=(), branch="b", **result):
    messages = tuple(IDS[name] for name in names.split())
    result = Result(outcome, answer, **result)
    return TurnEnd(turn_id=names, messages=messages, result=result, asked=asked, branch=branch)


def after(*turns):
    inquiry = rules.with_callers(Inquiry(id="i"), ["task"], ["task"])
    for question in (DEV, QA, DEV):
        inquiry = rules.with_question(inquiry, question)
    for one in turns:
        inquiry = rules.after_turn(inquiry, one)
    return inquiry


@pytest.mark.parametrize(
    ("turns", "awaits", "ended_by"),
    [
        (["task"], ("dev", "qa"), ""),
        (["task", "other", "qa", "qa"], ("dev",), ""),
        (["dev", "qa"], (), ""),
        (["dev", "qa", "task"], (), "task"),
        (["task", "dev qa", "dev"], (), "dev qa"),
    ],
)
def test_what_is_due(turns, awaits, ended_by):
    found = after(*map(turn, turns))
    assert (found.awaits, found.ended_by) == (awaits, ended_by)
    assert (found.result is None) == (not ended_by)


@pytest.mark.parametrize(
    ("turns", "answer"),
    [
        ([turn("task", "a", asked=(DEV.reply,)), turn("dev", "b"), turn("qa", " c\n")], " c\n"),
        ([turn("task", "a"), turn("dev", "b", asked=(QA.reply,)), turn("qa", " \n")], ""),
        ([turn("task", "I have asked"), turn("dev qa")], ""),
        ([turn("task"), turn("dev qa", f"a\n\n{RECEIPT}")], "a"),
        ([turn("dev qa", "b"), turn("task")], "b"),
        ([turn("task", f"{RECEIPT}\n\n{RECEIPT}"), turn("dev qa")], ""),
        ([turn("task", "a"), turn("dev", "b"), turn("task", "a"), turn("qa")], ""),
        ([turn("task"), turn("dev qa", "b"), turn("qa", "c")], "b"),
        ([turn("dev qa", "b"), turn("task", "I have asked", asked=(DEV.reply,))], "b"),
        ([turn("dev qa"), turn("task", "a", asked=(DEV.reply,))], "a"),
        ([turn("dev qa", "b"), turn("task", "c")], "c"),
    ],
)
def test_which_words_count(turns, answer):
    assert after(*turns).result == Result("ack", answer)


@pytest.mark.parametrize("outcome", ["stopped", "abandon"])
def test_a_failure_is_final_at_once(outcome):
    ended = after(turn("task", "a"), turn("dev", outcome=outcome, reason="why"), turn("qa", "c"))
    assert ended.result == Result(outcome, reason="why")
    assert rules.with_question(ended, Question("a2a-3", "dev")) == ended
    assert rules.with_callers(ended, ["other"], ["other"]) == ended


@pytest.mark.parametrize(
    ("first", "second", "branch", "expected"),
    [
        (("bad", "failed"), ("", ""), "b", ("bad", "failed")),
        (("bad", "failed"), ("no change; earlier pushed 1", ""), "b", ("bad", "failed")),
        (("bad", "failed"), ("pushed 2", ""), "b", ("bad\npushed 2", "failed")),
        (("bad", "failed"), ("good", "passed"), "b", ("good", "passed")),
        (("bad", "failed"), ("good", "passed"), "a", ("bad\ngood", "failed")),
        (("good", "passed"), ("bad", "failed"), "c", ("good\nbad", "failed")),
        (("good", "passed"), ("pushed 2", ""), "b", ("pushed 2", "")),
        (("not pushed", ""), ("pushed 2", ""), "b", ("pushed 2", "")),
        (("no change", ""), ("pushed 2", ""), "c", ("pushed 2", "")),
        (("no change", ""), ("no change", ""), "c", ("no change", "")),
    ],
)
def test_which_work_counts(first, second, branch, expected):
    asking = turn("task", work=first[0], verdict=first[1])
    result = after(asking, turn("dev qa", work=second[0], verdict=second[1], branch=branch)).result
    assert (result.work, result.verdict) == expected


@pytest.mark.parametrize(
    ("earlier", "now", "is_last", "may_be_silent"),
    [
        (turn("task"), "dev", False, True),
        (turn("task dev"), "qa", True, False),
        (turn("task dev", "a"), "qa", True, False),
        (turn("dev"), "qa", True, True),
        (turn("task dev qa", "a"), "qa", False, False),
    ],
)
def test_what_a_turn_must_know(earlier, now, is_last, may_be_silent):
    assert rules.hears_last_reply(after(earlier), [IDS[now]]) is is_last
    assert rules.may_be_silent(after(earlier), [IDS[now]]) is may_be_silent


def test_only_a_message_that_will_come_is_due():
    joined = rules.with_callers(after(turn("task")), ["task", "old", "new"], ["task", "new"])
    found = rules.without_question(joined, DEV)
    assert (found.callers, found.questions) == (("task", "old", "new"), (QA,))
    assert found.due == (QA.reply, "new")


def event(type="agent_turn_completed", **body):
    return Event.new(type, at=START, trace=Trace.root(), body={"turn_id": "t2", **body})


def ack(trigger, **inquiry):
    inquiries = [{"callers": ["task"], **inquiry}] if inquiry else []
    return event(triggers=[trigger], outcome="ack", answer="own", inquiries=inquiries)


@pytest.mark.parametrize(
    ("heard", "expected"),
    [
        (ack("reply", outcome="ack"), ("ack", True, "own")),
        (ack("unknown", outcome="ack", answer="earlier"), ("ack", True, "earlier")),
        (ack("reply", outcome="ack", answer=""), ("ack", True, None)),
        (ack("reply", outcome="suspend"), ("suspend", False, None)),
        (ack("reply"), ("ack", True, "own")),  # from an older node
        (ack("other", outcome="ack", callers=["other"]), None),
        (event(triggers=["reply"], outcome="nak"), ("nak", False, None)),
        (event(triggers=["end"], continues=["task"], outcome="ack"), ("ack", True, None)),
        (event("dead_letter_stored", event_id="reply"), ("dead_letter", True, None)),
        (event("dead_letter_stored", continues=["task"]), ("dead_letter", True, None)),
        (event("dead_letter_stored", event_id="other"), None),
    ],
)
def test_what_a_waiting_caller_sees(heard, expected):
    tracker = TaskTracker("task")
    waits = {"callers": ["task"], "outcome": "suspend", "due": ["reply"], "awaits": ["dev"]}
    first = tracker.progress(event(turn_id="t1", outcome="ack", answer=RECEIPT, inquiries=[waits]))
    assert (first.outcome, first.answer, first.reason) == ("suspend", None, "it has asked dev")
    assert first.awaits == tracker.timeout().awaits == ("dev",)
    row = tracker.progress(heard)
    assert (row and (row.outcome, row.final, row.answer)) == expected
    assert tracker.progress(heard) is None
