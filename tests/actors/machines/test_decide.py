"""`decide` enforces the placement rules on a custom strategy."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings

from actors.machines.placement import (
    Board,
    Demand,
    GiveUp,
    Member,
    Moves,
    Place,
    decide,
    fair_shares,
    may_work,
)
from crewlet.testing.strategies import boards

BOARD = Board(
    "a",
    (Member("a"), Member("b")),
    (
        Place("mine", holder="a"),
        Place("theirs", holder="b"),
        Place("free"),
        Place("pinned", Demand("b")),
        Place("held", Demand("b"), holder="a"),
    ),
    gone=("left",),
)


def always(moves: Any) -> Callable[[Board], Any]:
    return lambda board: moves


@pytest.mark.slow
@pytest.mark.certifies(282)
@settings(derandomize=True, max_examples=200, deadline=None, database=None)
@given(boards())
def test_decide_leaves_the_default_strategys_moves_unchanged(board: Board) -> None:
    assert decide(fair_shares, board) == fair_shares(board)


@pytest.mark.certifies(282)
def test_held_and_ineligible_seats_are_not_acquired() -> None:
    greedy = Moves(take=("mine", "theirs", "free", "pinned", "unknown"), unplaceable=("pinned",))
    assert decide(always(greedy), BOARD) == Moves(take=("free",), unplaceable=("pinned",))


@pytest.mark.slow
@pytest.mark.certifies(282)
@settings(derandomize=True, max_examples=200, deadline=None, database=None)
@given(boards())
def test_a_greedy_strategy_gets_the_free_eligible_seats(board: Board) -> None:
    all_of_them = Moves(take=tuple(place.handle for place in board.places))
    me = next(member for member in board.members if member.id == board.me)
    free = [place for place in board.places if not place.holder and may_work(me, place.demand)]
    assert decide(always(all_of_them), board).take == tuple(place.handle for place in free)


def test_exactly_the_optional_releases_get_the_reason_balance() -> None:
    """The strategy's own reason is overridden, so a required release is never rate-limited."""
    proposed = (
        GiveUp("mine", "placement", "b"),
        GiveUp("held", "balance", "b"),
        GiveUp("left", "gone"),
        GiveUp("mine", "balance", "a"),
    )
    kept = (GiveUp("mine", "balance", "b"), GiveUp("held", "placement", "b"), proposed[2])
    assert decide(always(Moves(give_up=proposed)), BOARD).give_up == kept


def test_an_unknown_target_node_is_cleared() -> None:
    """No node could read a row whose target is not a node id."""
    proposed: tuple[Any, ...] = (GiveUp("mine", "balance", "gone"), GiveUp("held", "placement", 7))  # type: ignore[arg-type]
    kept = (GiveUp("mine", "balance"), GiveUp("held", "placement"))
    assert decide(always(Moves(give_up=proposed)), BOARD).give_up == kept


@pytest.mark.parametrize(
    "moves",
    [
        Moves(take=None),  # type: ignore[arg-type]
        Moves(give_up=None),  # type: ignore[arg-type]
        Moves(unplaceable=None),  # type: ignore[arg-type]
        Moves(take=([],)),  # type: ignore[arg-type]
        Moves(give_up=("mine",)),  # type: ignore[arg-type]
    ],
)
def test_malformed_moves_are_refused(moves: Moves) -> None:
    with pytest.raises((TypeError, AttributeError)):
        decide(always(moves), BOARD)


@pytest.mark.parametrize("answer", [None, [], ("free",)])
def test_a_result_of_another_type_is_refused_with_its_type_name(answer: object) -> None:
    with pytest.raises(TypeError, match=f"not {type(answer).__name__}"):
        decide(always(answer), BOARD)


def test_an_async_strategy_is_refused() -> None:
    async def strategy(board: Board) -> Moves:
        return Moves()

    answer = strategy(BOARD)
    with pytest.raises(TypeError, match="not coroutine"):
        decide(always(answer), BOARD)
    asyncio.run(answer)
