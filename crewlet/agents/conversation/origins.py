"""Finds the conversation log that a turn continues.

A turn on a colleague's answer, or on the end of a run, belongs to the log of the turn that caused
it. So that turn stores an `Origin` when it asks or is suspended.
"""

from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.conversation.log_store import digest_of, encoded
from crewlet.agents.trust.insiders import RUN_EVENTS
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.sweep import Rule, erase_ended
from crewlet.broker.coordination.table import Codec, Row, StoreTable, json_of
from crewlet.events import types
from crewlet.turns.context import conversation_in, log_of_event
from crewlet.turns.contract.turn import Turn

KEPT: Final = timedelta(days=30)
"""The shortest time for which an origin is kept. It stays while its run or question is open."""


class Origin(Struct, frozen=True):
    """The name of the log that a later turn continues.

    `insiders`: only insiders woke the turn that caused the later one. `at`: when it was stored.
    """

    conversation: str
    insiders: bool = False
    at: datetime | None = None


ORIGINS: Final = StoreTable[Origin](
    Bucket("origins", log=OWNERSHIP),
    "{handle}.{cause}",
    Codec(encoded, json_of(Origin).decode),
    until="its work has ended",
    erasure="no_text",
)


async def save_origin(store: Store, handle: str, cause: str, origin: Origin, at: datetime) -> None:
    """Store the origin. `cause` is the id of a question's channel or of a suspended turn.

    Raises StoreUnavailable.
    """
    await ORIGINS.put(store, _key(handle, cause), structs.replace(origin, at=at))


async def origin_of(store: Store, turn: Turn, *, insiders: bool = False) -> Origin:
    """Return the stored origin of a turn that an earlier turn has caused.

    Any other turn gets its own conversation, with the given `insiders`. Raises StoreUnavailable.
    """
    conversation = conversation_in(turn)
    cause = ""
    for event in turn.events:
        if event.type == types.A2A_MESSAGE:
            cause = str(event.metadata.get("channel_id", ""))
        elif event.type in RUN_EVENTS:
            cause = turn.turn_id  # a resumed turn has the id of the suspended one
    saved = await saved_origin(store, turn.seat.handle, cause) if cause else None
    return saved or Origin(conversation or log_of_event(turn.events[0].id), insiders)


async def saved_origin(store: Store, handle: str, cause: str) -> Origin | None:
    """Return the stored origin for this cause, or None. Raises StoreUnavailable."""
    return await ORIGINS.get(store, _key(handle, cause))


async def erase_ended_origins(store: Store, open_ids: Collection[str], now: datetime) -> None:
    """Erase the old origins whose causes are not in `open_ids`. Raises StoreUnavailable."""
    digests = set(map(_digest, open_ids))

    async def is_open(row: Row[Origin]) -> bool:
        return row.key.partition(".")[2] in digests

    await erase_ended(store, Rule(ORIGINS, KEPT, lambda one: one.at, is_open), now)


def _key(handle: str, cause: str) -> str:
    return f"{handle}.{_digest(cause)}"


def _digest(cause: str) -> str:
    return digest_of(cause.encode(errors="replace"))
