"""Reads the next messages of a leased mailbox from the broker's log, whose replicas may be stale.

The broker announces the position of a mailbox's newest message, so an idle owner need not poll.

The reader scans the log from the cursor of its `MailboxOrder`, which decides what is handed out.
Before that, it loads the previous owner's record of settled messages and attempts.

A consumer that has enough messages of one conversation has the reader skip it. The skipped messages
form that conversation's backlog, and are read again when the consumer wants them.
"""

import asyncio
from collections.abc import Callable, Sequence, Set
from typing import Final

import structlog

from actors.delivery import (
    Delivery,
    Mailbox,
)
from actors.machines.mailbox_order import Labelled, MailboxOrder, OwnerRecord
from actors.machines.retry_policy import Backoff, backoff_s
from actors.ports import (
    FencedAttempts,
    MailboxLog,
    NoMailbox,
    ReadMessage,
    StoredMessage,
    Unavailable,
)
from actors.retry import is_brief

MAX_FETCH_BYTES: Final = 64 * 1024 * 1024
"""A fetch reads no further once it holds this much: 100 of the largest messages are 800 MiB."""

SKIP_PAGE: Final = 100
"""Messages that one read asks for while conversations are skipped, because it may keep none."""

READ_TIMEOUTS_S: Final = (2.0, 30.0)
"""Deadline of a read: the first, and the longest after doubling with each failure. A request lost
with a leader is repeated soon, and a slow link still gets the time for 8 MiB."""

BACKOFF_S: Final = (0.05, 1.0)
"""First and longest pause after a read or a removal that failed."""

RECHECK_S: Final = (0.1, 2.0, 15.0)
"""Pauses before an announced message that no read found is looked for again. A previous owner
may have settled it, or a deposed leader may have answered. The last pause is repeated until a
count shows that the mailbox is empty."""

log = structlog.get_logger(__name__)


