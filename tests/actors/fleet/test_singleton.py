"""A singleton runs on one node at a time, and moves when that node dies."""

import asyncio
from typing import Any

from actors.fleet.lease import SeatLease
from actors.fleet.singleton import SingletonSpec
from actors.fleet.spec import Placeable
from actors.machines.placement import WORKERS, Demand
from actors.system import run_virtual
from tests.actors.fleet.fleet_bench import TIMING, Fleet

SWEEP = "worker:sweep"


class Duties(Fleet):
    """One singleton that records its node once a second."""

    def __init__(self) -> None:
        super().__init__(0)
        self.openings = [Placeable(SWEEP, Demand(role=WORKERS))]
        self.done: list[tuple[float, str]] = []

    def _seat(self, node: str, handle: str) -> Any:
        async def run(lease: SeatLease) -> None:
            loop = asyncio.get_running_loop()
            while True:
                if lease.may_start(loop.time()):
                    self.done.append((loop.time(), node))
                if len(self.done) == 3:
                    raise RuntimeError("a singleton that fails is restarted")
                await asyncio.sleep(1)

        return SingletonSpec(handle, run)


def test_a_singleton_runs_on_one_node_and_moves_when_that_node_dies() -> None:
    async def main() -> None:
        fleet = Duties()
        await fleet.ready()
        await fleet.join("a", roles=("workers",))
        await fleet.join("b", roles=("seats",))
        await fleet.join("c")
        await asyncio.sleep(10)
        assert {node for _, node in fleet.done} == {"a"}
        assert len(fleet.done) >= 5  # it raised once and restarted after five seconds
        await fleet.crash("a")
        before = len(fleet.done)
        await asyncio.sleep(TIMING.ttl_s + 2)
        after = fleet.done[before:]
        assert {node for _, node in after} == {"c"}  # b has no such role
        drained = await fleet.runtimes["c"].drain(5)
        assert drained.stuck == ()
        assert fleet.table.rows[SWEEP].released
        count = len(fleet.done)
        await asyncio.sleep(5)
        assert len(fleet.done) == count
        await fleet.stop()

    run_virtual(main, seed=1)


def test_a_cut_off_node_stops_its_singleton_before_another_starts_it() -> None:
    async def main() -> None:
        fleet = Duties()
        await fleet.ready()
        await fleet.join("a")
        await fleet.join("b")
        await asyncio.sleep(10)
        fleet.doors["a"].shut = True
        await asyncio.sleep(TIMING.ttl_s + 5)
        by_a = [at for at, node in fleet.done if node == "a"]
        by_b = [at for at, node in fleet.done if node == "b"]
        assert by_a and by_b and max(by_a) < min(by_b)
        await fleet.stop()

    run_virtual(main, seed=1)
