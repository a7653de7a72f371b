"""`StoreTable` reads and writes typed rows in the fleet's shared key-value store.

Each kind of row is declared once, with its key, its type, its lifetime, and its part in backups and
erasure. `change` is the compare-and-set loop that callers would otherwise each write.

A row that cannot be read may be damaged, or of a later version. It is reported, and it is neither
replaced nor taken for an absent one: a method that needs its value raises UnreadableRow.
"""

import copy
import re
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property, partial
from typing import Any, Final, Literal

import msgspec
from msgspec import UNSET, Struct, UnsetType, structs

from crewlet.broker.coordination.archive import discard
from crewlet.broker.coordination.store import Bucket, Conflict, Entry, Store
from crewlet.broker.coordination.unreadable import DECODE_ERRORS, UnreadableRow, report
from crewlet.errors import StoreUnavailable

MAX_CHANGE_TRIES: Final = 50
"""The most tries of one `change`, if other writes keep coming first."""

TABLES: Final[list[StoreTable[Any]]] = []
"""All declared tables. A table adds itself when its module is imported."""


class Codec[T](Struct, frozen=True):
    """How values that are not plain JSON are stored. `decode` raises ValueError for bad bytes."""

    encode: Callable[[T], bytes]
    decode: Callable[[bytes], T]


TEXT: Final = Codec[str](str.encode, bytes.decode)
BYTES: Final = Codec[bytes](bytes, bytes)

FLAG: Final = Codec[bool](lambda _: b"{}", lambda _: True)
"""For a row that only has to exist."""


def json_of(shape: Any) -> Codec[Any]:
    return Codec(msgspec.json.encode, partial(msgspec.json.decode, type=shape))


class Row[T](Struct, frozen=True):
    """A value, and the revision for its next conditional write."""

    key: str
    value: T
    revision: int


class ChangeResult[T](Struct, frozen=True):
    """The result of `change` or `claim`: the value `before` the call, and the `value` after it.

    `revision` is 0 if there is still no row.
    """

    before: T
    value: T
    revision: int
    written: bool


