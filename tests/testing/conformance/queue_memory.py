"""Runs the queue suite on the in-memory broker."""

from typing import Any
from unittest import mock

from actors import runtime
from actors.system import AsyncioSystemBase
from crewlet.broker.memory import MemoryBroker
from crewlet.testing import MemoryHarness, run_virtual
from crewlet.testing.conformance.queue import QueueCase


class TwinQueues(MemoryHarness):
    """A `QueueHarness` that simulates an outage with the in-memory broker's `down` switch."""

    async def down(self) -> None:
        self.broker.down = True

    async def up(self) -> None:
        self.broker.down = False


def run(case: QueueCase, *, seed: int = 0, broker: MemoryBroker | None = None) -> None:
    """Run the case in virtual time and raise if it fails.

    Equal seeds give equal runs. Each seed other than 0 shuffles the order of the ready actors.
    """

    async def main() -> None:
        harness = TwinQueues(broker)
        try:
            await case.run(harness)
        finally:
            await harness.up()
            await harness.close()

    with mock.patch.object(runtime, "AsyncioSystemBase", _shuffled if seed else AsyncioSystemBase):
        run_virtual(main, seed=seed)


def _shuffled(**given: Any) -> AsyncioSystemBase:
    return AsyncioSystemBase(**{**given, "seed": None, "shuffle": True})
