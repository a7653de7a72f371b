"""An item is blocked exactly while one of its blockers is open."""

from itertools import product

from tests.features.work.tracker.board import Board


def test_an_item_waits_again_when_its_blocker_is_reopened():
    board = Board()
    blocker = board.new()
    item = board.new(blocked_by=[blocker])
    for closed, reopened in product(("done", "dropped"), ("todo", "doing")):
        board.set(blocker, state=closed)
        assert board.keys(blocked=True) == []
        board.set(blocker, state=reopened)
        assert board.keys(blocked=True) == [item]


def test_an_item_waits_for_its_last_open_blocker():
    board = Board()
    first, second, closed = (board.new() for _ in range(3))
    board.set(closed, state="done")
    item = board.new(blocked_by=[first, second, closed])
    board.set(first, state="done")
    assert board.keys(blocked=True) == [item]
    board.set(second, state="done")
    assert board.keys(blocked=True) == []
