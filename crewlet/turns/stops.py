"""Stores that a person has stopped a turn, so that the turn does not run again after a crash.

If the node dies before the stopped turn has ended, the broker delivers its messages again. The stop
is stored by those messages' ids, so the next node finds it.
"""

from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.delivery import ReceivedMessage
from crewlet.broker.coordination.store import PAUSES, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.turns.messages.cancelled import SAME_TASK
from crewlet.turns.running import RunningTurn

MAX_STORED_STOPS: Final = 100
"""How many stops a seat's row keeps. Only those of turns that ran when a node died are needed."""


class Stop(Struct, frozen=True, kw_only=True):
    """The stop of the turn that began `at` and handles the `messages` with these ids."""

    turn_id: str
    messages: tuple[str, ...]
    at: datetime
    by: str
    by_seat: str
    reason: str

    def covers(self, message: ReceivedMessage) -> bool:
        """Whether the stop is for this message, and not for a later task with the same id."""
        is_later = (message.timestamp or 0.0) > (self.at + SAME_TASK).timestamp()
        return message.id in self.messages and not is_later


STOPS: Final = StoreTable(
    PAUSES, "stopped.{handle}", list[Stop], until="the seat is retired", erasure="no_text"
)


async def save_stops(store: Store, handle: str, turns: Sequence[RunningTurn]) -> None:
    """Store those of the turns that were asked to stop. Raises StoreUnavailable."""
    stops = [_stop_of(turn) for turn in turns if turn.stopped_by]

    def add(known: list[Stop]) -> list[Stop]:
        new = [stop for stop in stops if stop not in known]
        return [*known, *new][-MAX_STORED_STOPS:]

    if stops:
        await STOPS.change(store, handle, add, [])


def _stop_of(turn: RunningTurn) -> Stop:
    return Stop(
        turn_id=turn.turn_id,
        messages=turn.triggers,
        at=turn.started_at,
        by=turn.stopped_by,
        by_seat=turn.stopped_by_seat,
        reason=turn.stop_reason,
    )
