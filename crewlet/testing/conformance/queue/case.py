"""A case of the queue suite, and the table that collects the cases of a file."""

from collections.abc import Awaitable, Callable, Iterator
from typing import Literal

from msgspec import Struct

from crewlet.testing.conformance.queue.bench import Bench
from crewlet.testing.conformance.queue.harness import QueueHarness

type Run = Callable[[Bench], Awaitable[None]]
type Need = Literal["outage", "virtual_time"]
"""What a case needs of its harness: an outage of the broker, or virtual time."""


class QueueCase(Struct, frozen=True):
    """`lines` are the lines of tests/contract.md that the case checks."""

    name: str
    lines: tuple[int, ...]
    play: Run
    needs: Need | None = None

    async def run(self, harness: QueueHarness) -> None:
        """Run the case, which passes if this returns. Stops every queue that the case opened."""
        bench = Bench(harness)
        try:
            await self.play(bench)
        finally:
            await bench.close()


class Table:
    """The cases of one file, in source order."""

    def __init__(self) -> None:
        self._cases: list[QueueCase] = []

    def __iter__(self) -> Iterator[QueueCase]:
        return iter(self._cases)

    def case(self, *lines: int, needs: Need | None = None) -> Callable[[Run], Run]:
        """Register a coroutine function as a case under its own name."""

        def collect(play: Run) -> Run:
            self._cases.append(QueueCase(play.__name__, lines, play, needs))
            return play

        return collect
