"""A seat whose set-up is wrong, or whose provider is down, spends no attempts of its messages."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

import pytest

from actors.system import LoopClock, run_virtual
from crewlet import Misconfigured, Node, Turn, Unavailable
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.turns.contract.outcomes import written
from tests.node.operated import Operated

COMPANY = "name: Acme\nroles: [{name: Dev, handle: dev}]\n"
WRONG = Misconfigured("the key has expired", "set a new key")
HOUR = 3600.0


class Seat:
    """A handler that returns `failure` while there is one. Its probe always reports success."""

    def __init__(self, failure) -> None:
        self.failure = failure
        self.tried: list[float] = []
        self.worked: list[tuple[str, int]] = []

    async def __call__(self, turn: Turn):
        self.tried.append(asyncio.get_running_loop().time())
        if self.failure is None:
            self.worked.append((turn.text, turn.attempt))
        return self.failure

    async def available(self) -> None:
        return None


def on_a_node(handler, test: Callable[[Node], Awaitable[None]], company: str = COMPANY) -> None:
    async def main() -> None:
        clock, client = LoopClock(asyncio.get_running_loop()), MemoryBroker().client("n1")
        async with Node(
            parse_company(company), turn=handler, broker=client, clock=clock, web=False, admin=False
        ) as node:
            await test(node)

    run_virtual(main)


@pytest.mark.field("A1", "R05")
def test_a_wrong_setup_holds_the_seat_and_keeps_order_and_count() -> None:
    seat = Seat(WRONG)

    async def test(node: Node) -> None:
        for n in range(30):
            await node.send("dev", f"task {n}")
        await asyncio.sleep(0.6 * HOUR)
        assert len(seat.tried) > 30, "more tries than a message has attempts"
        why = (await Operated(node).ask("why", handle="dev"))[0]
        assert why["code"] == "setup"
        (row,) = await Operated(node).ask("seats")
        assert (row["waiting"], row["in_flight"]) == (30, 0)
        for text in (why["text"], row["state"]):
            assert "the key has expired" in text and "set a new key" in text
        seat.failure = None
        await asyncio.sleep(70)
        assert seat.worked == [(f"task {n}", 1) for n in range(30)]
        assert not await node.broker.dead_letters(10)

    on_a_node(seat, test)


def test_an_outage_can_turn_into_a_wrong_setup_and_an_operator_can_end_it() -> None:
    seat = Seat(Unavailable("HTTP 503"))

    async def test(node: Node) -> None:
        await node.send("dev", "task")
        await asyncio.sleep(1)
        seat.failure = WRONG
        await asyncio.sleep(100)
        codes = [one["code"] for one in await Operated(node).ask("why", handle="dev")]
        assert "setup" in codes and "provider" not in codes
        seat.failure = None
        await Operated(node).ask("seat.release", handle="dev", reason="setup")
        await asyncio.sleep(1)
        assert seat.worked == [("task", 1)]

    on_a_node(seat, test)


@pytest.mark.field("V10")
def test_a_probe_that_misses_the_outage_costs_no_attempt_and_the_pause_is_capped() -> None:
    seat = Seat(Unavailable("HTTP 429"))

    async def test(node: Node) -> None:
        await node.send("dev", "task")
        await asyncio.sleep(1.5 * HOUR)
        seat.failure = None
        await asyncio.sleep(665)
        assert seat.worked == [("task", 1)]
        assert max(b - a for a, b in itertools.pairwise(seat.tried)) <= 665

    on_a_node(seat, test)


def test_a_command_can_state_a_wrong_setup() -> None:
    stated = b'{"type": "misconfigured", "reason": "the key has expired", "fix": "set a new key"}'
    assert written(stated, "") == WRONG
