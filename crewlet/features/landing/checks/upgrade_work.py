"""Reads an item's `=work` row, in which 0.3.1 has recorded the work on it.

Releases 0.4.0 to 0.9.1 copied their landings there, each with a `state`. The row lasts 30 days.
"""

from __future__ import annotations

import msgspec

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import CONVERSATIONS, Entry, Store, update_row
from crewlet.features.landing.checks.machine.evidence import Work


async def read_work(store: Store, key: str) -> list[Work]:
    """Raises StoreUnavailable."""
    return _decoded(await store.get(CONVERSATIONS, _row_of(key)))


async def forget_work(store: Store, key: str, branch: str) -> None:
    """Remove the record of a branch that has a landing. Raises StoreUnavailable."""

    def change(entry: Entry | None) -> tuple[list[Work], bool]:
        known = _decoded(entry)
        others = [one for one in known if one.branch != branch]
        return others, others != known

    await update_row(store, CONVERSATIONS, _row_of(key), change, tries=5, what=f"the work on {key}")


def is_newer(recorded: Work, known: Work | None) -> bool:
    """Whether 0.3.1, which wrote no `state`, has recorded something else than the landing has."""
    if recorded.state:
        return False
    return known is None or (known.head, known.verdict) != (recorded.head, recorded.verdict)


def _decoded(entry: Entry | None) -> list[Work]:
    return [] if entry is None else msgspec.json.decode(entry.value, type=list[Work])


def _row_of(key: str) -> str:
    """The other keys of this bucket start with a handle, which has no `=`."""
    return f"=work.{digest_of(key.encode())}"
