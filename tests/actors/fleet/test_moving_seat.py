"""A seat that is released for another node is reserved for that node for a while."""

import asyncio
from typing import Any

import pytest

from actors.machines.placement import Board, Moves, fair_shares
from crewlet.testing import run_virtual
from tests.actors.fleet.fleet_bench import TIMING, Fleet


class Looked(Fleet):
    """Records each node's placement passes."""

    def __init__(self, seats: int) -> None:
        super().__init__(seats)
        self.looks: dict[str, list[float]] = {}

    async def join(self, node: str, **given: Any) -> Any:
        looks = self.looks.setdefault(node, [])

        def strategy(board: Board) -> Moves:
            looks.append(asyncio.get_running_loop().time())
            return fair_shares(board)

        return await super().join(node, strategy=strategy, **given)

    async def at_rest(self) -> str:
        """Start three nodes with a seat each, wait until just after a pass, and return a's seat."""
        await self.ready()
        for node in "abc":
            await self.join(node)
        await asyncio.sleep(4 * TIMING.sweep_s + 1.0)
        held = self.held()
        assert [len(seats) for seats in held.values()] == [1, 1, 1]
        return held["a"][0]


@pytest.mark.certifies(272)
def test_a_move_causes_no_placement_pass_on_other_nodes() -> None:
    async def main() -> None:
        fleet = Looked(3)
        seat = await fleet.at_rest()
        before = {node: len(looks) for node, looks in fleet.looks.items()}
        assert (await fleet.runtimes["a"].move(seat, "b")).refused == ""
        await asyncio.sleep(1.0)
        assert seat in fleet.held()["b"]
        assert {node: len(looks) for node, looks in fleet.looks.items()} == before
        await fleet.stop()

    run_virtual(main, seed=1)


@pytest.mark.certifies(272)
def test_another_node_acquires_a_seat_if_the_named_node_does_not() -> None:
    async def main() -> None:
        fleet = Looked(3)
        seat = await fleet.at_rest()
        fleet.doors["b"].shut = True
        moved = asyncio.get_running_loop().time()
        assert (await fleet.runtimes["a"].move(seat, "b")).refused == ""
        await asyncio.sleep(TIMING.stand_back_s + 0.5)
        taken = [at for at, lease in fleet.table.grants if lease.resource == f"seat:{seat}"]
        assert TIMING.stand_back_s <= taken[-1] - moved < TIMING.stand_back_s + 0.2
        assert seat not in fleet.held()["b"]
        await fleet.stop()

    run_virtual(main, seed=1)


def timers_of_gateway(fleet: Fleet, node: str = "a") -> int:
    left = list(fleet.runtimes[node].tree())
    while left:
        one = left.pop()
        if one.kind == "Gateway":
            return one.timers
        left += one.children
    raise AssertionError("no gateway")


def test_the_timers_of_a_mailbox_end_with_its_attachment() -> None:
    """Otherwise a node keeps timers for every seat that it ever had."""

    async def main() -> None:
        fleet = Looked(3)
        seat = await fleet.at_rest()
        before = timers_of_gateway(fleet)
        for _ in range(5):
            assert (await fleet.runtimes["a"].move(seat, "b")).refused == ""
            await asyncio.sleep(0.2)
            assert (await fleet.runtimes["b"].move(seat, "a")).refused == ""
            await asyncio.sleep(0.2)
        assert timers_of_gateway(fleet) <= before
        await fleet.stop()

    run_virtual(main, seed=1)


@pytest.mark.certifies(272)
def test_a_seat_that_has_come_back_is_released_again_when_it_is_removed() -> None:
    async def main() -> None:
        fleet = Looked(3)
        seat = await fleet.at_rest()
        for node, to in ("ab", "ba"):
            assert (await fleet.runtimes[node].move(seat, to)).refused == ""
            await asyncio.sleep(1.0)
        assert fleet.held()["a"] == [seat]
        fleet.openings = [one for one in fleet.openings if one.handle != seat]
        await asyncio.sleep(2 * TIMING.sweep_s)
        assert fleet.table.rows[f"seat:{seat}"].released
        await fleet.stop()

    run_virtual(main, seed=1)
