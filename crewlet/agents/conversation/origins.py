"""Finds a turn's log. A colleague's answer or the end of a run belongs to the turn that caused it.

That turn leaves a small row, `HANDLE.DIGEST`, when it asks or is suspended.
"""

from __future__ import annotations

from collections.abc import Collection
from datetime import datetime, timedelta
from typing import Final

import msgspec
from msgspec import Struct, structs

from crewlet.agents.conversation.log_store import digest_of, encoded
from crewlet.agents.insiders import RUN_EVENTS
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Entry, Store
from crewlet.broker.coordination.sweep import Rule, erase_ended
from crewlet.events import types
from crewlet.turns.context import conversation_in, log_of_event
from crewlet.turns.contract.turn import Turn

ORIGINS: Final = Bucket("origins", log=OWNERSHIP)

KEPT: Final = timedelta(days=30)
"""The least time. A row stays for as long as its run or its question is open."""


class Origin(Struct, frozen=True):
    """The name of a log, and whether only insiders woke the turn that caused a later one.

    A stored one has the time of its write."""

    conversation: str
    insiders: bool = False
    at: datetime | None = None


async def save_origin(store: Store, handle: str, cause: str, origin: Origin, at: datetime) -> None:
    """`cause` is the id of a channel or of a suspended turn. Raises StoreUnavailable."""
    await store.put(ORIGINS, _key(handle, cause), encoded(structs.replace(origin, at=at)))


async def origin_of(store: Store, turn: Turn, *, insiders: bool = False) -> Origin:
    """Return the origin of a turn; by default its own conversation, with `insiders`.

    Raises StoreUnavailable."""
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
    """Raises StoreUnavailable."""
    entry = await store.get(ORIGINS, _key(handle, cause))
    return None if entry is None else msgspec.json.decode(entry.value, type=Origin)


async def erase_ended_origins(store: Store, open_ids: Collection[str], now: datetime) -> None:
    """Raises StoreUnavailable."""
    digests = set(map(_digest, open_ids))

    async def is_open(entry: Entry) -> bool:
        return entry.key.partition(".")[2] in digests

    await erase_ended(store, Rule(ORIGINS, KEPT, _saved_at, is_open), now)


def _saved_at(entry: Entry) -> datetime | None:
    return msgspec.json.decode(entry.value, type=Origin).at


def _key(handle: str, cause: str) -> str:
    return f"{handle}.{_digest(cause)}"


def _digest(cause: str) -> str:
    return digest_of(cause.encode(errors="replace"))
