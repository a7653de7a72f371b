"""The bucket `attempts`: a row and a claim for each seat's mailbox (docs/internals/adr/0036).

The row tells the seat's next owner how often each message was tried (in its body) and which are
settled (in a header). An earlier owner that still runs must not overwrite it. So each owner first
writes a claim with the epoch of its lease, and the server accepts a write of the row only while
that claim is the latest.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from functools import partial
from typing import Final, NamedTuple

import msgspec
import structlog
from msgspec import Struct

from actors.delivery import Mailbox
from actors.machines.mailbox_order import Attempts, OwnerRecord
from actors.machines.ranges import Range
from actors.ports import BrokerError
from actors.tasks import Tasks
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.batch_write import EXPECT, EXPECT_OF
from crewlet.broker.jetstream.wire.api import (
    MEETS_ANOTHER,
    WRONG_SEQUENCE,
    Api,
    ApiError,
    as_port_errors,
)
from crewlet.broker.jetstream.wire.subscription import NatsMessage

SETTLED: Final = "Crewlet-Settled"

SAVE_S: Final = 2.0
"""Deadline of a confirmed write of attempts, for which a turn or a hand-off waits."""

AGAIN_S: Final = 0.005

log = structlog.get_logger(__name__)


class Settled(Struct, frozen=True):
    """The ranges of positions that are settled, as of `stored_by` on the stream's own clock.

    They do not cover a message that was stored later. A stream that has lost writes gives their
    positions to new messages.
    """

    ranges: tuple[Range, ...]
    stored_by: datetime


class _Row(NamedTuple):
    epoch: int
    body: bytes
    headers: dict[str, str]


class _Claim(NamedTuple):
    """The claiming owner's lease epoch, and the claim's sequence in the bucket's stream."""

    epoch: int
    sequence: int


_UNCLAIMED: Final = _Claim(0, 0)


