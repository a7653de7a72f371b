"""A joining node waits before it acquires free seats, except those released for it."""

import asyncio

import pytest

from actors.fleet.lease import SEAT
from actors.system import run_virtual
from tests.actors.fleet.fleet_bench import TIMING, Fleet


@pytest.mark.field("C34")
def test_a_joining_node_acquires_a_seat_that_was_released_for_it_at_once() -> None:
    async def main() -> None:
        fleet = Fleet(10)
        await fleet.ready()
        await fleet.join("a")
        joining = asyncio.ensure_future(fleet.join("b", settle_s=10.0))
        released: dict[str, float] = {}
        gaps: list[float] = []

        def heard(lease: object) -> None:
            now, name = asyncio.get_running_loop().time(), lease.resource  # type: ignore[attr-defined]
            if not name.startswith(SEAT):
                return
            if lease.released:  # type: ignore[attr-defined]
                released[name] = now
            elif name in released:
                gaps.append(now - released.pop(name))

        fleet.table.listen(heard)
        await joining
        await asyncio.sleep(TIMING.sweep_s * 4)
        assert [len(seats) for seats in fleet.held().values()] == [5, 5]
        assert len(gaps) == 5 and max(gaps) < 0.1, gaps
        await fleet.stop()

    run_virtual(main, seed=1)


def test_rows_that_arrive_while_a_node_joins_do_not_delay_its_first_pass() -> None:
    async def main() -> None:
        fleet = Fleet(4)
        await fleet.ready()
        began = asyncio.get_running_loop().time()
        joining = asyncio.ensure_future(fleet.join("b", settle_s=1.0))
        await asyncio.sleep(0.3)
        await fleet.join("a", settle_s=1.0)  # its own session row arrives meanwhile
        await joining
        taken = [at - began for at, lease in fleet.table.grants if lease.resource != "node:a"][1:]
        assert taken and min(taken) < 1.1, taken
        await fleet.stop()

    run_virtual(main, seed=1)
