"""Stores the events of nodes that have no disk of their own, in a data node's event store.

They arrive in batches, and the broker may deliver one to several nodes. Each writes it to its
staging area and then claims it in the coordination store, and only the first claimant inserts it.
So a batch is on a disk before it is acknowledged, and in one store only, which keeps counts and
sums exact.
"""

import asyncio
import contextlib
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import msgspec
import structlog

from actors.delivery import Dead, Delivery, Done
from actors.ports import Attachment, BrokerError, Clock
from actors.retry import is_brief
from crewlet import topics
from crewlet.broker.coordination.store import CUSTODY, Store
from crewlet.broker.coordination.table import TEXT, StoreTable
from crewlet.broker.port import CompanyBroker
from crewlet.errors import CrewletError
from crewlet.storage.event_store.custody_handover import Batch
from crewlet.storage.event_store.custody_staging import Staging
from crewlet.storage.event_store.store import EventStore

AT_ONCE: Final = 4
"""The most batches in one fetch."""

FETCH_S: Final = 5.0
RETRY_S: Final = 2.0
STOP_S: Final = 3.0

OVERDUE_S: Final = 30.0
"""A batch that another node has held for this long is requeued. A second delivery does no harm."""

_ID: Final = re.compile(r"[0-9a-f-]{36}")
_FAILURES: Final = (BrokerError, CrewletError, OSError)

OWNERS: Final = StoreTable(CUSTODY, "{batch}", TEXT, erasure="no_text")

log = structlog.get_logger(__name__)


class Custody:
    """The steps for one batch. Each may fail or be interrupted anywhere, and be repeated."""

    def __init__(self, node_id: str, staging: Staging, owners: Store, record: EventStore) -> None:
        self._node = node_id
        self._staging = staging
        self._owners = owners
        self._event_store = record

    async def take(self, batch: Batch, body: bytes) -> None:
        """When this returns, the batch is on its owner's disk and may be acknowledged."""
        await self._staging.put(batch.id, body)
        await self._resolve(batch)

    async def recover(self) -> None:
        """Finish the batches that an earlier process of this node left in the staging area."""
        for id, body in (await self._staging.all()).items():
            if (batch := read_batch(body)) is None:
                log.error("record_batch_unreadable", batch=id)
                await self._staging.remove(id)
            else:
                await self._resolve(batch)

    async def _resolve(self, batch: Batch) -> None:
        """Claim a staged batch, insert it if this node is its owner, and remove it from staging."""
        if (await OWNERS.claim(self._owners, batch.id, self._node)).value == self._node:
            await self._event_store.insert([bytes(event) for event in batch.events])
        await self._staging.remove(batch.id)


class CustodyReader:
    """`run` reads the mailbox of batches, together with the other data nodes."""

    def __init__(self, broker: CompanyBroker, custody: Custody, clock: Clock) -> None:
        self._broker = broker
        self._custody = custody
        self._clock = clock
        self._mailbox = topics.custody()
        self._attachment: Attachment | None = None
        self._in_flight_at_check: frozenset[int] = frozenset()
        self._overdue_checked_at = clock.monotonic()

    async def run(self) -> None:
        """Runs until it is cancelled."""
        await _retry_until_done(self._custody.recover)
        while True:
            await _retry_until_done(self._read)

    async def release(self) -> None:
        """Return a fetch in progress to the mailbox, after `run` has ended."""
        attachment = self._attachment
        self._attachment = None
        if attachment is not None:
            with contextlib.suppress(BrokerError, TimeoutError):
                async with asyncio.timeout(STOP_S):
                    await self._broker.release(attachment)

    async def _read(self) -> None:
        if self._attachment is None:
            await self._broker.ensure(self._mailbox)
            self._attachment = await self._broker.attach(self._mailbox, 0)
        try:
            deliveries = await self._broker.fetch(self._attachment, AT_ONCE, FETCH_S)
        except BrokerError:
            await self.release()  # the mailbox may be gone
            raise
        for delivery in deliveries:
            await self._take(delivery)
        if self._clock.monotonic() - self._overdue_checked_at >= OVERDUE_S:
            await self._requeue_overdue()

    async def _take(self, delivery: Delivery) -> None:
        if (batch := read_batch(delivery.body)) is None:
            await self._broker.settle([(delivery, Dead("not a batch of events"))])
            return
        # Retried here, not by the broker: a full disk would use up the batch's deliveries.
        await _retry_until_done(partial(self._custody.take, batch, delivery.body))
        await self._broker.settle([(delivery, Done())])

    async def _requeue_overdue(self) -> None:
        """Requeue the batches that were already in flight at the previous check.

        Their node may be dead, and the broker would deliver them again only after 30 minutes.
        """
        held = await self._broker.outstanding(self._mailbox)
        overdue = held & self._in_flight_at_check
        self._in_flight_at_check = held
        self._overdue_checked_at = self._clock.monotonic()
        if overdue:
            await self._broker.reclaim(self._mailbox, only=overdue)


def read_batch(body: bytes) -> Batch | None:
    """Decode a batch; None if it is none. Its id is checked because it becomes a file name."""
    try:
        batch = msgspec.json.decode(body, type=Batch)
    except msgspec.MsgspecError, UnicodeDecodeError, RecursionError:
        return None
    return batch if _ID.fullmatch(batch.id) else None


async def _retry_until_done(step: Callable[[], Awaitable[None]]) -> None:
    """Repeat a step until it succeeds. An error is logged only if its type is new."""
    reported = ""
    while True:
        try:
            return await step()
        except _FAILURES as error:
            if type(error).__name__ != reported and not is_brief(error):
                reported = type(error).__name__
                log.warning("record_custody_postponed", error=str(error))
            await asyncio.sleep(RETRY_S)
