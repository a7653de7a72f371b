"""The bucket `attempts`: a row and a fence for each seat's mailbox (docs/internals/adr/0036).

The row tells the seat's next owner how often each message was tried (in its body) and which are
settled (in a header). An earlier owner that still runs must not overwrite it. So each owner first
writes a fence with the epoch of its lease, and the server accepts a write of the row only while
that fence is the latest.

Each turn begins with a write. To save writes, turns that begin while one is under way share the
next: it goes to the client's shared row, which has a part for each such mailbox (`shared_rows.py`).
A mailbox's record is therefore in its own row or in a part, and the newer one counts. The server
cannot fence a shared row. So a part counts only while the fence names the client that wrote it, and
a new owner moves the part to the own row before it replaces the fence.
"""

import asyncio
import contextlib
import itertools
import time
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from functools import partial
from typing import Final, Literal, NamedTuple

import msgspec
import structlog
from msgspec import Struct

from actors.delivery import Mailbox
from actors.failpoints import reached
from actors.machines.mailbox_order import Attempts, OwnerRecord
from actors.machines.ranges import Range
from actors.ports import BrokerError
from actors.tasks import Tasks
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import EXPECT, EXPECT_OF
from crewlet.broker.jetstream.seats import shared_rows
from crewlet.broker.jetstream.seats.shared_rows import WRITER, Row, fence_subject, last_on
from crewlet.broker.jetstream.wire.api import (
    CONCURRENT_WRITE,
    WRONG_SEQUENCE,
    Api,
    ApiError,
    StreamMessage,
    as_port_errors,
)
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from crewlet.broker.subjects import mailbox_of
from crewlet.events.ids import new_token

SETTLED: Final = "Crewlet-Settled"
NUMBER: Final = "Crewlet-Number"

SAVE_TIMEOUT_S: Final = 2.0
"""Deadline of a confirmed write of attempts, for which a turn or a hand-off waits."""

RETRY_S: Final = 0.005

SHARE_S: Final = 0.25
"""The longest that a turn waits for the answer to an earlier write, before its own is sent."""

IDLE_RECORDS: Final = 5000
"""A full shared row gives up a part after so many later records of other mailboxes."""

log = structlog.get_logger(__name__)


class SettledRanges(Struct, frozen=True):
    """The ranges of positions that are settled, as of `stored_by` on the stream's own clock.

    They do not cover a message that was stored later. A stream that has lost writes gives their
    positions to new messages.
    """

    ranges: tuple[Range, ...]
    stored_by: datetime


class _Fence(NamedTuple):
    """The owner's lease epoch, and the fence's sequence in the bucket's stream."""

    epoch: int
    sequence: int


_NO_FENCE: Final = _Fence(0, 0)


