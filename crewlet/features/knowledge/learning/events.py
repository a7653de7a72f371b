"""Publishes the events of learning."""

from crewlet.events import Event, Trace
from crewlet.events.event_type import Body
from crewlet.framework.feature import Host
from crewlet.turns.contract.turn import Turn


def publish(host: Host, body: Body, turn: Turn | None = None) -> None:
    """Record an event in the background, below the turn's span or else the current one."""
    trace = Trace.below_current() if turn is None else Trace.joined(turn.traceparent)
    host.queue.record_soon(Event.new(body.TYPE, at=host.clock.now(), trace=trace, body=body))
