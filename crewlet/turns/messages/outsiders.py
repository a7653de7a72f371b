"""Tells whether a turn works for an outsider, and so must do without some tools. No I/O.

An outsider is a sender from outside the company, such as a customer. A task with `outsider=True` is
marked as an outsider's. A turn that works for an outsider passes the mark on: to its questions to
colleagues, to their answers, and to the ends of its long runs. Otherwise an outsider could get a
tool by way of a colleague.
"""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.events import types
from crewlet.turns.contract.attempt_state import AttemptState
from crewlet.turns.contract.turn import Turn, TurnEvent, state_of

OUTSIDER: Final = "outsider"
"""The name of the metadata field that marks an event as an outsider's.

It is also the key of the note in a conversation log that has had such an event.
"""

GUESTS_TOOLS: Final = ("workspace_", "work_")
"""The prefixes of the insiders' tools that a turn keeps if its item has a stranger's words."""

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
    """Whether the event is marked as an outsider's task, or as caused by one."""
    return event.type in _MAY_BE_MARKED and bool(event.metadata.get(OUTSIDER))


def serves_outsider(turn: Turn) -> bool:
    return any(map(is_marked, turn.events)) or is_outsiders(state_of(turn))


def is_outsiders(state: AttemptState) -> bool:
    """Whether an outsider woke this attempt, or an earlier turn in its conversation log."""
    return state.woken_from_outside or (state.session is not None and not state.session.insiders)


async def lacks_insiders_tools(turn: Turn) -> bool:
    """Whether an outsider woke the turn, or its item has a stranger's words."""
    return serves_outsider(turn) or bool(await state_of(turn).insiders_limit())


def withheld_in(state: AttemptState) -> str:
    """Name the tools that were withheld from the turn, and their settings. '' if none was."""
    if not state.withheld:
        return ""
    why = "an outsider woke this turn" if is_outsiders(state) else "its item has a stranger's words"
    groups = "; ".join(f"{names} (`{setting}`)" for setting, names in state.withheld.items())
    return f"tools are withheld, because {why}: {groups}"


def labelled(author: str, event_type: str, metadata: Mapping[str, Any]) -> str:
    """Return the author as a model reads it: with a label if the task or question is marked.

    The name alone would mislead, because a marked task may have an operator's name."""
    label = _LABELS.get(event_type) if metadata.get(OUTSIDER) else None
    return f"{author} ({label})".lstrip() if label else author