class AttemptRows:
    """Reads and writes the rows and fences.

    The caller sets `has_lease(mailbox, epoch)`, which says whether the seat's lease has that epoch.
    """

    def __init__(self, api: Api) -> None:
        self.has_lease: Callable[[Mailbox, int], Awaitable[bool]] = _no_lease
        self._api = api
        self._connection = api.connection
        self._fences: dict[Mailbox, _Fence] = {}
        self._unconfirmed: dict[Mailbox, Row] = {}  # only the newest row is ever repeated
        self._repeats = Tasks()
        self._writer = new_token()
        self._numbers = itertools.count(1)
        self._parts: dict[str, Row] = {}  # of this client's shared row, by topic, oldest first
        self._queued: dict[Mailbox, Row] = {}  # the rows for the next write of `share`
        self._waiters: list[asyncio.Future[None]] = []  # the turns that wait for that write
        self._share_timer: asyncio.TimerHandle | None = None
        self._under_way: asyncio.Future[NatsMessage] | None = None  # the reply to the last one

    async def claim(self, mailbox: Mailbox, epoch: int) -> None:
        """Make earlier owners' writes fail from now on, unless a later owner has the fence."""
        await _until_decided(partial(self._write_fence, mailbox, epoch))

    async def load(self, mailbox: Mailbox) -> tuple[Sequence[Attempts], SettledRanges | None]:
        """Return the mailbox's attempts and what is settled. An unreadable row counts as none."""
        with as_port_errors():
            # In this order, because a part leaves its row only after the own row was written.
            fence = await last_on(self._api, fence_subject(mailbox.topic))
            part = await self._part(mailbox, fence)
            own_row = await last_on(self._api, _row_of(mailbox))
        if fence is not None and part is not None and _is_newer(part, fence, own_row):
            return _decoded(mailbox, part.attempts, part.settled)
        return (
            ((), None)
            if own_row is None
            else _decoded(mailbox, own_row.body, own_row.headers.get(SETTLED))
        )

    async def save(self, mailbox: Mailbox, record: OwnerRecord, stored_by: datetime) -> None:
        """Return once the row is stored, or the mailbox is found to have a later owner."""
        self._unconfirmed[mailbox] = self._next_row(mailbox, record, stored_by)
        await _until_decided(partial(self._write, mailbox))

    def send(self, mailbox: Mailbox, record: OwnerRecord, stored_by: datetime) -> None:
        """Write without waiting. A refused write is repeated in the background."""
        self._send(mailbox, self._next_row(mailbox, record, stored_by))
        self._connection.flush()

    async def share(self, mailbox: Mailbox, record: OwnerRecord, stored_by: datetime) -> None:
        """Like `send`, but while an earlier write is under way, wait and join the next one."""
        self._queued[mailbox] = self._next_row(mailbox, record, stored_by)
        if self._under_way is None:
            self._send_queued()
            return
        loop = asyncio.get_running_loop()
        if self._share_timer is None:
            self._share_timer = loop.call_later(SHARE_S, self._send_queued)
        self._waiters.append(waiter := loop.create_future())
        await waiter

    async def delete(self, mailbox: Mailbox) -> None:
        """Delete the mailbox's row. Its fence stays, because the seat keeps its owner."""
        self._queued.pop(mailbox, None)
        self._parts.pop(mailbox.topic, None)
        await self._api.call(f"STREAM.PURGE.{names.ATTEMPTS}", {"filter": _row_of(mailbox)})

    async def delete_unused(self) -> None:
        await shared_rows.delete_unused(self._api)

    def _next_row(self, mailbox: Mailbox, record: OwnerRecord, stored_by: datetime) -> Row:
        """Return the mailbox's newest row, which replaces one that is not sent yet."""
        self._queued.pop(mailbox, None)
        settled = msgspec.json.encode(SettledRanges(record.settled, stored_by)).decode()
        return Row(record.epoch, next(self._numbers), msgspec.json.encode(list(record)), settled)

    # -- fences -------------------------------------------------------------------------

    async def _write_fence(self, mailbox: Mailbox, epoch: int) -> None:
        subject = fence_subject(mailbox.topic)
        stored = await last_on(self._api, subject)
        fence = _NO_FENCE if stored is None else _Fence(_epoch_of(stored), stored.sequence)
        # A higher epoch means a later owner, unless the leases were lost and epochs began anew.
        if fence.epoch > epoch and not await self.has_lease(mailbox, epoch):
            log.warning("attempts_fenced", mailbox=str(mailbox), epoch=epoch, by=fence.epoch)
            if self._fences.get(mailbox, _NO_FENCE).epoch == epoch:
                self._fences[mailbox] = fence
            self._parts.pop(mailbox.topic, None)
            return
        if stored is None or (fence.epoch, stored.headers.get(WRITER)) != (epoch, self._writer):
            if stored is not None:
                await self._move_part(mailbox, stored)
            headers = {EXPECT: str(fence.sequence), WRITER: self._writer}
            answer = await self._api.ask(subject, b"%d" % epoch, headers=headers)
            fence = _Fence(epoch, answer["seq"])
            self._parts.pop(mailbox.topic, None)
        self._fences[mailbox] = fence

    async def _move_part(self, mailbox: Mailbox, fence: StreamMessage) -> None:
        """Copy the part that counts under this fence to the mailbox's own row, if it is newer."""
        if (part := await self._part(mailbox, fence)) is None:
            return
        if _is_newer(part, fence, await last_on(self._api, _row_of(mailbox))):
            headers = _headers(mailbox, part, fence.headers[WRITER], fence.sequence)
            await self._api.ask(_row_of(mailbox), part.attempts, headers=headers)
            reached("after_attempts_moved")

    async def _part(self, mailbox: Mailbox, fence: StreamMessage | None) -> Row | None:
        """Return the mailbox's part that was written under this fence, if there is one."""
        if fence is None or not (writer := fence.headers.get(WRITER)):
            return None
        parts = self._parts
        if writer != self._writer:
            parts = shared_rows.parts_of(await last_on(self._api, shared_rows.subject_of(writer)))
        part = parts.get(mailbox.topic)
        return part if part is not None and part.epoch == _epoch_of(fence) else None

    def _conditional_headers(self, mailbox: Mailbox, row: Row) -> dict[str, str] | None:
        """The row's headers with its condition; None if another owner has the fence."""
        fence = self._fences.get(mailbox, _NO_FENCE)
        if fence.epoch != row.epoch:
            return None
        return _headers(mailbox, row, self._writer, fence.sequence)

    # -- the shared row -----------------------------------------------------------------

    def _send_queued(self) -> None:
        """Send the queued rows, and let their turns begin."""
        queued, self._queued = self._queued, {}
        shared = {
            box: row for box, row in queued.items() if len(queued) > 1 and self._add_part(box, row)
        }
        self._under_way = None
        for mailbox in queued.keys() - shared.keys():
            self._under_way = self._send(mailbox, queued[mailbox])
        if shared:
            self._under_way = self._send_shared(shared)
        if self._under_way is not None:
            self._under_way.add_done_callback(self._on_answered)
        self._connection.flush()  # now, in case a turn that follows crashes the process
        if shared:
            reached("after_attempts_shared")
        if self._share_timer is not None:
            self._share_timer.cancel()
            self._share_timer = None
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            if not waiter.done():
                waiter.set_result(None)

    def _on_answered(self, reply: asyncio.Future[NatsMessage]) -> None:
        if reply is self._under_way:
            self._under_way = None
            if self._waiters:
                self._send_queued()

    def _add_part(self, mailbox: Mailbox, row: Row) -> bool:
        """Make the row a part of the shared one. Return False if it must go to its own."""
        is_ours = self._fences.get(mailbox, _NO_FENCE).epoch == row.epoch
        if not is_ours or row.size > shared_rows.MAX_PART_BYTES:
            return False
        if not self._parts.pop(mailbox.topic, None) and len(self._parts) >= shared_rows.MAX_PARTS:
            topic, oldest = next(iter(self._parts.items()))
            if row.number > oldest.number + IDLE_RECORDS and (idle := mailbox_of(topic)):
                self._send_unless_newer(idle, oldest)  # once stored, it leaves `_parts`
            return False
        self._parts[mailbox.topic] = row
        return True

    def _send_shared(self, rows: dict[Mailbox, Row]) -> asyncio.Future[NatsMessage] | None:
        def on_reply(reply: asyncio.Future[NatsMessage]) -> None:
            if _answer_in(reply) == "refused":
                for mailbox, row in rows.items():
                    self._send_unless_newer(mailbox, row)

        subject = shared_rows.subject_of(self._writer)
        return self._start_write(subject, msgspec.msgpack.encode(self._parts), {}, on_reply)

    def _send_unless_newer(self, mailbox: Mailbox, part: Row) -> None:
        """Send a part to the mailbox's own row, unless a newer row is there or on its way."""
        is_newest = self._unconfirmed.get(mailbox, part).number <= part.number
        if is_newest and self._parts.get(mailbox.topic) is part:
            self._send(mailbox, part)

    # -- a mailbox's own row ------------------------------------------------------------

    def _send(self, mailbox: Mailbox, row: Row) -> asyncio.Future[NatsMessage] | None:
        if (headers := self._conditional_headers(mailbox, row)) is None:
            return None
        on_reply = partial(self._on_reply, mailbox, row)
        if reply := self._start_write(_row_of(mailbox), row.attempts, headers, on_reply):
            self._unconfirmed[mailbox] = row
        return reply

    def _start_write(
        self,
        subject: str,
        body: bytes,
        headers: dict[str, str],
        on_reply: Callable[[asyncio.Future[NatsMessage]], None],
    ) -> asyncio.Future[NatsMessage] | None:
        """Queue a write, and return the future of its reply. None if it cannot be sent now."""
        if self._connection.connected:
            with contextlib.suppress(BrokerError):
                reply = self._connection.start_request(subject, body, SAVE_TIMEOUT_S, headers)
                reply.add_done_callback(on_reply)
                return reply
        return None

    async def _write(self, mailbox: Mailbox) -> None:
        if (row := self._unconfirmed.get(mailbox)) is None:
            return
        try:
            if (headers := self._conditional_headers(mailbox, row)) is not None:
                await self._api.ask(
                    _row_of(mailbox), row.attempts, headers=headers, wait_s=SAVE_TIMEOUT_S
                )
        except ApiError as error:
            if error.code == WRONG_SEQUENCE:  # there is a later owner, or the fence was lost
                await self._write_fence(mailbox, row.epoch)
            raise
        self._confirmed(mailbox, row)

    def _confirmed(self, mailbox: Mailbox, row: Row) -> None:
        if self._unconfirmed.get(mailbox) is row:
            del self._unconfirmed[mailbox]
        if (part := self._parts.get(mailbox.topic)) is not None and part.number <= row.number:
            del self._parts[mailbox.topic]

    def _on_reply(self, mailbox: Mailbox, row: Row, reply: asyncio.Future[NatsMessage]) -> None:
        """Handle the reply to `send`. A refused row is repeated, unless a newer one replaced it."""
        answer = _answer_in(reply)
        if answer == "stored":
            self._confirmed(mailbox, row)
        elif answer == "refused" and self._unconfirmed.get(mailbox) is row:
            self._repeats.start(self._repeat(mailbox))

    async def _repeat(self, mailbox: Mailbox) -> None:
        with contextlib.suppress(BrokerError):
            await _until_decided(partial(self._write, mailbox))


