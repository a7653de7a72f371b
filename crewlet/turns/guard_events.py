"""Builds the events that say why a message got no turn, or why the node gave a turn up.

A message is skipped if an earlier turn has handled it, for example. A turn is given up at a limit
or by a safety rule. Without these events, such a message would vanish from the history.
"""

from datetime import datetime

from crewlet.broker.queue.decode import conversation_identity, event_of
from crewlet.events import Event, types
from crewlet.events.bodies import Guard, TurnGuardBreach, TurnTriggerSkipped
from crewlet.events.ids import derived_id
from crewlet.turns.pending import PendingTurn
from crewlet.turns.services import Services


def trigger_skipped(
    trigger: Event,
    handle: str,
    *,
    reason: str,
    turn_id: str,
    completed_at: datetime,
    at: datetime,
) -> Event:
    """Build the event for a skipped trigger, in its trace and with a repeatable id."""
    body = TurnTriggerSkipped(
        agent_role=handle,
        trigger_id=trigger.id,
        reason=reason,
        worked_by=turn_id,
        completed_at=completed_at,
    )
    return Event.new(
        types.TURN_TRIGGER_SKIPPED,
        id=derived_id(trigger.id, handle, "skipped", turn_id),
        at=at,
        trace=trigger.trace.child(),
        body=body,
    )


class GuardEvents:
    """Records an abandoned turn: one event for each skipped trigger and one with the reason."""

    def __init__(self, services: Services) -> None:
        self._queue = services.queue
        self._clock = services.clock

    async def announce(self, work: PendingTurn, turn_id: str, guard: Guard, reason: str) -> None:
        triggers = [event_of(message) for message in work.messages]
        for trigger in triggers:
            now = self._clock.now()
            skip = trigger_skipped(
                trigger,
                work.seat.handle,
                reason=reason,
                turn_id=turn_id,
                completed_at=now,
                at=now,
            )
            await self._queue.record(skip)
        await self.breach(work, turn_id, guard, reason)

    async def breach(self, work: PendingTurn, turn_id: str, guard: Guard, reason: str) -> None:
        """Record only the guard breach of the turn, without skipping its triggers."""
        triggers = [event_of(message) for message in work.messages]
        body = TurnGuardBreach(
            turn_id=turn_id,
            agent_id=work.seat.agent_id,
            agent_role=work.seat.handle,
            triggers=tuple(trigger.id for trigger in triggers),
            guard=guard,
            reason=reason,
            conversation_key=conversation_identity(triggers[0]),
        )
        trace = triggers[0].trace.child()
        breach = Event.new(
            types.TURN_GUARD_BREACH,
            id=derived_id(turn_id, types.TURN_GUARD_BREACH),
            at=self._clock.now(),
            trace=trace,
            body=body,
        )
        await self._queue.record(breach)
