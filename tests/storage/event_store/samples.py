"""A clock that tests set, and events for the store."""

from datetime import UTC, datetime, timedelta

from crewlet.events import Event, Trace, types
from crewlet.storage.event_store.rows import Filter

NOON = datetime(2026, 12, 24, 12, tzinfo=UTC)


class SetClock:
    def __init__(self):
        self.wall, self.steady = NOON, 0.0

    def now(self):
        return self.wall

    def monotonic(self):
        return self.steady

    def wait(self, seconds):
        self.wall += timedelta(seconds=seconds)
        self.steady += seconds


def event(
    kind=types.AGENT_TURN_STARTED, *, at=NOON, id="", trace=None, node="n1", source="", **body
):
    trace = trace or Trace.root()
    return Event.new(kind, at=at, id=id, trace=trace, source=source, body=body).stamped(node)


async def walk(read, wanted=None, limit=500):
    """Return all rows of `store.page` or `store.turn_starts`."""
    found, before = [], None
    while True:
        rows, before = await read(wanted or Filter(), before, limit)
        found += rows
        if before is None:
            return found
