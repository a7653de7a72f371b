"""Runs a case on a new in-memory broker in virtual time."""

from crewlet.broker.memory import MemoryBroker
from crewlet.testing import run_virtual
from crewlet.testing.conformance import Case
from crewlet.testing.memory_harness import MemoryHarness


def run(case: Case, *, seed: int = 0, broker: MemoryBroker | None = None) -> None:
    """Run the case in virtual time and raise if it fails. Equal seeds give equal runs."""

    async def main() -> None:
        harness = MemoryHarness(broker)
        try:
            await case.run(harness)
        finally:
            await harness.close()

    run_virtual(main, seed=seed)
