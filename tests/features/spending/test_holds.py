"""What a budget does to a seat, its turn and its messages."""

import asyncio
from datetime import datetime, timedelta
from unittest.mock import AsyncMock

import pytest

from crewlet import Turn
from crewlet.errors import StoreUnavailable
from crewlet.features.spending.budgets.store import AccountStore
from crewlet.turns.context import node_context
from tests.node.operated import Operated, on_nodes


def company(limit: str = "250 tokens") -> str:
    return f"""
name: Acme
scheduling: {{timezone: Asia/Kolkata}}
budget: {{day: {limit}}}
retry: {{attempts: 1}}
roles: [{{name: Dev}}, {{name: Ops}}]
"""


class Spender:
    """A handler whose rounds reserve `most` tokens, take `call_s` and cost `cost`."""

    def __init__(self, *, most=100, cost=100, rounds=1, call_s=0.0) -> None:
        self.most, self.cost, self.rounds, self.call_s = most, cost, rounds, call_s
        self.turns = self.calls = 0
        self.worked: list[tuple[str, int]] = []

    async def __call__(self, turn: Turn) -> None:
        self.turns += 1
        budgets = node_context(turn).agents.budgets
        for _ in range(self.rounds):
            made = await budgets.reserve(turn, tokens=self.most, usd=None, model="tiny")
            self.calls += 1
            await asyncio.sleep(self.call_s)
            await budgets.settle(made, tokens=self.cost, usd=None)
        self.worked.append((turn.text, turn.attempt))


@pytest.mark.field("G6")
@pytest.mark.certifies(171, 355)
def test_a_full_window_holds_the_seat_until_it_turns_over(monkeypatch) -> None:
    seat = Spender()

    async def test(n1: Operated) -> None:
        for n in range(4):
            await n1.node.send("dev", f"task {n}")
        await asyncio.sleep(200)
        assert (seat.calls, seat.turns) == (2, 3)
        why, row = (await n1.ask("why", handle="dev"))[0], (await n1.ask("seats"))[0]
        assert (why["code"], row["waiting"]) == ("budget", 2)
        for text in (why["text"], row["state"]):
            assert "day budget of company" in text and "00:00 Asia/Kolkata" in text
        listed = await n1.one("budget.ls")
        assert (listed["spent"], listed["reserved"], listed["left"]) == (200, 0, 50)
        (event,) = await n1.recorded("budget_exhausted")
        assert (event.value("spend", float, 0), event.value("ceiling", float, 0)) == (200, 250)
        assert event.value("window", str, "") == listed["window"]
        clock = n1.node.clock
        now, ahead = type(clock).now, datetime.fromisoformat(listed["resets_at"]) - clock.now()
        monkeypatch.setattr(type(clock), "now", lambda self: now(self) + ahead)
        await asyncio.sleep(61)
        assert seat.worked == [(f"task {n}", 1) for n in range(4)]

    on_nodes(test, turn=seat, company=company())


def test_a_running_turn_ends_at_its_next_round_and_a_higher_limit_ends_the_hold() -> None:
    seat = Spender(rounds=3)

    async def test(n1: Operated) -> None:
        await n1.node.send("dev", "task")
        await asyncio.sleep(5)
        assert (seat.calls, seat.worked) == (2, [])
        await n1.ask("apply", text=company("500 tokens"))
        await asyncio.sleep(5)
        assert seat.worked == [("task", 1)]

    on_nodes(test, turn=seat, company=company())


@pytest.mark.certifies(355)
def test_a_hold_ends_with_its_window_although_a_look_at_the_budget_has_failed(monkeypatch) -> None:
    seat = Spender()

    async def test(n1: Operated) -> None:
        for n in range(2):
            await n1.node.send("dev", f"task {n}")
        await asyncio.sleep(5)
        with monkeypatch.context() as patch:
            patch.setattr(AccountStore, "read", AsyncMock(side_effect=StoreUnavailable("down")))
            await asyncio.sleep(60)
        assert len(seat.worked) == 1
        clock = type(n1.node.clock)
        now = clock.now
        monkeypatch.setattr(clock, "now", lambda self: now(self) + timedelta(days=1))
        await asyncio.sleep(60)
        assert len(seat.worked) == 2

    on_nodes(test, turn=seat, company=company("150 tokens"))


@pytest.mark.parametrize(("call_s", "turns"), [(5, 2), (120, 3)])
@pytest.mark.certifies(355)
def test_a_budget_that_is_only_reserved_is_waited_for(call_s, turns) -> None:
    seat = Spender(most=200, cost=10, call_s=call_s)

    async def test(n1: Operated, n2: Operated) -> None:
        for handle in ("dev", "ops"):
            await n1.node.send(handle, "task")
        await asyncio.sleep(2 * call_s + 10)
        assert (seat.worked, seat.turns) == ([("task", 1)] * 2, turns)
        assert not await n1.recorded("budget_exhausted")

    on_nodes(test, "n1", "n2", turn=seat, company=company())


@pytest.mark.parametrize(
    ("limit", "said"), [("99 tokens", "raise the budget"), ("5 USD", "price of the model tiny")]
)
def test_a_call_that_can_never_be_admitted_is_a_setup_error(limit, said) -> None:
    seat = Spender()

    async def test(n1: Operated) -> None:
        await n1.node.send("dev", "task")
        await asyncio.sleep(3)
        why = (await n1.ask("why", handle="dev"))[0]
        assert why["code"] == "setup" and said in why["text"] and seat.calls == 0
        await n1.ask("apply", text=company())
        await asyncio.sleep(10)
        assert seat.worked == [("task", 1)]

    on_nodes(test, turn=seat, company=company(limit))


def test_a_handler_that_only_reports_its_spending_is_held_before_its_next_turn() -> None:
    worked = []

    async def handler(turn: Turn) -> None:
        worked.append(turn.text)
        async with turn.phase("execute") as phase:
            phase.add_round(model="tiny", input_tokens=150, cost_usd=0.0)

    async def test(n1: Operated) -> None:
        for n in range(3):
            await n1.node.send("dev", f"task {n}")
        await asyncio.sleep(5)
        assert worked == ["task 0", "task 1"]
        assert (await n1.ask("why", handle="dev"))[0]["code"] == "budget"

    on_nodes(test, turn=handler, company=company())
