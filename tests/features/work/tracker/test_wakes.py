"""Which seats a change concerns, and what they read."""

from crewlet.storage.statelog.envelope import OPERATOR, Author


def concerned(board):
    return [(wake.conversation, dict(wake.to), wake.lead_of) for wake in board.woken]


def test_each_seat_gets_its_strongest_reason(board):
    named = {"assignee": "dev", "ask": "qa", "mentions": ["dev", "qa", "ops"]}
    key = board.new(by="lead", followers=["ops", "pm"], **named)
    to = {"dev": "assigned", "qa": "asked", "ops": "mentioned", "pm": "followed"}
    assert concerned(board) == [("tracker:ENG-1", to, "")]
    board.say(key, by="qa", answers=1)
    others = dict.fromkeys(["dev", "ops", "pm"], "followed")
    assert board.woken[0].to == {"lead": "answered", **others}


def test_the_author_is_not_woken_under_either_name(board):
    key = board.new(assignee="ann", followers=["root"])
    board.say(key, by=Author(name="root", role=OPERATOR, seat="ann"), mentions=["ann", "root"])
    assert concerned(board) == [("tracker:ENG-1", {}, "")]


def test_a_hand_over_tells_the_former_assignee(board):
    board.set(board.new(assignee="dev"), assignee="qa")
    assert board.woken[0].to == {"qa": "assigned", "dev": "followed"}


def test_the_lead_is_woken_only_for_unclaimed_work(board):
    key = board.new(by="dev")
    assert concerned(board) == [("tracker:ENG-1", {}, "ENG")]
    board.set(key, by="dev", labels={"add": ["a"]})
    assert concerned(board) == [("tracker:ENG-1", {}, "")]
    board.say(key)
    assert concerned(board) == [("tracker:ENG-1", {"dev": "followed"}, "")]


def test_a_seat_that_stops_following_hears_no_more(board):
    key = board.new(by="dev", assignee="qa")
    board.set(key, by="dev", followers={"remove": ["dev"]})
    assert board.woken[0].to == {}
    board.set(key, by="qa", state="done")
    assert board.woken[0].to == {}


def test_an_edit_wakes_only_new_mentions(board):
    key = board.new(body="@dev", mentions=["dev"])
    board.set(key, body="@dev and @qa", mentions=["dev", "qa"])
    assert board.woken[0].to == {"qa": "mentioned"}


def test_the_last_blocker_wakes_the_assignee_even_if_it_is_the_author(board):
    blockers = [board.new(), board.new(project="OPS")]
    board.new(assignee="dev", blocked_by=blockers)
    board.new(blocked_by=blockers)
    board.new(assignee="qa", blocked_by=blockers, state="dropped")
    ends = [board.draft("update", by="dev", key=key, state="done") for key in blockers]
    board.append(ends[0])
    before = board.position
    board.append(ends[1])
    unblocked = [wake for wake in board.wakes() if wake.event_type == "item.unblocked"]
    assert unblocked == board.wakes(before)[1:]
    assert [(wake.to, wake.lead_of) for wake in unblocked] == [
        ({"dev": "unblocked"}, ""),
        ({}, "ENG"),
    ]
    assert unblocked[0].text == "ENG-2: Work\nNothing blocks it any more: OPS-1 is done (dev)."


def test_a_link_that_lands_first_makes_the_blocker_decide_again(board):
    key = board.new()
    end = board.draft("update", key=key, state="done")
    board.new(blocked_by=[key], assignee="dev")
    assert board.append(end).verdict == "raced"


def test_removing_the_last_blocker_unblocks(board):
    key = board.new(blocked_by=[board.new()], assignee="dev")
    board.set(key, blocked_by={"set": []})
    assert board.woken[0].to == {"dev": "unblocked"}


def test_the_text_has_a_line_per_field_and_then_the_comment(board):
    key = board.new("Fix sign-up", by="lead", body="It is blank.", assignee="dev", labels=["a"])
    assert board.woken[0].text == (
        "lead filed ENG-1: Fix sign-up\nassignee: dev\nlabels: a\n\nIt is blank."
    )
    board.set(key, by="dev", state="review", labels={"set": ["b"]}, comment="Done,\nplease look.")
    [wake] = board.woken
    assert wake.text == (
        "dev changed ENG-1: Fix sign-up\nstate: todo -> review\nlabels: added b; removed a\n\n"
        "Comment 1, dev writes:\nDone,\nplease look."
    )
    assert (wake.progress, wake.event_type, wake.metadata["labels"]) == (
        True,
        "item.changed",
        ("b",),
    )


def test_the_end_of_a_part_wakes_the_assignee_of_its_parent(board):
    parent = board.new(assignee="lead")
    first, last = (board.new(parent=parent, assignee="dev") for _ in range(2))
    board.set(first, by="dev", state="doing")
    assert board.woken[0].to == {}
    board.set(first, by="dev", state="done")
    assert board.woken[0].to == {"lead": "followed"}
    board.set(last, by="dev", state="dropped", followers={"set": ["qa"]})
    assert board.woken[0].to == {"lead": "followed", "qa": "followed"}
