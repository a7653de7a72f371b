"""Keeps the messages of cancelled tasks known for as long as a conversation's log may have them.

A task can be cancelled while its turn waits for a person or a retry. Its log then has open calls,
which the conversation's next turn must not make. Nor may `auto` merge its branch, or those of the
colleagues that it has asked.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta
from typing import Final

import msgspec

from crewlet.broker.coordination.store import CONVERSATIONS, OWNERSHIP, Bucket, Store
from crewlet.events.ids import is_derived
from crewlet.turns.ledger import key_of_digest, ledger_key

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
        if await _is_noted(store, ledger_key(handle, id), began):
            return True
    return False


async def is_cancelled_work(store: Store, handle: str, work_key: str, began: datetime) -> bool:
    """Like `has_cancelled`, for a turn of which only the `work_key` is known.

    That of one message is the digest in its `ledger_key`. A shared turn is never cancelled."""
    return bool(work_key) and await _is_noted(store, key_of_digest(handle, work_key), began)


async def _is_noted(store: Store, key: str, began: datetime | None) -> bool:
    entry = await store.get(CANCELLED, key)
    if entry is None:
        return False
    return began is None or began < msgspec.json.decode(entry.value, type=datetime) + SAME_TASK
