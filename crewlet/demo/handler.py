"""A handler for trying a company: it answers each turn with one sentence about its events."""

import asyncio
from typing import Final

from crewlet.turn import Turn, TurnEvent

WORK_S: Final = 0.3
"""Seconds that a turn takes; long enough to see the seat working."""

MOST: Final = 60
"""Maximum length of a quoted subject, in characters."""

_WORDINGS: Final = (
    "looked into {what} and left a note",
    "worked through {what} and wrote down the next step",
    "read {what} and answered it",
    "took care of {what}",
)


async def work(turn: Turn) -> str:
    """Return a sentence about the turn. The turn id selects its wording."""
    await asyncio.sleep(WORK_S)
    name = turn.seat.name or turn.seat.handle
    done = _WORDINGS[sum(turn.turn_id.encode()) % len(_WORDINGS)].format(
        what=_describe_events(turn)
    )
    again = f" (attempt {turn.attempt})" if turn.attempt > 1 else ""
    return f"{name} {done}{again}."


def _describe_events(turn: Turn) -> str:
    if len(turn.events) > 1:
        senders = sorted({event.sender for event in turn.events if event.sender})
        by = f" from {' and '.join(senders)}" if 0 < len(senders) <= 2 else ""
        return f"{len(turn.events)} messages{by}"
    if not turn.events:
        return "an empty inbox"
    return _describe_event(turn.events[0])


def _describe_event(event: TurnEvent) -> str:
    text = " ".join((event.subject or event.body).split())
    short = text if len(text) <= MOST else text[: MOST - 1].rstrip() + "…"
    quoted = f"“{short}”" if short else f"a {event.type.replace('_', ' ')}"
    return f"{quoted} from {event.sender}" if event.sender else quoted
