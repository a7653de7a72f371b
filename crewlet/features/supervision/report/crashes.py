"""Finds the crashes of nodes for the report: each start that follows no clean stop. No I/O."""

from collections.abc import Iterable
from datetime import datetime

from crewlet.events import Event, types


def crashes_since(since: datetime, events: Iterable[Event]) -> list[datetime]:
    """`events` are starts, stops and operators' acts.

    A drained node counts as stopped: the backup of a planned move is made before the stop."""
    serving = set()
    crashes = []
    for event in sorted(events, key=lambda one: one.timestamp):
        verb = event.value("verb", str, "") if event.value("outcome", str, "") == "done" else ""
        if event.type == types.ORG_STARTED and event.node in serving and event.timestamp >= since:
            crashes.append(event.timestamp)
        if event.type == types.ORG_STARTED or verb == "node.undrain":
            serving.add(event.node)
        elif event.type == types.ORG_STOPPED or verb == "node.drain":
            serving.discard(event.node)
    return crashes
