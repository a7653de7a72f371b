"""The limits of one turn, and the budgets that cover an item."""

import pytest

from crewlet.agents.limits import Limits, Progress
from tests.features.work.tracker.board import Board

LIMITS = Limits(rounds=10, tokens=1000, usd=2.0)


@pytest.mark.parametrize(
    ("used", "reached"),
    [
        (Progress(rounds=9, tokens=999, usd=1.99), ""),
        (Progress(rounds=10), "10 rounds"),
        (Progress(tokens=1000, usd=1.0), "max_tokens"),
        (Progress(tokens=500, usd=2.0), "max_cost_usd"),
        (Progress(tokens=500, usd=1.9, last=True), "max_cost_usd"),
    ],
)
def test_a_turn_gets_no_round_beyond_a_limit(used, reached):
    why = LIMITS.stop_reason(used)
    assert reached in why and bool(why) == bool(reached)


@pytest.mark.parametrize(
    ("used", "is_last"),
    [
        (Progress(tokens=899, usd=1.7), False),
        (Progress(tokens=900), True),
        (Progress(usd=1.8), True),
        (Progress(tokens=600, round_tokens=200), False),
        (Progress(tokens=600, round_tokens=201), True),
        (Progress(usd=1.0, round_usd=0.6), True),
    ],
)
def test_the_last_answer_is_asked_for_while_it_still_fits(used, is_last):
    assert LIMITS.nearly_spent(used) is is_last


def test_a_limit_of_zero_is_none():
    limits, used = Limits(rounds=10), Progress(tokens=10**9, usd=10**3)
    assert (limits.stop_reason(used), limits.nearly_spent(used)) == ("", False)


def test_each_budget_above_a_part_covers_it_and_only_a_person_takes_it_out():
    def covering(key):
        return [(one.key, one.usd) for one in board.ask("limits", key=key).items]

    board = Board()
    goal = board.new(budget_usd=10)
    middle = board.new(parent=goal)
    part = board.new(parent=middle, budget_usd=2)
    assert covering(part) == [(part, 2), (goal, 10)]
    for parent in (None, board.new()):
        assert board.refusal("update", by="dev", key=part, parent=parent).reason == "people_only"
    board.set(part, by="dev", parent=goal)
    board.set(part, parent=None)
    assert covering(part) == [(part, 2)]
