"""Reads the mark of a task that was sent with `outsider=True`. No I/O.

The task's questions to colleagues, their answers and the ends of its runs have the mark too. So it
also passes through a handler that keeps no conversation log.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from crewlet.events import types
from crewlet.turns.contract.attempt_state import Session
from crewlet.turns.contract.turn import Turn, TurnEvent, state_of

OUTSIDER: Final = "outsider"
"""The field of a marked event, and the note of a conversation log that has had such an event."""

_MAY_BE_MARKED: Final = frozenset(
    {
        types.TASK_ASSIGNED,
        types.A2A_REQUEST,
        types.A2A_MESSAGE,
        types.RUN_COMPLETED,
        types.RUN_FAILED,
    }
)
"""The mark counts only on events of these types, because a custom webhook chooses its metadata."""

_LABELS: Final = {types.TASK_ASSIGNED: "an outsider", types.A2A_REQUEST: "for an outsider"}


def is_marked(event: TurnEvent) -> bool:
    return event.type in _MAY_BE_MARKED and bool(event.metadata.get(OUTSIDER))


def serves_outsider(turn: Turn) -> bool:
    return any(map(is_marked, turn.events)) or is_outsiders_log(state_of(turn).session)


def is_outsiders_log(session: Session | None) -> bool:
    """Whether the log has had a marked event, and not only insiders sent this turn's events.

    Such a turn may go on with the outsider's interrupted turn, or rework its branch."""
    return session is not None and bool(session.log.note(OUTSIDER)) and not session.insiders


def labelled(author: str, event_type: str, metadata: Mapping[str, Any]) -> str:
    """Return the author as a model reads it: with a label if the task or question is marked.

    The name alone would mislead, because a marked task may have an operator's name."""
    label = _LABELS.get(event_type) if metadata.get(OUTSIDER) else None
    return f"{author} ({label})".lstrip() if label else author