class LeasedReader:
    """Notes in `order` what it reads. `on_read` is called when that may have settled a message."""

    def __init__(
        self, broker: MailboxLog, mailbox: Mailbox, epoch: int, on_read: Callable[[], None]
    ) -> None:
        self.mailbox = mailbox
        self.epoch = epoch
        self.maybe_deleted = False
        self._doubts = 0  # the number of calls of `doubt`
        self._broker = broker
        self._on_read = on_read
        self._decode: ReadMessage | None = None

    def restart(self, order: MailboxOrder) -> None:
        """Forget all positions. Call it also before the first read."""
        self.order = order
        self.opened = False
        # A message that this client has published itself, and so need not read back.
        self.offered: StoredMessage | None = None
        self._knows_record = False  # the previous owner's record is loaded
        # Messages up to here may be deleted already, so only the leader is trusted with them. At
        # first these are the ones that were stored before the first read; see also `_scan_again`.
        self._inherited = 0
        self._opened_at = 0  # the end of the log at the first read, announced or not
        self._checked = 0  # no read finds an unread message up to here
        self._recheck_at: float | None = None
        self._rechecks = 0
        self._failures = 0
        self._has_warned = False

    def is_inherited(self, position: int) -> bool:
        """Whether the message is old enough for a previous owner to have had it."""
        return position <= max(self._inherited, self._opened_at)

    def doubt(self) -> None:
        """Ask the broker before the next read whether the mailbox still exists."""
        self.maybe_deleted = True
        self._doubts += 1

    def skip(self, conversations: Set[str], decode: ReadMessage) -> None:
        """Make the next fetches leave out these conversations, and no others."""
        self.order.backlogs.skipped = conversations
        self._decode = decode

    def take_offered(self) -> list[StoredMessage]:
        """The offered message, if a read would now return it and no other."""
        message = self.offered
        self.offered = None
        if message is None or self.maybe_deleted or not self._knows_record:
            return []
        if message.position <= self.order.cursor or self.is_inherited(message.position):
            return []
        if self.order.ready or self.order.backlogs or self.order.next_retry is not None:
            return []  # others may come first
        if self._broker.announced(self.mailbox) > message.position:  # later ones may join its turn
            return []
        self.order.scanned(self.order.cursor, [message.position])
        return [message]

    def next_read(self, now: float) -> float:
        """Return the time of the next read, or infinity if only an announcement can cause one."""
        if self._recheck_at is not None and self._recheck_at <= now:
            self._recheck_at = None
            self._checked = 0
        if self.maybe_deleted or self.order.ready or self._has_unread():
            return now
        if self.order.backlogs.wanted_after is not None:
            return now
        times = (self.order.next_retry, self._recheck_at)
        return min((time for time in times if time is not None), default=float("inf"))

    def _has_unread(self) -> bool:
        known = max(self._broker.announced(self.mailbox), self._inherited)
        return known > max(self.order.cursor, self._checked)

    def failed(self, error: Unavailable) -> float:
        """Count a failed read; returns the pause before the next one."""
        if not self._has_warned and not is_brief(error):
            self._has_warned = True
            log.warning("mailbox_read_failed", mailbox=str(self.mailbox), error=str(error))
        # The error and its reading task refer to each other through these frames. They would keep
        # the messages of the whole fetch alive until the next garbage collection.
        error.__traceback__ = None
        self._failures += 1
        return backoff_s(self._failures, Backoff(*BACKOFF_S))

    def succeeded(self) -> None:
        self._failures = 0
        self._has_warned = False

    def withholds(self, message: StoredMessage) -> bool:
        return bool(self.order.backlogs.skipped) and self.order.withholds(*self._labelled(message))

    def _labelled(self, message: StoredMessage) -> Labelled:
        assert self._decode is not None
        delivery = Delivery(self.mailbox, message.body, None, message.position, "", message.id)
        try:
            return message.position, self._decode(delivery).conversation
        except Exception:  # it is handed out, and the consumer then deals with the error
            return message.position, None

    async def read(self, most: int) -> list[StoredMessage]:
        """Read the messages that are next in order. Safe to cancel: it hands out nothing."""
        while self.maybe_deleted:
            doubts = self._doubts
            if not await self._broker.exists(self.mailbox):
                raise NoMailbox(f"the mailbox {self.mailbox} was deleted")
            self.maybe_deleted = self._doubts != doubts  # a deletion may overtake the answer
            self._knows_record = False
        if not self.opened:
            await self._open()
        if not self._knows_record and (self._has_unread() or self.order.cursor):
            await self._take_record()
        found = await self._find(most)
        messages: list[StoredMessage] = []
        size = 0
        for position in self.order.next(most, asyncio.get_running_loop().time()):
            if size >= MAX_FETCH_BYTES:
                break
            if located := found.get(position) or await self._locate(position):
                messages.append(located)
                size += len(located.body)
        return messages

    async def _find(self, most: int) -> dict[int, StoredMessage]:
        """Read on until `most` messages are ready. Returns by position those that it has read.

        Backlogs go first, because they are older. They leave one slot to a new conversation.
        """
        found: dict[int, StoredMessage] = {}
        size = 0
        while self.order.ready < most and size < MAX_FETCH_BYTES:
            has_unread = self._has_unread()
            from_backlogs = max(1, most - has_unread)  # the bool counts as 0 or 1
            after = self.order.backlogs.wanted_after
            if after is not None and self.order.ready < from_backlogs:
                page = await self._reread(after, from_backlogs)
            elif has_unread:
                page = await self._scan(most)
            else:
                break
            for message in page:
                if self.order.is_waiting(message.position):
                    found[message.position] = message
                    size += len(message.body)
        return found

    async def _open(self) -> None:
        """Take over what a previous owner left. An empty mailbox costs one request."""
        state = await self._broker.state(self.mailbox)
        if state.messages:
            await self._take_record()
        if self.opened:  # by the fetch of another attachment
            return
        self.opened = True
        self._opened_at = state.last_position
        if state.messages:
            self._inherited = self._broker.announced(self.mailbox)
        else:
            self._checked = state.last_position

    async def _take_record(self) -> None:
        """Stop earlier owners from writing the record, and then read what they have recorded."""
        if isinstance(self._broker, FencedAttempts):
            await self._broker.claim(self.mailbox, self.epoch)
        record = OwnerRecord.of(await self._broker.load_attempts(self.mailbox))
        self.order.inherit_settled(record.settled)
        self.order.inherit(record, asyncio.get_running_loop().time())
        self._knows_record = True
        self._on_read()

    async def _scan(self, most: int) -> Sequence[StoredMessage]:
        """Read the next unread messages, until `most` are ready. Returns those that are
        surely not deleted."""
        after = self.order.cursor
        known = max(self._broker.announced(self.mailbox), self._inherited)
        page, current = await self._next_page(after, most)
        if page:
            if self.order.backlogs:
                self.order.sifted(after, map(self._labelled, page), most)
            else:
                self.order.scanned(after, [message.position for message in page])
            self._on_read()  # the page may have settled messages that are stored again
            self._rechecks = 0
        else:
            await self._plan_recheck(known)
            self._checked = known
        return current

    async def _reread(self, after: int, most: int) -> Sequence[StoredMessage]:
        """Like `_scan`, for the backlogs that are not skipped."""
        page, current = await self._next_page(after, most)
        if page:
            self.order.reread(after, map(self._labelled, page), most)
            self._on_read()
        else:
            self._scan_again()
            self.order.backlog_not_found(after)
        return current

    async def _next_page(
        self, after: int, most: int
    ) -> tuple[Sequence[StoredMessage], Sequence[StoredMessage]]:
        """Return the next messages above `after`, and those of them that are surely not deleted.

        Any replica of the broker may answer for new messages. The leader is asked for older ones,
        which a previous owner may have deleted, and to confirm that an announced message is
        missing. A cluster's leader gives one message for each request, which is too slow to get
        past a backlog. So a replica answers there, and `_locate` confirms what is handed out.
        """
        inherited = max(self._inherited, self._opened_at)
        from_leader = after < inherited
        size = most - self.order.ready
        if self.order.backlogs:
            from_leader = from_leader and self.order.has_missing
            size = SKIP_PAGE
        page = await self._page(after, size, leader=from_leader)
        if not page and not from_leader:
            from_leader = True
            page = await self._page(after, size, leader=True)
        if from_leader or after >= inherited:
            return page, page
        return page, [message for message in page if message.position > inherited]

    def _scan_again(self) -> None:
        """Prepare for the cursor going back, because a server that may be stale found nothing."""
        self._inherited = max(self._inherited, self.order.cursor)
        self._checked = 0

    async def _plan_recheck(self, known: int) -> None:
        """Plan another search for an announced message that was not found; see RECHECK_S."""
        if self._rechecks >= len(RECHECK_S):
            state = await self._broker.state(self.mailbox)
            if not state.messages and state.last_position >= known:
                self._rechecks = 0
                return
        pause_s = RECHECK_S[min(self._rechecks, len(RECHECK_S) - 1)]
        self._recheck_at = asyncio.get_running_loop().time() + pause_s
        self._rechecks += 1

    async def _locate(self, position: int) -> StoredMessage | None:
        """Read a waiting message again: bodies are not kept, so that memory stays flat."""
        if not self.order.is_waiting(position):
            return None
        page = await self._page(position - 1, 1, leader=True)
        if not page:  # a stale server, or a deleted message: only a later scan can tell
            self._scan_again()
            self.order.not_found(position)
        elif page[0].position == position:
            return page[0]
        else:  # the leader has a later message and not this one
            self.order.deleted(position, page[0].position)
        return None

    async def _page(self, after: int, most: int, *, leader: bool) -> Sequence[StoredMessage]:
        wait_s = backoff_s(self._failures + 1, Backoff(*READ_TIMEOUTS_S))
        return await self._broker.read(self.mailbox, after, most, leader=leader, wait_s=wait_s)
