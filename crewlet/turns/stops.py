"""Stores which messages' turns a person has stopped, so that a stop outlasts the node's death."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct

from actors.delivery import ReceivedMessage
from crewlet.broker.coordination.store import PAUSES, Entry, Store, update_row
from crewlet.turns.cancelled import SAME_TASK
from crewlet.turns.running import RunningTurn

MOST: Final = 100
"""The stopped turns in a seat's row. Only those that ran at the node's death are needed."""

TRIES: Final = 8


class Stop(Struct, frozen=True, kw_only=True):
    turn_id: str
    messages: tuple[str, ...]
    at: datetime
    by: str
    by_seat: str
    reason: str

    def covers(self, message: ReceivedMessage) -> bool:
        """A later task may have the same id."""
        is_later = (message.timestamp or 0.0) > (self.at + SAME_TASK).timestamp()
        return message.id in self.messages and not is_later


async def save_stops(store: Store, handle: str, turns: Sequence[RunningTurn]) -> None:
    """Store those of the turns that were asked to stop. Raises StoreUnavailable."""
    stops = [_stop_of(turn) for turn in turns if turn.stopped_by]

    def add(entry: Entry | None) -> tuple[list[Stop], bool]:
        known = _decoded(entry)
        new = [stop for stop in stops if stop not in known]
        return [*known, *new][-MOST:], bool(new)

    if stops:
        what = f"the stops of {handle}"
        await update_row(store, PAUSES, key_of(handle), add, tries=TRIES, what=what)


async def saved_stops(store: Store, handle: str) -> list[Stop]:
    """Raises StoreUnavailable."""
    return _decoded(await store.get(PAUSES, key_of(handle)))


def key_of(handle: str) -> str:
    return f"stopped.{handle}"


def _stop_of(turn: RunningTurn) -> Stop:
    return Stop(
        turn_id=turn.turn_id,
        messages=turn.triggers,
        at=turn.started_at,
        by=turn.stopped_by,
        by_seat=turn.stopped_by_seat,
        reason=turn.stop_reason,
    )


def _decoded(entry: Entry | None) -> list[Stop]:
    return [] if entry is None else msgspec.json.decode(entry.value, type=list[Stop])
