"""The tracker's rules, on one copy."""

import msgspec
import pytest

from crewlet.storage.statelog.domain import Rejected
from tests.features.work.tracker.board import COMMANDS


@pytest.mark.certifies(562)
def test_numbers_are_counted_when_applied(board):
    first = board.draft("create", title="a", project="eng")
    second = board.draft("create", title="b", project="ENG")
    board.append(second)
    board.refusal("create", title="c", project="ENG", parent="ENG-9")
    board.append(first)
    assert (board.show("eng-1").title, board.show("ENG-2").title) == ("b", "a")
    assert (board.new(), board.new(project="OPS")) == ("ENG-3", "OPS-1")


def test_an_absent_field_stays_and_null_clears(board):
    parent = board.new()
    fields = {"body": "b", "assignee": "dev", "due": "2027-03-31", "parent": parent}
    key = board.new(**fields, priority="high", labels=["UI"], blocked_by=[parent])
    board.set(key, title="Other")
    item = board.show(key)
    assert (item.body, item.assignee, item.due, item.labels) == ("b", "dev", "2027-03-31", ["ui"])
    board.set(key, **dict.fromkeys([*fields, "priority", "labels", "blocked_by"]))
    item = board.show(key)
    assert (item.body, item.assignee, item.due, item.parent) == ("", None, None, None)
    assert (item.priority, item.labels, item.blocked_by, item.version) == ("normal", [], [], 3)


def test_a_change_that_changes_nothing_appends_nothing(board):
    key = board.new(labels=["a"])
    written = board.set(key, state="todo", labels={"add": ["a"], "remove": ["b"]})
    assert (written.outcome, written.result["version"], len(board.log)) == ("unchanged", 1, 1)


@pytest.mark.parametrize(
    ("name", "args", "words"),
    [
        ("create", {"title": " "}, "must not be empty"),
        ("create", {"title": "a\nb"}, "one line"),
        ("create", {"title": "a", "body": "é" * 30_000}, "60,000 bytes"),
        ("create", {"title": "a", "body": "\x00"}, "not text"),
        ("create", {"title": "a", "due": "2027-02-30"}, "not a date"),
        ("create", {"title": "a", "options": ["x"]}, "need `ask`"),
        ("create", {"title": "a", "labels": ["a,b"]}, "comma"),
        ("create", {"title": "a", "owner": "dev"}, "unknown field"),
        ("update", {"key": "7"}, "looks like ENG-7"),
        ("update", {"key": "E-1", "labels": ["a"]}, "got `array`"),
        ("update", {"key": "E-1", "labels": {"set": [], "add": ["a"]}}, "either `set`"),
        ("update", {"key": "E-1", "labels": {"remove": ["A"], "add": ["a"]}}, "both added"),
        ("update", {"key": "E-1", "title": None}, "got `null`"),
        ("update", {"key": "E-1", "take": True, "assignee": "a"}, "either `take`"),
        ("comment", {"key": "E-1", "text": "\n"}, "must not be empty"),
        ("comment", {"key": "E-1", "choice": "a"}, "needs `answers`"),
        ("turn", {"key": "E-1", "turn": "t", "seat": "s", "seconds": float("nan")}, "finite"),
    ],
)
def test_bad_arguments_are_refused_with_the_reason(name, args, words):
    with pytest.raises(msgspec.ValidationError, match=words):
        msgspec.convert(args, COMMANDS[name].args)


def test_the_second_taker_loses_the_race_and_is_told_who(board):
    key = board.new()
    takes = [board.draft("update", by=seat, key=key, take=True) for seat in ("dev", "qa")]
    assert [board.append(take).verdict for take in takes] == ["apply", "raced"]
    refusal = board.refusal("update", by="qa", key=key, take=True, state="doing")
    assert (refusal.reason, refusal.details["by"]) == ("taken", "dev")
    assert board.set(key, by="dev", take=True).outcome == "unchanged"
    assert board.show(key).state == "todo"


def test_taking_needs_a_seat_and_open_work(board):
    key = board.new(state="done")
    assert board.refusal("update", key=key, take=True).reason == "no_seat"
    assert board.refusal("update", by="dev", key=key, take=True).reason == "closed"
    assert board.set(key, by="dev", take=True, state="doing").result["assignee"] == "dev"


def test_comments_and_labels_never_race_but_if_match_sees_labels(board):
    key = board.new()
    records = [
        board.draft("update", key=key, labels={"add": ["a"]}),
        board.draft("update", key=key, labels={"add": ["b"]}),
        board.draft("comment", key=key, text="one"),
        board.draft("update", key=key, title="New", if_match=1),
        board.draft("purge", key=key, if_match=1),
    ]
    outcomes = [board.append(record) for record in records]
    assert [one.entry.verdict for one in outcomes[:4]] == [*["applied"] * 3, "rejected"]
    item = board.show(key)
    assert (item.labels, item.title, item.version, item.comment_count) == (["a", "b"], "Work", 3, 1)
    assert board.refusal("update", key=key, if_match=2).details == {"version": 3}


