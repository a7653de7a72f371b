"""Makes a turn for a handler's unit test."""

from __future__ import annotations

import uuid
from datetime import UTC, datetime
from typing import Any

from crewlet.events import types
from crewlet.turns.contract.turn import Conversation, SeatView, Turn, TurnEvent


def turn(
    *texts: str,
    seat: str | SeatView = "agent",
    sender: str = "",
    conversation: str = "",
    **fields: Any,
) -> Turn:
    """Return a turn with one task for each text: `await handler(turn("hi"))`.

    `fields` are other fields of the Turn, such as `attempt=2`. No node runs it, so it has no tools
    and no colleagues; `company` gives those.
    """
    if not texts and "events" not in fields:
        raise ValueError('a turn needs at least one text: turn("hi")')
    events = tuple(
        TurnEvent(
            id=str(uuid.uuid4()),
            type=types.TASK_ASSIGNED,
            timestamp=datetime.now(UTC),
            sender=sender,
            body=text,
        )
        for text in texts
    )
    return Turn(
        seat=SeatView(handle=seat, name=seat.title()) if isinstance(seat, str) else seat,
        conversation=Conversation(partition_key=conversation, conversation_identity=conversation),
        **{"turn_id": str(uuid.uuid4()), "company": "Test", "events": events, **fields},
    )
