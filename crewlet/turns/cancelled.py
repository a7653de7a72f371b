"""Keeps the messages of cancelled tasks known for as long as a conversation's log may have them.

A task can be cancelled while its turn waits for a person or a retry. Its log then has open calls,
which the conversation's next turn must not make. Nor may `auto` merge its branch.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final

import msgspec

from crewlet.broker.coordination.store import CONVERSATIONS, OWNERSHIP, Bucket, Store
from crewlet.events.ids import is_derived
from crewlet.turns.ledger import ledger_key

CANCELLED: Final = Bucket("cancelled", age_s=CONVERSATIONS.age_s, log=OWNERSHIP)

SAME_TASK: Final = timedelta(days=1)
"""Allows for the nodes' clocks. A turn that began later has a new task with the same id."""


async def note_cancelled(store: Store, handle: str, messages: Iterable[str], at: datetime) -> None:
    """Raises StoreUnavailable, and may then be repeated."""
    for id in sorted(messages):
        await store.put(CANCELLED, ledger_key(handle, id), msgspec.json.encode(at))


async def has_cancelled(
    store: Store, handle: str, messages: Iterable[str], began: datetime | None = None
) -> bool:
    """Whether one of the messages is of a cancelled task. Raises StoreUnavailable.

    `began` is the start of their turn, if it is known."""
    for id in filter(is_derived, messages):
        entry = await store.get(CANCELLED, ledger_key(handle, id))
        if entry is None:
            continue
        if began is None or began < msgspec.json.decode(entry.value, type=datetime) + SAME_TASK:
            return True
    return False
