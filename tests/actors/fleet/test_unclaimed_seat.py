"""A dead node's seats that the first attempt has left without an owner."""

import asyncio

import pytest

from actors.fleet.lease import Lease
from actors.fleet.placement_view import RECHECK_S
from actors.machines.placement import Board, Moves, fair_shares
from actors.ports import Unavailable
from crewlet.testing import run_virtual
from tests.actors.fleet.fleet_bench import TIMING, Fleet


@pytest.mark.certifies(272)
def test_a_seat_left_to_another_node_is_checked_again_before_its_reservation_ends() -> None:
    """Shares change while nodes acquire seats, so a seat may be left over. In this test, no node
    acquires anything in its first pass."""

    async def main() -> None:
        fleet, looked = Fleet(6), dict[str, list[float]]()

        def hesitant(board: Board) -> Moves:
            moves = fair_shares(board)
            if len(fleet.runtimes) < 3 and any(not place.holder for place in board.places):
                times = looked.setdefault(board.me, [])
                times.append(asyncio.get_running_loop().time())
                return moves if len(times) > 1 else Moves((), (), ())
            return moves

        await fleet.ready()
        for node in "abc":
            await fleet.join(node, strategy=hesitant)
        await asyncio.sleep(6 * TIMING.sweep_s)
        assert [len(seats) for seats in fleet.held().values()] == [2, 2, 2]
        looked.clear()
        granted = len(fleet.table.grants)
        await fleet.crash("a")
        await asyncio.sleep(TIMING.ttl_s + TIMING.stand_back_s + 1.0)
        first = min(times[0] for times in looked.values())
        assert [at - first < RECHECK_S + 0.1 for at, _ in fleet.table.grants[granted:]] == [
            True
        ] * 2
        await fleet.stop()

    run_virtual(main, seed=1)


@pytest.mark.certifies(272)
def test_a_failed_write_to_end_a_dead_nodes_session_is_repeated() -> None:
    async def main() -> None:
        fleet = Fleet(2)
        await fleet.ready()
        for node in "ab":
            await fleet.join(node)
        await asyncio.sleep(4 * TIMING.sweep_s)
        write = fleet.table.write
        failures = [Unavailable("no answer came")]

        def fail_once(lease: Lease) -> Lease:
            if lease.resource == "node:b" and failures:
                raise failures.pop()
            return write(lease)

        await fleet.crash("b")
        fleet.table.write = fail_once
        await asyncio.sleep(TIMING.ttl_s + 3 * TIMING.sweep_s)
        assert not failures
        assert fleet.table.rows["node:b"].released
        assert fleet.held() == {"a": ["s0", "s1"]}
        await fleet.stop()

    run_virtual(main, seed=1)
