"""Erases the old rows of a bucket whose rows have no TTL, except those that are still needed.

The broker can erase all rows up to a revision with one request. So the few rows that must stay are
first written again, which gives them a later revision (docs/internals/adr/0041).
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from datetime import datetime, timedelta
from typing import Any, Final, Protocol, runtime_checkable

from msgspec import Struct

from crewlet.broker.coordination.archive import Archive, KeepsReplaced, Write, discard
from crewlet.broker.coordination.store import Bucket, Conflict, Entry, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow

MAX_ROWS_PER_ERASE: Final = 2_000
"""The most rows that one request erases. Writes of leases to the same stream must wait for it."""

MAX_COLLECTED_ROWS: Final = 100_000
"""The most ended rows that a sweep collects before it erases them."""

DELETED_KEPT: Final = timedelta(days=8)
"""How long a tombstone stays. A question's row lasts a week, so few rows lie before an old one."""


@runtime_checkable
class SupportsOrderedList(Protocol):
    """An optional part of `Store`, which spares a sweep the reading of the young rows."""

    def oldest_first(self, bucket: Bucket) -> AsyncGenerator[Entry]:
        """The values in the order of their writes, perhaps also replaced ones."""


class Rule[T](Struct, frozen=True):
    """Says when a row of a table has ended, and may be erased.

    - `table` must have its bucket to itself.
    - `time_of` returns the time from which a row's age is counted. A row for which it returns None
      is erased together with the ended rows after it.
    - `kept` is the age up to which every row stays.
    - `is_needed` says whether an older row must stay all the same.
    """

    table: StoreTable[T]
    kept: timedelta
    time_of: Callable[[T], datetime | None]
    is_needed: Callable[[Row[T]], Awaitable[bool]]


async def erase_ended(store: Store, rule: Rule[Any], now: datetime) -> int:
    """Erase the rows that have ended by `rule`, and return how many.

    Raises StoreUnavailable, and may then be repeated.
    """
    count = 0
    while True:
        needed, ended = await _old_rows(store, rule, now)
        await _erase(store, rule.table.bucket, needed, ended)
        count += len(ended)
        if len(ended) < MAX_COLLECTED_ROWS:
            return count


async def first_row[T](store: Store, table: StoreTable[T]) -> Row[T] | None:
    """The row with the earliest write, if it is readable. Raises StoreUnavailable."""
    async with aclosing(oldest_first(store, table.bucket)) as entries:
        entry = await anext(entries, None)
    return None if entry is None else table.if_readable(store, entry)


async def _old_rows(
    store: Store, rule: Rule[Any], now: datetime
) -> tuple[list[Entry], list[tuple[str, int]]]:
    """The needed rows, and the keys and revisions of the others, up to the first young row."""
    needed: dict[str, Entry] = {}
    ended: list[tuple[str, int]] = []
    async with aclosing(oldest_first(store, rule.table.bucket)) as entries:
        async for entry in entries:
            try:
                row = rule.table.decode(store, entry)
                if (at := rule.time_of(row.value)) is None:
                    continue
                if abs(now - at) < rule.kept or len(ended) == MAX_COLLECTED_ROWS:
                    break
                # A row from far in the future is kept, but does not end the walk.
                is_needed = at > now or await rule.is_needed(row)
            except UnreadableRow:
                is_needed = True
            if is_needed:
                needed[entry.key] = entry
            else:
                ended.append((entry.key, entry.revision))
    return list(needed.values()), ended


async def oldest_first(store: Store, bucket: Bucket) -> AsyncGenerator[Entry]:
    """Yield the values in the order of their writes, perhaps also replaced ones."""
    if isinstance(store, SupportsOrderedList):
        async with aclosing(store.oldest_first(bucket)) as entries:
            async for entry in entries:
                yield entry
    else:
        for entry in sorted(await store.list(bucket), key=lambda entry: entry.revision):
            yield entry


async def _erase(
    store: Store, bucket: Bucket, needed: Sequence[Entry], ended: Sequence[tuple[str, int]]
) -> None:
    """Erase the `ended` rows and keep the `needed` ones, in the way that takes fewer writes.

    Either each ended row is deleted, or the needed rows among them are written again and everything
    up to the last ended row is erased.
    """
    if not ended:
        return
    _, last = ended[-1]
    needed_among_ended = [entry for entry in needed if entry.revision < last]
    if len(needed_among_ended) >= len(ended) or not isinstance(store, Archive):
        for key, revision in ended:
            await discard(store, bucket, key, revision)
        return
    for entry in needed_among_ended:
        with suppress(Conflict):  # it has a later revision already
            await store.update(bucket, entry.key, entry.value, entry.revision)
    for _, revision in (*ended[MAX_ROWS_PER_ERASE - 1 : -1 : MAX_ROWS_PER_ERASE], ended[-1]):
        await store.erase(bucket, "", revision)


async def erase_covered(store: Store, bucket: Bucket) -> None:
    """Erase the values that lie beneath newer ones (docs/internals/adr/0039).

    A killed broker can bring such a value back, and it would be the current one again once the
    newer one expires. Raises StoreUnavailable."""
    if not isinstance(store, KeepsReplaced):
        return
    for key, count in (await store.count_writes(bucket)).items():
        if count > 1 and (writes := await store.writes(bucket, key)):
            await store.erase(bucket, key, writes[-1].entry.revision - 1)


async def erase_deleted(store: Store, bucket: Bucket, now: datetime) -> None:
    """Erase the old tombstones of a bucket with its own log, because each one slows every `list`.

    The log's whole beginning goes. If only the tombstone did, a killed broker could bring back the
    value beneath it. Raises StoreUnavailable, and may then be repeated."""
    assert not bucket.log
    if not isinstance(store, KeepsReplaced):
        return
    last: list[Write] = []
    for key in await store.count_writes(bucket):
        last += (await store.writes(bucket, key))[-1:]
    old = (one for one in last if one.entry.gone and now - one.at >= DELETED_KEPT)
    if not (through := max((one.entry.revision for one in old), default=0)):
        return
    for entry in (one.entry for one in last):
        if not entry.gone and entry.revision < through:
            with suppress(Conflict):  # it has a later revision already
                await store.update(bucket, entry.key, entry.value, entry.revision)
    await store.erase(bucket, "", through)
