"""One step of the migration of a company's stored data to a new release, and what it may use."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from actors.ports import Clock
from crewlet.broker.port import CompanyBroker
from crewlet.broker.settings import StreamSettings


class Upgrade:
    """What a step may use. No node serves meanwhile, and no state log or revision is open.

    `check_lock` raises unless this node is still the one that migrates."""

    def __init__(
        self,
        broker: CompanyBroker,
        clock: Clock,
        settings: StreamSettings,
        check_lock: Callable[[], None] = lambda: None,
    ) -> None:
        self.broker = broker
        self.store = broker.store
        self.clock = clock
        self.settings = settings
        self._check_lock = check_lock
        self.done = 0
        self.total = 0

    async def each[T](
        self, items: Sequence[T], work: Callable[[T], Awaitable[object]], *, at_once: int = 1
    ) -> None:
        """Await `work` for each item, `at_once` at a time. The first error ends all of it.

        `done` and `total` count the items, for the log of the migration's progress.
        """
        self.total += len(items)
        left = iter(items)

        async def take() -> None:
            for item in left:
                self._check_lock()
                await work(item)
                self.done += 1

        workers = [asyncio.create_task(take()) for _ in range(at_once)]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)


@dataclass(frozen=True)
class Step:
    """One change of stored data. Its `name` is stored when `run` has returned, so never change it.

    After a kill or an outage, `run` begins again. So it must accept data that it has changed in
    part or in whole, and write the new form before it removes the old one."""

    name: str
    run: Callable[[Upgrade], Awaitable[None]]
