"""Replaces a copy that cannot follow its log by the snapshot of another node.

That is needed if the log has already lost the records that the copy would have to apply next.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import structlog

from actors.ports import BrokerError, Clock
from crewlet.broker.port import CompanyBroker
from crewlet.errors import CrewletError
from crewlet.storage.statelog import trim
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.copy.transaction import FAULTS
from crewlet.storage.statelog.retention.files import SnapshotFolder
from crewlet.storage.statelog.retention.inspection import inspect_log
from crewlet.storage.statelog.retention.rows import Hold, RetentionRows, now_us
from crewlet.storage.statelog.retention.transfer import Offer, SnapshotClient, TransferFailed
from crewlet.storage.statelog.sqlite import store

HOLD_US: Final = 600 * 10**6
"""How long a hold keeps the log from being trimmed, unless it is renewed."""

FAILURES: Final = (CrewletError, BrokerError, *FAULTS)

log = structlog.get_logger(__name__)


class Adoption:
    """Fetches another node's snapshot, checks it, and hands it to `swap`, which installs it.

    `state` says what the current attempt is doing, or why the last one failed.
    """

    def __init__(
        self,
        replica: Replica,
        broker: CompanyBroker,
        scratch: SnapshotFolder,
        clock: Clock,
        swap: Callable[[Path], Awaitable[None]],
    ) -> None:
        self.state = ""
        self._replica = replica
        self._broker = broker
        self._scratch = scratch
        self._clock = clock
        self._swap = swap
        self._rows = RetentionRows(broker.store)
        self._domain = replica.domain.name
        self._node = replica.node_id
        self._held_until = 0

    async def attempt(self) -> bool:
        """Try the other nodes' copies, the most advanced first. Return whether one was adopted."""
        before = self.state
        try:
            if await self._attempt():
                self.state = ""
                return True
        # Catch every error, because the copy stays unusable unless further attempts follow.
        except Exception as error:
            self.state = f"the adoption failed: {error}"
            if self.state != before and not isinstance(error, FAILURES):
                log.exception("state_log_adoption_failed", domain=self._domain, problem=self.state)
                return False
        if self.state != before:
            log.warning("state_log_adoption_failed", domain=self._domain, problem=self.state)
        return False

    async def offers(self) -> list[Offer]:
        """The sound copies of the other nodes, the furthest first."""
        peers = [row.node for row in await self._rows.positions(self._domain)]
        asked = (self._client(peer).offer() for peer in peers if peer != self._node)
        offers = filter(None, await asyncio.gather(*asked))
        return sorted(offers, key=lambda offer: (offer.generation, offer.seq), reverse=True)

    async def _attempt(self) -> bool:
        offers = await self.offers()
        readable = [offer for offer in offers if offer.version <= self._replica.domain.version]
        if not offers:
            self.state = (
                "no other node offers a copy; start a node that has one, bring back a backup with "
                f"`crewlet restore`, or run `crewlet retention re-anchor {self._domain}`"
            )
        elif not readable:
            self.state = "only nodes of a newer version offer a copy; upgrade this node"
        try:
            for offer in readable:
                try:
                    await self._take(offer)
                    return True
                except FAILURES as error:
                    self.state = f"the copy of {offer.node} could not be adopted: {error}"
            return False
        finally:
            await self._release()

    async def _take(self, offer: Offer) -> None:
        """Download one node's snapshot, check that it can follow the log, and install it."""

        async def progress(done: int, size: int) -> None:
            self.state = f"adopting the copy of {offer.node}: {done:,} of {size:,} bytes"
            await self._hold()

        await progress(0, 0)
        path = self._scratch.path("adopted")
        transfer = str(now_us(self._clock))
        try:
            await self._client(offer.node).fetch(transfer, path, progress)
            checkpoint = await self._scratch.run(store.inspect, path, self._replica.domain)
            found = await inspect_log(self._replica.logs, self._rows, self._domain, checkpoint)
            if found.verdict.action != "follow":
                raise TransferFailed(found.verdict.detail)
            await self._swap(path)
        finally:
            path.unlink(missing_ok=True)
        position = str(checkpoint.position)
        log.info("state_log_adopted", domain=self._domain, source=offer.node, position=position)

    async def _hold(self) -> None:
        """Keep the log from being trimmed during the transfer, by storing or renewing a hold.

        This node's position is not enough for that, because the trim ignores it if the node was
        evicted.
        """
        now = now_us(self._clock)
        if self._held_until - now < HOLD_US - trim.TRIM_S * 10**6:
            await self._rows.hold(self._domain, Hold(node=self._node, until_us=now + HOLD_US))
            self._held_until = now + HOLD_US

    async def _release(self) -> None:
        if self._held_until:
            self._held_until = 0
            with contextlib.suppress(*FAILURES):  # the hold lapses by itself
                await self._rows.release(self._domain, self._node)

    def _client(self, peer: str) -> SnapshotClient:
        return SnapshotClient(self._broker, self._domain, own=self._node, peer=peer)
