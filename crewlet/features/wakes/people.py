"""Tells people of the changes that address their human seats, which run no turns."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final

import structlog

from actors.tasks import Tasks, cancel_and_wait
from crewlet.company import Company
from crewlet.features.approvals.notify import Notifier
from crewlet.sources.native import FOLLOWED, UNBLOCKED, Change, Delivery

MAX_WAITING: Final = 1000

RESEND_S: Final = 60.0
RESENDS: Final = 600
"""A notice that no way has taken is tried for a night."""

log = structlog.get_logger(__name__)


class PeopleNotices:
    """Sends one notice at a time, apart from the feed, so that a slow command delays no wake."""

    def __init__(self, company: Callable[[], Company], notifier: Notifier) -> None:
        self._company = company
        self._notifier = notifier
        self._waiting: deque[tuple[Delivery, Change, str]] = deque()
        self._task: asyncio.Task[None] | None = None
        self._resending = Tasks()

    def add(self, delivery: Delivery) -> None:
        for change in delivery.changes:
            for handle, reason in change.to.items():
                seat = self._company().seat(handle)
                is_own = handle == delivery.sender and reason != UNBLOCKED
                if seat is None or seat.is_agent or is_own or reason == FOLLOWED:
                    continue
                if len(self._waiting) < MAX_WAITING:
                    self._waiting.append((delivery, change, handle))
                else:
                    _warn(handle, change, f"{MAX_WAITING} notices are waiting")
        if self._waiting and (self._task is None or self._task.done()):
            self._task = asyncio.create_task(self._send_all(), name="notices")

    async def stop(self) -> None:
        await cancel_and_wait(self._task, *self._resending)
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
            if errors and all(errors) and len(self._resending) < MAX_WAITING:
                self._resending.start(self._resend(delivery, change, handle), name="notice")

    async def _resend(self, delivery: Delivery, change: Change, handle: str) -> None:
        for _ in range(RESENDS):
            await asyncio.sleep(RESEND_S)
            if not all(await self._send(delivery, change, handle) or [""]):
                return

    async def _send(self, delivery: Delivery, change: Change, handle: str) -> list[str]:
        try:
            return await self._notifier.tell(handle, change, delivery)
        except Exception as error:
            return [repr(error)]


def _warn(handle: str, change: Change, error: str) -> None:
    log.warning("person_not_notified", seat=handle, conversation=change.conversation, error=error)
