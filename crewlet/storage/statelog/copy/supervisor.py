"""Keeps one domain's replica running. Its failures never reach the node or another domain.

A domain is one kind of data on a state log, such as the tracker. Each data node applies the log's
records to its own SQLite copy.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack, suppress
from typing import TYPE_CHECKING, Final, Protocol

import structlog

from actors.system import Actor, Address, EffectEnded, Supervision, handles
from crewlet.errors import CrewletError
from crewlet.storage.statelog.domain import Domain

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica

RESTARTS: Final = Supervision(most=1000, within_s=300.0, backoff_s=0.25, backoff_cap_s=15.0)
"""How a failed replica is restarted.

At this backoff the limit `most` is never reached, so that only `ManagedReplica` decides to halt.
"""

MAX_BUGS: Final = 5
"""Failures in a row that neither broker nor disk explains, after which the domain halts."""

STEADY_S: Final = 60.0
"""A replica that has run this long starts a new count of failures."""

log = structlog.get_logger(__name__)


class Companion(Protocol):
    """A part that runs while a replica does, such as its heartbeat."""

    async def start(self) -> None: ...

    async def stop(self) -> None: ...


type CompanionFactory = Callable[[Replica], Companion | None]


class ManagedReplica:
    """Holds a domain's running replica across restarts. Without one, `error` may say why."""

    def __init__(
        self,
        domain: Domain,
        make: Callable[[Domain], Replica],
        companions: Sequence[CompanionFactory],
    ) -> None:
        self.domain = domain
        self.replica: Replica | None = None
        self.error: Exception | None = None
        self.halted = False
        self._make = make
        self._companions = companions
        self._bugs = 0
        self._tried = asyncio.Event()

    @property
    def reason(self) -> str:
        """Why there is no replica."""
        if self.error is None:
            return "the copy is starting"
        then = "halted until the node restarts" if self.halted else "restarting"
        return f"the copy is {then} after {type(self.error).__name__}: {self.error}"

    async def first_attempt(self, within_s: float) -> None:
        """Wait until the replica has started or failed once, or the time is up."""
        if not self._tried.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(within_s):
                    await self._tried.wait()

    async def run(self) -> None:
        """Run a replica and its companions until one fails. Cancelling this stops them."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        try:
            async with AsyncExitStack() as closers:
                replica = await self._start(closers)
                closers.callback(self._serve, None)
                self._serve(replica)
                await loop.create_future()
        except Exception as error:
            explained = isinstance(error, CrewletError | OSError)
            earlier = self._bugs if loop.time() - began < STEADY_S else 0
            self._bugs = 0 if explained else earlier + 1
            self.error = error
            self.halted = self._bugs >= MAX_BUGS
            self._tried.set()
            log.error("replica_failed", domain=self.domain.name, reason=self.reason)
            raise

    async def _start(self, closers: AsyncExitStack) -> Replica:
        replica = self._make(self.domain)
        companions = [factory(replica) for factory in self._companions]
        closers.push_async_callback(replica.stop)
        await replica.start()
        for companion in filter(None, companions):
            closers.push_async_callback(companion.stop)
            await companion.start()
        return replica

    def _serve(self, replica: Replica | None) -> None:
        self.replica = replica
        self.error = None
        self._tried.set()


class ReplicaSupervisor(Actor):
    """Runs a replica. Spawn it with RESTARTS, which restarts it with backoff after a failure."""

    def __init__(self, managed: ManagedReplica) -> None:
        self._managed = managed

    def pre_start(self) -> None:
        self.effect(self._managed.run(), "replica")

    @handles(EffectEnded)
    def _ended(self, message: EffectEnded, sender: Address) -> None:
        if self._managed.halted:
            self.stop()
        else:
            raise RuntimeError(self._managed.reason)
