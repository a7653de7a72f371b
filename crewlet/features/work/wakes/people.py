"""Notifies people of changes in the tracker or the pages that address their human seats.

A human seat has no inbox and runs no turns. The person is told by the ways that the company file
sets up, such as a chat or a URL.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

import msgspec
import structlog

from actors.fleet.lease import SeatLease
from actors.tasks import Tasks, cancel_and_wait
from crewlet.broker.coordination.store import FIRES, Store
from crewlet.broker.coordination.table import StoreTable, json_of
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import derived_id
from crewlet.features.approvals.notify import Notifier
from crewlet.sources.native import FOLLOWED, UNBLOCKED, Change, Delivery

MAX_WAITING: Final = 1000

RESEND_S: Final = 60.0
MAX_RESENDS: Final = 600
"""How often a notice that has reached no person is tried again: for ten hours, one night."""

NOTICES: Final = StoreTable[tuple[Delivery, Change, str] | None](
    FIRES,
    "notice.{id}",
    json_of(tuple[Delivery, Change, str] | None),
    erasure="published",
    backup="first",
)
"""The stored notices: each has its delivery, its change, and the handle of the person to tell.

None replaces a notice that was sent, so that a repeated wake tells no person twice.
"""


log = structlog.get_logger(__name__)


class PeopleNotices:
    """Sends the notices, one at a time.

    It runs apart from the feed of wakes, so that a slow way of notifying delays no agent.
    """

    def __init__(
        self, company: Callable[[], Company], notifier: Notifier, store: Store | None = None
    ) -> None:
        self._store = store
        self._unsent: set[str] = set()
        self._company = company
        self._notifier = notifier
        self._waiting: deque[tuple[Delivery, Change, str]] = deque()
        self._task: asyncio.Task[None] | None = None
        self._resending = Tasks()

    async def keep(self, delivery: Delivery) -> None:
        """Store the delivery's notices, so that they outlast this node, and queue them.

        Raises StoreUnavailable.
        """
        assert self._store is not None
        for change, handle in self._addressed(delivery):
            key = _key(delivery, change, handle)
            row = (msgspec.structs.replace(delivery, changes=()), change, handle)
            await NOTICES.try_write(self._store, key, row)
        self.add(delivery)

    async def run(self, lease: SeatLease) -> None:
        """Queue the stored notices that are not sent yet, and run until cancelled.

        What is unsent then stays stored for the next node that runs the singleton.
        """
        assert self._store is not None
        try:
            for row in await _retried(partial(NOTICES.readable, self._store)):
                if row.value is not None:
                    self._queue(*row.value)
            await asyncio.Event().wait()
        finally:
            await self.stop()

    def add(self, delivery: Delivery) -> None:
        """Queue the delivery's notices, without storing them."""
        for change, handle in self._addressed(delivery):
            self._queue(delivery, change, handle)

    def _addressed(self, delivery: Delivery) -> Iterator[tuple[Change, str]]:
        """Yield each change with each human seat that it addresses, except followers."""
        for change in delivery.changes:
            for handle, reason in change.to.items():
                seat = self._company().seat(handle)
                # A person hears of their own change only if it has unblocked an item of theirs.
                is_own = handle == delivery.sender and reason != UNBLOCKED
                if not (seat is None or seat.is_agent or is_own or reason == FOLLOWED):
                    yield change, handle

    def _queue(self, delivery: Delivery, change: Change, handle: str) -> None:
        if len(self._unsent) >= MAX_WAITING:
            _warn(handle, change, f"{MAX_WAITING} notices are waiting")
        elif (key := _key(delivery, change, handle)) not in self._unsent:
            self._unsent.add(key)
            self._waiting.append((delivery, change, handle))
        if self._waiting and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._send_all(), name="notices")

    async def stop(self) -> None:
        await cancel_and_wait(self._task, *self._resending)
        self._unsent.clear()
        while self._waiting:
            _, change, handle = self._waiting.popleft()
            _warn(handle, change, "the node stopped")

    async def _send_all(self) -> None:
        while self._waiting:
            delivery, change, handle = self._waiting[0]
            errors = await self._send(delivery, change, handle)
            self._waiting.popleft()
            if any(errors):
                _warn(handle, change, "; ".join(filter(None, errors)))
            if errors and all(errors):  # every way has failed
                self._resending.start(self._resend(delivery, change, handle), name="notice")

    async def _resend(self, delivery: Delivery, change: Change, handle: str) -> None:
        for _ in range(MAX_RESENDS):
            await asyncio.sleep(RESEND_S)
            errors = await self._send(delivery, change, handle)
            if not (errors and all(errors)):
                return
        self._unsent.discard(_key(delivery, change, handle))

    async def _send(self, delivery: Delivery, change: Change, handle: str) -> list[str]:
        """Send one notice, unless it is recorded as sent. Return an error or '' for each way.

        If any way has worked, the notice is then recorded as sent. After a crash between the two
        steps, the person is told twice.
        """
        key = _key(delivery, change, handle)
        try:
            row = None if self._store is None else await NOTICES.read(self._store, key)
            is_sent = row is not None and row.value is None
            errors = [] if is_sent else await self._notifier.tell(handle, change, delivery)
        except Exception as error:
            return [repr(error)]
        if not errors or not all(errors):
            if self._store is not None:
                await _retried(partial(NOTICES.put, self._store, key, None, check=False))
            self._unsent.discard(key)
        return errors


def _key(delivery: Delivery, change: Change, handle: str) -> str:
    return derived_id(delivery.position, change.conversation, handle)


async def _retried[T](call: Callable[[], Awaitable[T]]) -> T:
    while True:
        with suppress(StoreUnavailable):
            return await call()
        await asyncio.sleep(1)


def _warn(handle: str, change: Change, error: str) -> None:
    log.warning("person_not_notified", seat=handle, conversation=change.conversation, error=error)
