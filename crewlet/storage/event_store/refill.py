"""Copies the events that the store has missed from the broker, at the start and after trouble."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

import msgspec
import structlog

from actors.machines.retry_policy import Backoff
from actors.ports import BrokerError
from crewlet import topics
from crewlet.broker.retained import RetainsEvents
from crewlet.broker.subjects import matches
from crewlet.errors import CorruptEvent
from crewlet.events import Event
from crewlet.events.envelope import at, read_wire
from crewlet.storage.event_store.rows import NotCommitted, micros, moment
from crewlet.storage.event_store.schema import MINUTE
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.event_store.writer import REFILL_OVERLAP_US, RETRY_S

REFILL_DELAY_S: Final = 2.0
BETWEEN_PAGES_S: Final = 0.02
LONGEST_RETRY_S: Final = 600.0
MAX_BACKDATING: Final = 60 * MINUTE
"""How much older than its publish an event may be and still be refilled."""

SECOND_REFILL_S: Final = 30.0
"""The delay of a second refill after a publish that got no answer.

Such a publish may reach its stream after the first refill, for example when an election ends. The
longest measured election took 12 s.
"""

log = structlog.get_logger(__name__)


class Refill:
    """`run` refills whenever the store asks for it, until it is cancelled."""

    def __init__(self, store: EventStore, broker: RetainsEvents, node_id: str) -> None:
        self._store = store
        self._broker = broker
        self._node_id = node_id
        self._node_id_json = msgspec.json.encode(node_id)

    def look_for(self, topic: str, event: Event) -> None:
        """Ask for a refill after a publish without an answer: only the broker knows its result."""
        if matches(topics.EVENTS, topic):
            since = micros(event.timestamp) - REFILL_OVERLAP_US
            self._store.gaps.refill_from(since)
            asyncio.get_running_loop().call_later(
                SECOND_REFILL_S, self._store.gaps.refill_from, since
            )

    async def run(self) -> None:
        loop = asyncio.get_running_loop()
        due = asyncio.Event()
        backoff = Backoff(RETRY_S, LONGEST_RETRY_S)
        waits = backoff.waits()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # the loop has closed
                loop.call_soon_threadsafe(due.set)

        self._store.gaps.on_refill_due = wake
        while True:
            await self._store.flush()
            if self._store.health().state == "full":
                await asyncio.sleep(RETRY_S)
                continue
            due.clear()
            since = self._store.gaps.begin_refill()
            if since is None:
                await due.wait()
                await asyncio.sleep(REFILL_DELAY_S)
            elif await self._refill(since):
                self._store.gaps.end_refill()
                await self._store.flush()  # saves that no refill is due
                waits = backoff.waits()
                await asyncio.sleep(REFILL_DELAY_S)
            else:
                await asyncio.sleep(next(waits))

    async def _refill(self, since: int) -> bool:
        """Copy this node's events since `since` from the broker. Return whether all were stored.

        A day that cannot be written does not hold up the others.
        """
        added = 0
        failure = ""
        try:
            async for page in self._broker.retained(topics.EVENTS, moment(since)):
                try:
                    if own := self._own_events(page, since - MAX_BACKDATING):
                        added += await self._store.insert(own, durable=False)
                except NotCommitted as error:
                    failure = str(error)
                await asyncio.sleep(BETWEEN_PAGES_S)
        except BrokerError as error:
            failure = str(error)
        if failure:
            log.warning("record_refill_postponed", events=added, error=failure)
        elif added:
            log.info("record_refilled", events=added, since=moment(since).isoformat())
        return not failure

    def _own_events(self, page: Sequence[bytes], floor: int) -> list[bytes]:
        """Return the encoded events of a page that this node published, at `floor` or later."""
        own = []
        for body in page:
            if self._node_id_json in body:  # avoids decoding most events of other nodes
                with contextlib.suppress(CorruptEvent):
                    wire = read_wire(body)
                    if wire.node == self._node_id and micros(at(wire)) >= floor:
                        own.append(body)
        return own
