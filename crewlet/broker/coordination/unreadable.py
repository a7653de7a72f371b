"""Remembers the stored rows that this node could not decode, for the alarm `row_unreadable`.

Such a row is never taken for an absent one, so it may hold up work until a person deletes it. The
alarm ends when the row has changed or is gone.
"""

from contextlib import suppress
from typing import Final
from weakref import WeakKeyDictionary

import msgspec
import structlog

from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Bucket, Entry, Store
from crewlet.errors import StoreUnavailable

DECODE_ERRORS: Final = (msgspec.MsgspecError, ValueError, RecursionError)

MAX_REMEMBERED_ROWS: Final = 100
"""How many unreadable rows a node remembers. Further ones are only logged."""

_rows_by_store: Final = WeakKeyDictionary[Store, dict[str, tuple[Bucket, Entry]]]()
"""The unreadable rows of each store, by `BUCKET/KEY`."""

log = structlog.get_logger(__name__)


class UnreadableRow(StoreUnavailable):
    """A row exists, but its value is unknown, as if the store had not answered."""

    code = "unreadable_row"


def report(store: Store, bucket: Bucket, entry: Entry, error: Exception) -> UnreadableRow:
    """Remember the row, and return the error to raise. It quotes no value: one may be a secret."""
    name = f"{bucket.name}/{entry.key}"
    rows = _rows_by_store.setdefault(store, {})
    if name not in rows:
        log.error("row_unreadable", row=name, error=type(error).__name__)
    if name in rows or len(rows) < MAX_REMEMBERED_ROWS:
        rows[name] = bucket, entry
    return UnreadableRow(f"the stored row {name} cannot be read; see `crewlet alarms`")


def report_lost(store: Store, bucket: Bucket, key: str) -> UnreadableRow:
    """Like `report`, for a key that the store lists although it cannot return its value."""
    return report(store, bucket, Entry(key, b"", 0, gone=True), LookupError())


async def still_unreadable(store: Store) -> tuple[str, ...]:
    """Return the reported rows that have not changed since, each as `BUCKET/KEY`."""
    rows = _rows_by_store.get(store, {})
    with suppress(StoreUnavailable):
        for name, (bucket, entry) in list(rows.items()):
            current = await store.get(bucket, entry.key)
            if current is None and entry.gone:
                if entry.key not in await archive_of(store).names(bucket, entry.key):
                    rows.pop(name, None)
            elif current is None or current.value != entry.value:
                rows.pop(name, None)
    return tuple(sorted(rows))
