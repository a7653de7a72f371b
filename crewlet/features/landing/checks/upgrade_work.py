"""Reads an item's `=work` landing, in which 0.3.1 has recorded the work on it.

Releases 0.4.0 to 0.9.1 copied their landings there, each with a `state`. The landing lasts 30 days.
"""

from typing import Final

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import CONVERSATIONS, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.features.landing.checks.machine.evidence import Work

WORK: Final = StoreTable(CONVERSATIONS, "=work.{item}", list[Work], erasure="published")
"""The other keys of this bucket start with a handle, which has no `=`."""


async def read_work(store: Store, key: str) -> list[Work]:
    """Return the work that is stored for the item `key`. Raises StoreUnavailable."""
    return await WORK.get(store, digest_of(key.encode())) or []


async def forget_work(store: Store, key: str, branch: str) -> None:
    """Remove the record of a branch that has a landing. Raises StoreUnavailable."""

    def others(known: list[Work]) -> list[Work]:
        return [one for one in known if one.branch != branch]

    await WORK.change(store, digest_of(key.encode()), others, [])


def is_newer(recorded: Work, known: Work | None) -> bool:
    """Whether 0.3.1, which wrote no `state`, has recorded something else than the landing has."""
    if recorded.state:
        return False
    return known is None or (known.head, known.verdict) != (recorded.head, recorded.verdict)
