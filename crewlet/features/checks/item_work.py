"""Stores the work on an item in the row that nodes of 0.3.1 read and write."""

from __future__ import annotations

from typing import Final

import msgspec

from crewlet.agents.log_store import digest_of
from crewlet.broker.coordination.store import CONVERSATIONS, Entry, Store, update_row
from crewlet.features.checks.machine.evidence import Work

MAX_SEATS: Final = 5


async def read_work(store: Store, key: str) -> list[Work]:
    """Read the item's `=work` row, which is all that 0.3.1 knows. Raises StoreUnavailable."""
    return _decoded(await store.get(CONVERSATIONS, _row_of(key)))


async def save_work(store: Store, key: str, work: Work) -> None:
    """Raises StoreUnavailable."""

    def change(entry: Entry | None) -> tuple[list[Work], bool]:
        own = [work] if work.files or work.unpushed or work.check else []
        others = (
            one for one in _decoded(entry) if one.seat != work.seat and one.branch != work.branch
        )
        rows = [*own, *others][:MAX_SEATS]
        return rows, bool(rows or entry)  # an equal row is written too, which renews its age

    await update_row(store, CONVERSATIONS, _row_of(key), change, tries=5, what=f"the work on {key}")


def _decoded(entry: Entry | None) -> list[Work]:
    return [] if entry is None else msgspec.json.decode(entry.value, type=list[Work])


def _row_of(key: str) -> str:
    """The other keys of this bucket start with a handle, which has no `=`."""
    return f"=work.{digest_of(key.encode())}"