class AttemptRows:
    """Reads and writes the rows and claims.

    The caller sets `has_lease(mailbox, epoch)`, which says whether the seat's lease has that epoch.
    """

    def __init__(self, api: Api) -> None:
        self.has_lease: Callable[[Mailbox, int], Awaitable[bool]] = _no_lease
        self._api = api
        self._connection = api.connection
        self._claims: dict[Mailbox, _Claim] = {}
        self._unconfirmed: dict[Mailbox, _Row] = {}  # only the newest row is ever repeated
        self._repeats = Tasks()

    async def claim(self, mailbox: Mailbox, epoch: int) -> None:
        """Make earlier owners' writes fail from now on, unless a later owner has the claim."""
        await _until_decided(partial(self._claim, mailbox, epoch))

    async def load(self, mailbox: Mailbox) -> tuple[Sequence[Attempts], Settled | None]:
        """Return the mailbox's attempts and what is settled. An unreadable row counts as none."""
        with as_port_errors():
            row = await self._api.message(names.ATTEMPTS, {"last_by_subj": _row_of(mailbox)})
        if row is None:
            return (), None
        try:
            attempts = msgspec.json.decode(row.body, type=list[Attempts])
            header = row.headers.get(SETTLED)
            return attempts, msgspec.json.decode(header, type=Settled) if header else None
        except msgspec.DecodeError as error:
            log.warning("attempts_unreadable", mailbox=str(mailbox), error=str(error))
            return (), None

    async def save(self, mailbox: Mailbox, record: OwnerRecord, stored_by: datetime) -> None:
        """Return once the row is stored, or the mailbox is found to have a later owner."""
        self._unconfirmed[mailbox] = _encoded(record, stored_by)
        await _until_decided(partial(self._write, mailbox))

    def send(self, mailbox: Mailbox, record: OwnerRecord, stored_by: datetime) -> None:
        """Write without waiting. A refused write is repeated in the background."""
        row = _encoded(record, stored_by)
        if not self._connection.connected or (headers := self._fenced(mailbox, row)) is None:
            return
        with contextlib.suppress(BrokerError):
            reply = self._connection.start_request(_row_of(mailbox), row.body, SAVE_S, headers)
            reply.add_done_callback(partial(self._on_reply, mailbox, row))
            self._unconfirmed[mailbox] = row
            self._connection.flush()  # now, in case the turn that follows crashes the process

    async def delete(self, mailbox: Mailbox) -> None:
        """Delete the mailbox's row. Its claim stays, because the seat keeps its owner."""
        await self._api.call(f"STREAM.PURGE.{names.ATTEMPTS}", {"filter": _row_of(mailbox)})

    async def _claim(self, mailbox: Mailbox, epoch: int) -> None:
        subject = _claim_of(mailbox)
        stored = await self._api.message(names.ATTEMPTS, {"last_by_subj": subject})
        claim = _UNCLAIMED
        if stored is not None:
            claim = _Claim(int(stored.body) if stored.body.isdigit() else 0, stored.sequence)
        # A higher epoch means a later owner, unless the leases were lost and epochs began anew.
        if claim.epoch > epoch and not await self.has_lease(mailbox, epoch):
            log.warning("attempts_fenced", mailbox=str(mailbox), epoch=epoch, by=claim.epoch)
            if self._claims.get(mailbox, _UNCLAIMED).epoch == epoch:
                self._claims[mailbox] = claim
            return
        if claim.epoch != epoch:
            expected = {EXPECT: str(claim.sequence)}
            answer = await self._api.ask(subject, b"%d" % epoch, headers=expected)
            claim = _Claim(epoch, answer["seq"])
        self._claims[mailbox] = claim

    def _fenced(self, mailbox: Mailbox, row: _Row) -> dict[str, str] | None:
        """The row's headers with its condition; None if another owner has the claim."""
        claim = self._claims.get(mailbox, _UNCLAIMED)
        if claim.epoch != row.epoch:
            return None
        return row.headers | {EXPECT: str(claim.sequence), EXPECT_OF: _claim_of(mailbox)}

    async def _write(self, mailbox: Mailbox) -> None:
        if (row := self._unconfirmed.get(mailbox)) is None:
            return
        try:
            if (headers := self._fenced(mailbox, row)) is not None:
                await self._api.ask(_row_of(mailbox), row.body, headers=headers, wait_s=SAVE_S)
        except ApiError as error:
            if error.code == WRONG_SEQUENCE:  # there is a later owner, or the claim was lost
                await self._claim(mailbox, row.epoch)
            raise
        self._confirmed(mailbox, row)

    def _confirmed(self, mailbox: Mailbox, row: _Row) -> None:
        if self._unconfirmed.get(mailbox) is row:
            del self._unconfirmed[mailbox]

    def _on_reply(self, mailbox: Mailbox, row: _Row, reply: asyncio.Future[NatsMessage]) -> None:
        """Handle the reply to `send`. A refused row is repeated, unless a newer one replaced it."""
        if reply.cancelled() or reply.exception() or not reply.result().data:
            return
        if b'"error"' not in reply.result().data:
            self._confirmed(mailbox, row)
        elif self._unconfirmed.get(mailbox) is row:
            self._repeats.start(self._repeat(mailbox))

    async def _repeat(self, mailbox: Mailbox) -> None:
        with contextlib.suppress(BrokerError):
            await _until_decided(partial(self._write, mailbox))


async def _until_decided(write: Callable[[], Awaitable[None]]) -> None:
    """Repeat a conditional write. A cluster refuses one while another is being replicated."""
    deadline = time.monotonic() + SAVE_S
    with as_port_errors():
        while True:
            try:
                return await write()
            except ApiError as error:
                if error.code not in (WRONG_SEQUENCE, MEETS_ANOTHER) or time.monotonic() > deadline:
                    raise
            await asyncio.sleep(AGAIN_S)


async def _no_lease(mailbox: Mailbox, epoch: int) -> bool:
    return False


def _encoded(record: OwnerRecord, stored_by: datetime) -> _Row:
    settled = msgspec.json.encode(Settled(record.settled, stored_by)).decode()
    return _Row(record.epoch, msgspec.json.encode(list(record)), {SETTLED: settled})


def _row_of(mailbox: Mailbox) -> str:
    return names.keys_of(names.ATTEMPTS_BUCKET, mailbox.topic)


def _claim_of(mailbox: Mailbox) -> str:
    return names.keys_of(names.ATTEMPTS_BUCKET, f"claim.{mailbox.topic}")