def test_parents_are_at_most_five_deep_and_form_no_circle(board):
    chain = [board.new()]
    for _ in range(4):
        chain.append(board.do("create", title="part", parent=chain[-1]).result["key"])
    assert board.refusal("create", title="x", parent=chain[-1]).reason == "too_deep"
    assert board.refusal("update", key=chain[0], parent=board.new()).reason == "too_deep"
    assert board.refusal("update", key=chain[0], parent=chain[3]).reason == "circle"
    assert board.keys(parent=chain[0]) == [chain[1]]


@pytest.mark.parametrize("field", ["parent", "blocked_by"])
@pytest.mark.certifies(562)
def test_two_changes_at_once_close_no_circle(board, field):
    a, b, c, d = (board.new() for _ in range(4))

    def link(key, other):
        value = other if field == "parent" else {"add": [other]}
        return board.draft("update", key=key, **{field: value})

    for record in (link(a, b), link(c, d)):
        board.append(record)
    first, second = link(b, c), link(d, a)
    assert [board.append(one).entry.verdict for one in (first, second)] == ["applied", "rejected"]


def test_a_retained_change_of_parent_holds_back_the_others(board):
    a, b, c, d = (board.new() for _ in range(4))
    first, second = board.draft("update", key=a, parent=b), board.draft("update", key=c, parent=d)
    board.append(msgspec.structs.replace(first, v=2))
    assert board.append(second).entry is None


def test_a_move_gives_a_new_key_and_keeps_the_old_one(board):
    key, waiting = board.new(), board.new(blocked_by=["ENG-1"])
    late = board.draft("comment", key=key, text="late")
    assert board.set(key, project="OPS").result["key"] == "OPS-1"
    board.append(late)
    assert (board.show(key).key, board.show("OPS-1").comments[0].text) == ("OPS-1", "late")
    assert board.show(waiting).waits_for == ["OPS-1"]
    assert (board.keys(project="ENG"), board.keys(project="OPS")) == ([waiting], ["OPS-1"])
    assert board.ask("changes", project="ENG").changes[-1].new == "OPS-1"
    assert board.set("OPS-1", project="ENG").result["key"] == key


def test_a_question_stays_open_until_its_first_answer(board):
    key = board.new(by="lead", ask="qa", question="Ship?", options=["yes", "no"], state="done")
    board.say(key, by="qa")
    assert board.keys(asked_of="qa") == [key]
    assert board.refusal("comment", key=key, answers=2, text="x").reason == "no_question"
    assert board.refusal("comment", key=key, answers=1, choice="ja").reason == "no_such_option"
    late = board.draft("comment", by="dev", key=key, answers=1, choice="no")
    assert board.say(key, "", by="qa", answers=1, choice="yes") == 3
    assert board.append(late).entry.verdict == "rejected"
    question, _, answer = board.show(key).comments
    assert (question.answered_in, answer.text, board.keys(asked_of="qa")) == (3, "yes", [])
    assert board.refusal("comment", key=key, answers=1, text="x").details["by"] == "qa"


def test_costs_add_up_by_turn(board):
    key = board.new()
    for turn, tokens in (("a", 1), ("b", 20), ("a", 300)):
        board.do("turn", key=key, turn=turn, seat="dev", tokens=tokens, seconds=1.5, cost_usd=0.1)
    item = board.show(key)
    assert msgspec.structs.astuple(item.cost) == (2, 321, 4.5, 0.3)
    assert ([turn.turn for turn in item.turns], item.version, board.woken) == (["b", "a"], 1, [])


def test_a_purge_leaves_no_text_and_its_key_is_not_used_again(board):
    key = board.new("secret", body="secret", labels=["secret"], references=["secret"])
    other = board.new(parent=key, blocked_by=[key], assignee="dev")
    board.say(key, "secret")
    late = board.draft("comment", key=key, text="secret")
    board.do("purge", key=key)
    assert [wake.to for wake in board.woken] == [{"dev": "unblocked"}]
    assert board.append(late).verdict == "deleted"
    names = board.tables.all("SELECT name FROM sqlite_master WHERE type = 'table'")
    rows = [board.tables.all(f"SELECT * FROM {name}") for (name,) in names if name[:4] != "log_"]
    assert "secret" not in repr(rows)
    with pytest.raises(Rejected, match="was purged"):
        board.show(key)
    assert (board.show(other).parent, board.show(other).blocked_by) == (None, [])
    assert (board.ask("changes").changes[-1].field, board.new()) == ("purged", "ENG-3")


def test_a_list_has_a_limit_of_entries(board):
    key = board.new(labels=[f"l{n}" for n in range(50)])
    assert board.refusal("update", key=key, labels={"add": ["more"]}).reason == "too_many"
