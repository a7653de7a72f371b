"""Finds what a turn had spent on an item before its node was killed. No I/O.

An item's cost is added from `agent_turn_completed`, which such an attempt never publishes.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator
from typing import Final

from crewlet.events import Event, types
from crewlet.events.bodies import AgentTurnStarted, TurnTriggerSkipped
from crewlet.sources.native import TRACKER

INTERRUPTED: Final = "interrupted"
"""The purpose of what the budgets publish for a dead node, and the outcome of its turn."""

TYPES: Final = (
    types.AUXILIARY_SPEND,
    types.AGENT_PHASE_COMPLETED,
    types.AGENT_TURN_COMPLETED,
    types.AGENT_TURN_STARTED,
    types.TURN_TRIGGER_SKIPPED,
)
"""Events of the same moment happen in this order."""

SIGNS: Final = (types.AGENT_TURN_STARTED, types.AUXILIARY_SPEND, types.TURN_TRIGGER_SKIPPED)


def is_sign(event: Event, ended: Container[str]) -> bool:
    """Whether the event points to a crash. `ended` has the ids of the recent turns with an end."""
    if finished := event.value("worked_by", str, ""):
        return finished not in ended
    return event.value("attempt", int, 1) > 1 or is_interrupted(event)


def is_interrupted(event: Event) -> bool:
    return event.value("purpose", str, "") == INTERRUPTED


def uncounted(events: Iterable[Event]) -> Iterator[tuple[str, Event]]:
    """Yield each such event with the key of its item.

    An attempt was killed if it has no end, and its seat has begun one of its triggers again, or
    has skipped one that the attempt had finished."""
    keys: dict[str, str] = {}
    unended: dict[str, tuple[AgentTurnStarted, list[Event]]] = {}
    repeated: set[str] = set()
    lost: list[Event] = []
    for event in sorted(events, key=lambda one: (one.timestamp, TYPES.index(one.type))):
        turn_id = event.value("turn_id", str, "")
        if event.type == types.AGENT_TURN_STARTED:
            new = event.read(AgentTurnStarted)
            for old, _ in unended.values():
                if old.agent_role == new.agent_role and set(old.triggers) & set(new.triggers):
                    repeated.add(old.turn_id)
            if turn_id in unended:  # a resumed or adopted turn keeps its id
                lost += unended[turn_id][1]
                repeated.discard(turn_id)
            if new.work_item and new.work_item.backend == TRACKER:
                keys[turn_id] = new.work_item.id
                unended[turn_id] = (new, [])
        elif event.type == types.AGENT_TURN_COMPLETED:
            unended.pop(turn_id, None)
        elif event.type == types.TURN_TRIGGER_SKIPPED:
            skip = event.read(TurnTriggerSkipped)
            if skip.worked_by in unended and skip.trigger_id in unended[skip.worked_by][0].triggers:
                repeated.add(skip.worked_by)
        elif is_interrupted(event):
            lost.append(event)
        elif turn_id in unended:
            unended[turn_id][1].append(event)
    lost += [event for id, (_, spent) in unended.items() if id in repeated for event in spent]
    return ((key, one) for one in lost if (key := keys.get(one.value("turn_id", str, ""))))
