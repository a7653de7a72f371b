"""A run on a fleet fails if a node has found a file of its history damaged."""

import asyncio
from pathlib import Path

import pytest

from tests.chaos.fleet import Fleet
from tests.chaos.processes import until

pytestmark = pytest.mark.real


def test_a_damaged_history_fails_the_run(tmp_path: Path) -> None:
    async def main() -> None:
        async with Fleet(tmp_path, nodes=1, seats=1) as fleet:
            (node,) = fleet.nodes
            await fleet.boot()
            assert await node.stop() == 0
            for day in (node.data / "record").glob("*.db"):
                day.write_bytes(b"x" * day.stat().st_size)
            node.start()
            await until(lambda: node.logged("record_broken"), 60, "the node finds the damage")

    with pytest.raises(AssertionError, match="no fault damages a history"):
        asyncio.run(main())