class StoreTable[T]:
    """One kind of row. A method raises StoreUnavailable if its result is unknown.

    `layout` is the form of the stored keys. Methods take only its variable parts, joined by dots.
    With the layout `due.{handle}.{event}`, the `key` "dev.42" is stored as "due.dev.42", and the
    `prefix` "dev." selects all rows of dev. Only the last part may contain dots.

    `until` says in words when a row is removed. It is required unless the bucket's rows expire.

    `erasure` says what the erasure of a conversation does to these rows:

    - `no_text`: nothing, because they have no text of a conversation.
    - `published`: nothing, because their text was published.
    - `delete` deletes them, and `redact` removes their text. Both need a
      `crewlet.framework.erasure.Eraser`.

    `backup` says what a backup does with them:

    - `copied`: it copies and restores them.
    - `first`: the same, but it copies them before all else, because they record that work is done.
    - `not_restored`: it copies them, but a restore leaves them out.
    - `never`: it does not copy them.
    """

    def __init__(
        self,
        bucket: Bucket,
        layout: str,
        shape: type[T] | Codec[T],
        *,
        erasure: Literal["no_text", "published", "delete", "redact"],
        until: str = "",
        backup: Literal["copied", "first", "not_restored", "never"] = "copied",
    ) -> None:
        self.name = f"{bucket.name}/{layout}"
        if bucket.age_s is None and not until:
            raise ValueError(f"the rows of {self.name} never expire; say `until` when they last")
        self.bucket = bucket
        self.layout = layout
        self.codec: Codec[T] = shape if isinstance(shape, Codec) else json_of(shape)
        self.erasure = erasure
        self.until = until
        self.backup = backup
        self._fixed = re.split(r"\{\w+\}", layout)  # the texts before, between and after variables
        # True for a layout like `due.{handle}.{event}`: only dots follow its first variable.
        self._has_only_prefix = self._fixed[1:] in ([], [*"." * (len(self._fixed) - 2), ""])
        # The bucket's other tables with more fixed text. A key that fits one of them is theirs.
        self._narrower: list[StoreTable[Any]] = []
        for other in TABLES:
            if other.bucket.name == bucket.name:
                wider, narrower = sorted((self, other), key=_precision)
                wider._narrower.append(narrower)
        TABLES.append(self)

    def aged(self, age_s: float) -> StoreTable[T]:
        """The same rows, for writes and deletions that expire after another time."""
        table = copy.copy(self)
        table.bucket = structs.replace(self.bucket, age_s=age_s)
        return table

    def stored_key(self, key: str = "") -> str:
        """Return the key in the bucket for a method's `key` or `prefix`."""
        if self._has_only_prefix:
            return self._fixed[0] + key
        tokens = key.split(".", len(self._fixed) - 2)
        parts = [fixed + token for fixed, token in zip(self._fixed, tokens, strict=False)]
        return "".join(parts) + (self._fixed[-1] if tokens[-1] else "")

    def key_in(self, stored_key: str) -> str | None:
        """The inverse of `stored_key`, or None for a key of another table.

        If two layouts fit, such as `{digest}` and `loop.{digest}`, the key belongs to the one with
        more fixed text.
        """
        match = self._pattern.fullmatch(stored_key)
        if match is None or any(one._pattern.fullmatch(stored_key) for one in self._narrower):
            return None
        return ".".join(match.groups())

    @cached_property
    def _pattern(self) -> re.Pattern[str]:
        *first, last = map(re.escape, self._fixed)
        return re.compile("([^.]+)".join(first) + ("(.+)" if first else "") + last)

    def decode(self, store: Store, entry: Entry) -> Row[T]:
        """Decode an entry that the caller has read from the store itself."""
        return Row(self.key_in(entry.key) or "", self._value(store, entry), entry.revision)

    def if_readable(self, store: Store, entry: Entry) -> Row[T] | None:
        """Decode a watch entry. Return None for a deletion, another table's row or a bad value."""
        if not entry.gone and (key := self.key_in(entry.key)) is not None:
            with suppress(UnreadableRow):
                return Row(key, self._value(store, entry), entry.revision)
        return None

    def _value(self, store: Store, entry: Entry) -> T:
        try:
            return self.codec.decode(entry.value)
        except DECODE_ERRORS as error:
            raise report(store, self.bucket, entry, error) from None

    async def get(self, store: Store, key: str = "") -> T | None:
        entry = await store.get(self.bucket, self.stored_key(key))
        return None if entry is None else self._value(store, entry)

    async def read(self, store: Store, key: str = "") -> Row[T] | None:
        """`get` with the revision."""
        entry = await store.get(self.bucket, self.stored_key(key))
        return None if entry is None else Row(key, self._value(store, entry), entry.revision)

    async def rows(self, store: Store, prefix: str = "") -> list[Row[T]]:
        """All rows, by key. One unreadable row fails the call."""
        entries = await self._entries(store, prefix)
        return [Row(key, self._value(store, one), one.revision) for key, one in entries.items()]

    async def values(self, store: Store, prefix: str = "") -> list[T]:
        return [row.value for row in await self.rows(store, prefix)]

    async def readable(self, store: Store, prefix: str = "") -> list[Row[T]]:
        """Return the readable rows. A row that is not in the result may still exist."""
        entries = await store.list(self.bucket, self.stored_key(prefix))
        return [row for entry in entries if (row := self.if_readable(store, entry))]

    async def by_key(self, store: Store, prefix: str = "") -> dict[str, Row[T] | None]:
        """All rows, with None for each unreadable one."""
        entries = await self._entries(store, prefix)
        return {key: self.if_readable(store, entry) for key, entry in entries.items()}

    async def keys(self, store: Store, prefix: str = "") -> list[str]:
        """The keys of all rows, also of unreadable ones."""
        return list(await self._entries(store, prefix))

    async def _entries(self, store: Store, prefix: str) -> dict[str, Entry]:
        entries = await store.list(self.bucket, self.stored_key(prefix))
        return {key: one for one in entries if (key := self.key_in(one.key)) is not None}

    async def write(self, store: Store, key: str, value: T, revision: int = 0) -> int:
        """Replace the row if it has `revision`, or with 0 create it. Return the new revision.

        Raises Conflict if another write came first."""
        encoded = self.codec.encode(value)
        if revision:
            return await store.update(self.bucket, self.stored_key(key), encoded, revision)
        return await store.create(self.bucket, self.stored_key(key), encoded)

    async def try_write(self, store: Store, key: str, value: T, revision: int = 0) -> int:
        """Like `write`, but return 0 if another write came first."""
        try:
            return await self.write(store, key, value, revision)
        except Conflict:
            return 0

    async def claim(self, store: Store, key: str, value: T) -> ChangeResult[T]:
        """Create the row unless it exists. The result has the value that is stored."""
        if revision := await self.try_write(store, key, value):
            return ChangeResult(value, value, revision, written=True)
        if (row := await self.read(store, key)) is None:
            raise StoreUnavailable(f"{self._title(key)} has just changed; try again")
        return ChangeResult(row.value, row.value, row.revision, written=False)

    async def put(self, store: Store, key: str, value: T, *, check: bool = True) -> int:
        """Write the value whatever the row's revision is, and return the new revision.

        It first reads the row, and raises UnreadableRow in place of overwriting an unreadable one.
        `check=False` saves that read, for a key that is new or that the caller has just read.
        """
        if check and self.codec is not FLAG:
            await self.get(store, key)
        return await store.put(self.bucket, self.stored_key(key), self.codec.encode(value))

    async def change[A](
        self,
        store: Store,
        key: str,
        change: Callable[[T | A], T | A | None],
        absent: A,
        *,
        known: Row[T] | UnsetType | None = UNSET,
        touch: bool = False,
    ) -> ChangeResult[T | A]:
        """Read the row, change it and write it; start again if another write came first.

        `change` gets the value, or `absent` if there is no row, and may be called several times.
        Nothing is written if it returns None, or an equal value unless `touch` is set. A caller
        that has just read the row passes it (or None) as `known`, which saves the first read.
        """
        for _ in range(MAX_CHANGE_TRIES):
            row = await self.read(store, key) if known is UNSET else known
            known = UNSET
            before = absent if row is None else row.value
            revision = 0 if row is None else row.revision
            after: Any = change(before)
            if after is None or (after == before and not touch):
                return ChangeResult(before, before, revision, written=False)
            if revision := await self.try_write(store, key, after, revision):
                return ChangeResult(before, after, revision, written=True)
        raise StoreUnavailable(f"{self._title(key)} has too many concurrent changes; try again")

    async def renew(self, store: Store, key: str) -> None:
        """Write the row again unchanged, so that its time until expiry starts anew."""
        if (entry := await store.get(self.bucket, self.stored_key(key))) is not None:
            await store.put(self.bucket, entry.key, entry.value)

    async def delete(self, store: Store, key: str = "") -> None:
        await store.delete(self.bucket, self.stored_key(key))

    async def discard(self, store: Store, key: str, revision: int = 0) -> None:
        """Delete the row unless it was written after `revision`. 0 means its current revision.

        Unlike `delete`, this leaves no tombstone if it can: see `archive.discard`.
        """
        if not revision and (row := await self.read(store, key)):
            revision = row.revision
        if revision:
            await discard(store, self.bucket, self.stored_key(key), revision)

    async def erase(self, store: Store, row: Row[T]) -> None:
        """Delete the row, and remove its stored value too.

        `discard` alone is not enough: a broker that is killed may bring a discarded value back. The
        tombstone that `delete` writes survives that.
        """
        await self.delete(store, row.key)
        await self.discard(store, row.key, row.revision)

    async def redact(self, store: Store, key: str, change: Callable[[T], T]) -> None:
        """Change the row if it exists, and remove the earlier values that its log keeps."""
        row = await self.change(store, key, lambda one: None if one is None else change(one), None)
        if row.revision > 1:
            await self.discard(store, key, row.revision - 1)

    def _title(self, key: str) -> str:
        return f"the row {self.bucket.name}/{self.stored_key(key)}"


def _precision(table: StoreTable[Any]) -> list[int]:
    """A sort key that puts a layout with more fixed text, compared from the left, later."""
    return [len(text) for text in table._fixed]