async def _until_decided(write: Callable[[], Awaitable[None]]) -> None:
    """Repeat a conditional write. A cluster refuses one while another is being replicated."""
    deadline = time.monotonic() + SAVE_TIMEOUT_S
    with as_port_errors():
        while True:
            try:
                return await write()
            except ApiError as error:
                if (
                    error.code not in (WRONG_SEQUENCE, CONCURRENT_WRITE)
                    or time.monotonic() > deadline
                ):
                    raise
            await asyncio.sleep(RETRY_S)


async def _no_lease(mailbox: Mailbox, epoch: int) -> bool:
    return False


def _answer_in(reply: asyncio.Future[NatsMessage]) -> Literal["stored", "refused", "none"]:
    if reply.cancelled() or reply.exception() or not reply.result().data:
        return "none"
    return "refused" if b'"error"' in reply.result().data else "stored"


def _is_newer(part: Row, fence: StreamMessage, own_row: StreamMessage | None) -> bool:
    """Whether a part is newer than the own row. Another writer's row is older than the fence."""
    if own_row is None or own_row.headers.get(WRITER) != fence.headers[WRITER]:
        return True
    number = own_row.headers.get(NUMBER, "")
    return not number.isdigit() or part.number > int(number)


def _decoded(
    mailbox: Mailbox, attempts: bytes, settled: str | None
) -> tuple[Sequence[Attempts], SettledRanges | None]:
    try:
        tried = msgspec.json.decode(attempts, type=list[Attempts])
        return tried, msgspec.json.decode(settled, type=SettledRanges) if settled else None
    except msgspec.DecodeError as error:
        log.warning("attempts_unreadable", mailbox=str(mailbox), error=str(error))
        return (), None


def _headers(mailbox: Mailbox, row: Row, writer: str, fence: int) -> dict[str, str]:
    """The headers of an own row, which is stored only while the fence has this sequence."""
    return {
        SETTLED: row.settled,
        WRITER: writer,
        NUMBER: str(row.number),
        EXPECT: str(fence),
        EXPECT_OF: fence_subject(mailbox.topic),
    }


def _epoch_of(fence: StreamMessage) -> int:
    return int(fence.body) if fence.body.isdigit() else 0


def _row_of(mailbox: Mailbox) -> str:
    return names.keys_of(names.ATTEMPTS_BUCKET, mailbox.topic)
