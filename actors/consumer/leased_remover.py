"""Deletes the settled messages of a leased mailbox from the broker's log, in the background.

The mailbox's owner also stores a record of its delivery attempts and settled positions. If the
broker undoes a deletion, that record keeps the restored message from being delivered again.
"""

import asyncio
import zlib
from collections.abc import Callable
from typing import Final, Protocol

import structlog

from actors.consumer.leased_reader import BACKOFF_S
from actors.consumer.seat import INBOX
from actors.delivery import (
    Mailbox,
)
from actors.machines.mailbox_order import MailboxOrder
from actors.machines.retry_policy import Backoff, backoff_s
from actors.ports import (
    BrokerError,
    MailboxLog,
    Unavailable,
)
from actors.retry import is_brief
from actors.tasks import Tasks

REMOVE_AFTER_S: Final = 0.002
"""Settlements within this time are deleted by one purge."""

REMOVE_EVERY_S: Final = 1.0
"""A busy inbox is purged this often, because a purge costs the broker several synced writes.
After a crash, the completion ledger skips the settled messages that were still stored."""

PURGES_A_ROUND: Final = 10

MOST_PURGE_ROUNDS: Final = 5
"""A client purges about PURGES_A_ROUND busy inboxes in REMOVE_EVERY_S, but each one at least in
every so many of those rounds. Other nodes count its settled messages as waiting until then."""

FLUSH_TIMEOUT_S: Final = 3.0
"""Longest wait of a release for the removal of settled messages, which goes on afterwards."""

log = structlog.get_logger(__name__)


def _next_purge(mailbox: Mailbox, now: float, every_s: float) -> float:
    """Return the time of the mailbox's next purge, at most about `every_s` from now.

    Each mailbox has its own offset in the interval. Otherwise seats that became busy together would
    always purge together, and a publish would wait for all of those purges.
    """
    offset_s = every_s * zlib.crc32(mailbox.topic.encode()) / 2**32
    since_s = (now - offset_s) % every_s
    is_early = every_s - since_s < REMOVE_AFTER_S  # a timer may fire just before its time
    return now + every_s - (0.0 if is_early else since_s)


class Owner(Protocol):
    """What a remover needs of its `LeasedMailbox`."""

    mailbox: Mailbox
    order: MailboxOrder

    @property
    def is_attached(self) -> bool: ...

    def send_attempts(self) -> None:
        """Write the record, without waiting for the broker."""

    async def save_attempts(self) -> None:
        """Write the record, and wait until it is stored."""


class Remover:
    """Purges one mailbox, in a task that runs while settled messages are left.

    `removers` has those tasks for all of the client's mailboxes. `on_end` is called when this
    mailbox's task has finished.
    """

    def __init__(
        self, broker: MailboxLog, owner: Owner, removers: Tasks, on_end: Callable[[], None]
    ) -> None:
        self.record_first = False  # the next removal waits for a write of the record
        self._broker = broker
        self._owner = owner
        self._removers = removers
        self._on_end = on_end
        self._task: asyncio.Task[None] | None = None
        self._every_s = REMOVE_EVERY_S if owner.mailbox.topic.endswith(f".{INBOX}") else 0.0
        self._remove_at = 0.0  # the earliest time of the next purge
        self._skips_interval = False  # until all that is settled has been deleted
        self._removal_due: asyncio.Future[None] | None = None

    def cancel(self) -> None:
        self.record_first = False
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def flush(self) -> None:
        """Wait until the settled messages are deleted, but no longer than `FLUSH_TIMEOUT_S`."""
        if self._task is not None and self._broker.connected:
            self.hurry()
            await asyncio.wait({self._task}, timeout=FLUSH_TIMEOUT_S)

    def start(self) -> None:
        if self._task is None and self._owner.order.settled:
            self._task = self._removers.start(self._remove_settled())

    def hurry(self) -> None:
        """Purge now, without waiting for the next interval."""
        self._remove_at = 0.0
        self._skips_interval = True
        if self._removal_due is not None and not self._removal_due.done():
            self._removal_due.set_result(None)

    async def _wait_for_removal(self) -> None:
        loop = asyncio.get_running_loop()
        if (left_s := self._remove_at - loop.time()) > REMOVE_AFTER_S:
            self._removal_due = loop.create_future()
            await asyncio.wait({self._removal_due}, timeout=left_s)
        else:
            await asyncio.sleep(REMOVE_AFTER_S)
        if self._every_s and not self._skips_interval:
            rounds = min(1 + len(self._removers) // PURGES_A_ROUND, MOST_PURGE_ROUNDS)
            self._remove_at = _next_purge(self._owner.mailbox, loop.time(), rounds * self._every_s)

    async def _remove_settled(self) -> None:
        """The task that deletes settled messages from the log. It retries during an outage."""
        failures = 0
        has_warned = False
        await self._wait_for_removal()
        while (removal := self._owner.order.removal()) is not None:
            record_first, self.record_first = self.record_first, False
            try:
                if record_first:
                    await self._owner.save_attempts()
                await self._broker.remove(self._owner.mailbox, removal)
            except Unavailable as error:
                self.record_first |= record_first
                if not has_warned and not is_brief(error):
                    has_warned = True
                    log.warning(
                        "removal_retried", mailbox=str(self._owner.mailbox), error=str(error)
                    )
                failures += 1
                await asyncio.sleep(backoff_s(failures, Backoff(*BACKOFF_S)))
                continue
            except BrokerError:  # the client has stopped
                break
            self._owner.order.removed(removal)
            failures, has_warned = 0, False
            # Other nodes learn only from the record that these single messages are gone.
            if removal.single and self._owner.is_attached and not record_first:
                self._owner.send_attempts()
            if self._every_s and self._owner.order.settled:
                await self._wait_for_removal()
        self._task = None
        self._skips_interval = False
        self._on_end()
