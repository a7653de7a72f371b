"""Remembers the messages of cancelled tasks, so that no later turn finishes their work.

A task can be cancelled while its turn waits for a person or a retry. Its conversation log then has
open tool calls, which the conversation's next turn must not make. Nor may the node merge the task's
branch by itself, or the branches of the colleagues that the task has asked for help.

So the time of the cancel is stored for each message, for as long as a log or a branch has that
work. An expired task counts as cancelled.
"""

from collections.abc import Collection, Iterable
from datetime import datetime, timedelta
from typing import Final

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.sweep import Rule, erase_ended
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.events.ids import is_derived
from crewlet.turns.ledger.store import key_of_digest, ledger_digest, ledger_key

CANCELLED: Final = Bucket("cancelled", log=OWNERSHIP)

NOTES: Final = StoreTable(
    CANCELLED,
    "{handle}.{digest}",
    datetime,
    until="no log or branch has its work",
    erasure="no_text",
)

KEPT: Final = timedelta(days=30)
"""The shortest time for which a note is kept.

The sweep sees whether the task's own log or branch still needs the note. It cannot see that for a
colleague's work, which only the question's channel links to the task.
"""

SAME_TASK: Final = timedelta(days=1)
"""A turn that began this long after the cancel serves a new task with the same id.

The margin allows for differences between the nodes' clocks.
"""


async def note_cancelled(store: Store, handle: str, messages: Iterable[str], at: datetime) -> None:
    """Note these messages as cancelled. Raises StoreUnavailable, and may then be repeated."""
    for id in sorted(messages):
        await NOTES.put(store, ledger_key(handle, id), at)


async def has_cancelled(
    store: Store, handle: str, messages: Iterable[str], began: datetime | None = None
) -> bool:
    """Whether one of the messages is of a cancelled task. Raises StoreUnavailable.

    `began` is the start of their turn, if it is known."""
    for id in filter(is_derived, messages):  # a task with a random id cannot be cancelled
        if await _is_noted(store, ledger_key(handle, id), began):
            return True
    return False


async def is_cancelled_work(store: Store, handle: str, work_key: str, began: datetime) -> bool:
    """Like `has_cancelled`, for a turn of which only the `work_key` is known.

    The key of a turn with one message is that message's `ledger_digest`, under which a cancel is
    noted. The key of a turn with several matches no note: such a turn is never cancelled."""
    return bool(work_key) and await _is_noted(store, key_of_digest(handle, work_key), began)


async def _is_noted(store: Store, key: str, began: datetime | None) -> bool:
    at = await NOTES.get(store, key)
    return at is not None and (began is None or began < at + SAME_TASK)


async def erase_cancelled(store: Store, needed: Collection[str], now: datetime) -> None:
    """Erase the old notes of all messages but the `needed` ones. Raises StoreUnavailable."""
    digests = set(map(ledger_digest, needed))

    async def is_needed(row: Row[datetime]) -> bool:
        return row.key.partition(".")[2] in digests

    await erase_ended(store, Rule(NOTES, KEPT, lambda at: at, is_needed), now)
