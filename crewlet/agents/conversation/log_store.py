"""Encodes the rows of a conversation's log, and stores values of any size for it (ADR 22).

The store refuses each write if this node has lost the seat meanwhile.
"""

import hashlib
import json
import re
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import datetime
from typing import Final, Protocol

import msgspec
import structlog
from msgspec import Struct

from actors.fleet.lease import Fence
from actors.retry import retry_until_answered
from crewlet.agents.conversation.rows import Row
from crewlet.broker.coordination.store import Bucket, Conflict, NewRows, Store
from crewlet.broker.coordination.unreadable import DECODE_ERRORS, report
from crewlet.errors import StoreUnavailable

PART_BYTES: Final = 256 * 1024
"""A larger value is split, so that lease renewals on the same connection do not wait behind it."""

MAX_WRITE_TRIES: Final = 3
WRITE_RETRY_S: Final = 1.0

LOST: Final = b"null"
"""What `FencedValues.read` returns for a value whose parts have expired."""

log = structlog.get_logger(__name__)


class Parts(Struct, frozen=True, tag_field="row", tag="parts"):
    """Stands for a large value. It is written after its parts."""

    hashes: tuple[str, ...]


class _Started(Struct, frozen=True):
    at: datetime


_START: Final = re.compile(rb'{"row": ?"start"')
PARTS_START: Final = b'{"row":"parts"'
_decoder: Final[msgspec.json.Decoder[Row]] = msgspec.json.Decoder(Row)

type Numbered = list[tuple[int, Row]]


class StoredLog(Protocol):
    """The stored rows of one seat's conversation. `read` sets `log_id` and `last`."""

    @property
    def log_id(self) -> str: ...

    @property
    def last(self) -> int: ...

    async def read(self) -> Numbered:
        """Read the rows from the latest `start`. Raises StoreUnavailable."""

    async def attempts(self, ids: Collection[str]) -> list[Numbered]:
        """Return the rows of the turns that have one of these ids of messages or turns.

        Only the unfinished turns and the latest ones are searched. The oldest is first. Call it
        after `read`. Raises StoreUnavailable.
        """

    async def append(self, *rows: Row) -> None:
        """Write the next rows. Raises Fenced, or StoreUnavailable if they may not be stored."""


class FencedValues:
    """Values of any size in a bucket, created under a fence if there is one."""

    def __init__(self, store: Store, bucket: Bucket, fence: Fence | None = None) -> None:
        self._store = store
        self._bucket = bucket
        self._fence = fence

    async def read[T](self, key: str, decode: Callable[[bytes], T]) -> T | bytes | None:
        """The value, or None if there is none. It is LOST if its parts have expired."""
        if (entry := await self._store.get(self._bucket, key)) is None:
            return None
        try:
            value = await self._whole(key, entry.value)
            return LOST if value == LOST else decode(value)
        except DECODE_ERRORS as error:
            raise report(self._store, self._bucket, entry, error) from None

    async def _whole(self, key: str, value: bytes) -> bytes:
        if not value.startswith(PARTS_START):
            return value
        hashes = msgspec.json.decode(value, type=Parts).hashes
        parts = [await self.read_part(f"{key}-{one}") for one in hashes]
        return LOST if None in parts else b"".join(filter(None, parts))

    async def read_part(self, key: str) -> bytes | None:
        entry = await self._store.get(self._bucket, key)
        return None if entry is None else entry.value

    async def create(self, key: str, value: bytes, *, free: bool = False) -> None:
        """Store a new value, in parts if it is large.

        With `free`, the caller knows that the key was free a moment ago, so the store need not read
        it.
        """
        if len(value) > PART_BYTES:
            parts = parts_of(value)
            for part in parts:
                await self.create(f"{key}-{digest_of(part)}", part)
            value = msgspec.json.encode(Parts(tuple(map(digest_of, parts))))
            free = False
        rows = NewRows({key: value}) if free else {key: value}
        await retry_until_answered(
            lambda: self._try_create(rows),
            StoreUnavailable,
            tries=MAX_WRITE_TRIES,
            pause_s=WRITE_RETRY_S,
        )

    async def update(self, key: str, value: bytes, revision: int) -> None:
        """Replace the value of that revision, without the fence. All its parts are written anew.

        Raises Conflict if another write came first.
        """
        if len(value) > PART_BYTES:
            parts = parts_of(value)
            for part in parts:
                await self._store.put(self._bucket, f"{key}-{digest_of(part)}", part)
            value = msgspec.json.encode(Parts(tuple(map(digest_of, parts))))
        await self._store.update(self._bucket, key, value, revision)

    async def _try_create(self, rows: Mapping[str, bytes]) -> None:
        ((key, value),) = rows.items()
        try:
            if self._fence is None:
                await self._store.create(self._bucket, key, value)
            else:
                await self._store.record(self._bucket, rows, self._fence)
        except Conflict as error:
            if await self.read_part(key) != value:  # else an unanswered try has stored it
                raise StoreUnavailable("an earlier attempt still wrote to the log") from error


def decoded(first: int, values: Iterable[bytes]) -> Numbered:
    """Decode rows. One of a later version, or one whose parts have expired, is skipped."""
    rows: Numbered = []
    for position, value in enumerate(values, first):
        try:
            rows.append((position, _decoder.decode(value)))
        except msgspec.MsgspecError as error:
            log.warning("conversation_row_skipped", position=position, error=str(error))
    return rows


def started_at(value: bytes) -> datetime | None:
    """The time of an encoded `start` row; None for any other row."""
    if not _START.match(value):
        return None
    try:
        return msgspec.json.decode(value, type=_Started).at
    except msgspec.MsgspecError:
        return None


def parts_of(value: bytes) -> list[bytes]:
    return [value[at : at + PART_BYTES] for at in range(0, len(value), PART_BYTES)]


def encoded(value: Struct) -> bytes:
    """Encode as JSON. Lone surrogates, which UTF-8 cannot hold, become question marks."""
    try:
        return msgspec.json.encode(value)
    except UnicodeEncodeError:
        return json.dumps(msgspec.to_builtins(value), ensure_ascii=False).encode(errors="replace")


def digest_of(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]
