"""Finds what a turn had spent on an item before its node was killed. No I/O.

An item's cost is normally taken from the event `agent_turn_completed`. A killed attempt never
publishes that, so its cost is summed from the events of its phases.
"""

from collections.abc import Container, Iterable, Iterator
from typing import Final

from crewlet.events import Event, types
from crewlet.events.bodies import AgentTurnStarted, TurnTriggerSkipped
from crewlet.sources.native import TRACKER

INTERRUPTED: Final = "interrupted"
"""Marks spending that was booked for a dead node. It is also stored as that turn's outcome."""

EVENT_TYPES: Final = (
    types.AUXILIARY_SPEND,
    types.AGENT_PHASE_COMPLETED,
    types.AGENT_TURN_COMPLETED,
    types.AGENT_TURN_STARTED,
    types.TURN_TRIGGER_SKIPPED,
)
"""The event types that are read. Events with the same timestamp are sorted in this order."""

CRASH_SIGN_TYPES: Final = (
    types.AGENT_TURN_STARTED,
    types.AUXILIARY_SPEND,
    types.TURN_TRIGGER_SKIPPED,
)
"""The event types that can suggest a crash; see `suggests_crash`."""


def suggests_crash(event: Event, ended: Container[str]) -> bool:
    """Whether the event suggests that a node has crashed.

    That is a second attempt, spending that was booked for a dead node, or a message that was
    skipped as handled although its turn has no `agent_turn_completed`. `ended` has the ids of the
    recent turns that have that event.
    """
    if finished := event.value("worked_by", str, ""):
        return finished not in ended
    return event.value("attempt", int, 1) > 1 or is_interrupted(event)


def is_interrupted(event: Event) -> bool:
    return event.value("purpose", str, "") == INTERRUPTED


def uncounted(events: Iterable[Event]) -> Iterator[tuple[str, Event]]:
    """Yield each event with spending of a killed attempt, together with the key of its item.

    An attempt that has no end may still be running. It counts as killed only if its seat has begun
    one of its messages again, or has skipped one because the attempt had finished it.
    """
    item_of_turn: dict[str, str] = {}
    # By turn id: the start of each attempt that has no end so far, and its spending.
    unended: dict[str, tuple[AgentTurnStarted, list[Event]]] = {}
    killed_turns: set[str] = set()
    lost_spending: list[Event] = []
    for event in sorted(events, key=lambda one: (one.timestamp, EVENT_TYPES.index(one.type))):
        turn_id = event.value("turn_id", str, "")
        if event.type == types.AGENT_TURN_STARTED:
            new = event.read(AgentTurnStarted)
            for old, _ in unended.values():
                if old.agent_role == new.agent_role and set(old.triggers) & set(new.triggers):
                    killed_turns.add(old.turn_id)
            if turn_id in unended:  # a resumed or adopted turn keeps its id
                lost_spending += unended[turn_id][1]
                killed_turns.discard(turn_id)
            if new.work_item and new.work_item.backend == TRACKER:
                item_of_turn[turn_id] = new.work_item.id
                unended[turn_id] = (new, [])
        elif event.type == types.AGENT_TURN_COMPLETED:
            unended.pop(turn_id, None)
        elif event.type == types.TURN_TRIGGER_SKIPPED:
            skip = event.read(TurnTriggerSkipped)
            if skip.worked_by in unended and skip.trigger_id in unended[skip.worked_by][0].triggers:
                killed_turns.add(skip.worked_by)
        elif is_interrupted(event):
            lost_spending.append(event)
        elif turn_id in unended:
            unended[turn_id][1].append(event)
    lost_spending += [
        event for id, (_, spent) in unended.items() if id in killed_turns for event in spent
    ]
    return (
        (key, one)
        for one in lost_spending
        if (key := item_of_turn.get(one.value("turn_id", str, "")))
    )
