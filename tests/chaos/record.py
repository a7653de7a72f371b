"""Compares the fleet's history with the events that the broker has stored."""

import asyncio
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from msgspec import Struct, field

from crewlet import topics
from tests.chaos.fleet import Fleet
from tests.chaos.tail import Heard, Tail, events_in

MOST_ASKED = 200
"""Missing events whose period is asked about. Any further ones count as not named."""


class Published(Struct, frozen=True):
    """`again`: the other times of its id in the stream. A message that is skipped again after the
    broker's duplicate window gives a second event, and the history's key is time and id."""

    id: str
    type: str
    node: str
    at: datetime
    again: set[datetime] = field(default_factory=set)


class RecordVerdicts(Struct):
    """`named`: missing, and the history says that a killed node has a gap there. `missing`: any
    other missing event. `twice`: listed more often than stored. `counted`: a histogram's total."""

    published: int = 0
    listed: int = 0
    counted: int = 0
    named: int = 0
    missing: list[str] = field(default_factory=list)
    twice: list[str] = field(default_factory=list)

    @property
    def wrong(self) -> list[str]:
        found = [
            f"{len(which)} events {what}: {which[:5]}"
            for what, which in (("not in the record", self.missing), ("listed twice", self.twice))
            if which
        ]
        if self.counted != self.listed:
            found.append(f"the record lists {self.listed} events but counts {self.counted}")
        return found


def judge_record(
    published: Mapping[str, Published], listed: Sequence[str], counted: int, named: set[str]
) -> RecordVerdicts:
    times = Counter(listed)
    absent = [event for event in published.values() if event.id not in times]
    again = Counter({id: len(event.again) for id, event in published.items()})
    return RecordVerdicts(
        published=len(published),
        listed=len(listed),
        counted=counted,
        named=sum(event.id in named for event in absent),
        missing=[f"{e.type} {e.id} of {e.node} at {e.at}" for e in absent if e.id not in named],
        twice=sorted(id for id, count in times.items() if count > 1 + again[id]),
    )


async def check_record(fleet: Fleet, within_s: float = 60.0) -> RecordVerdicts:
    """Read until no event is missing or the time is up: a restarted node may still be refilling."""
    until, deadline = datetime.now(UTC), time.monotonic() + within_s
    published = await _published(fleet, until)
    since = min(event.at for event in published.values()) - timedelta(minutes=10)
    window = {"since": since.isoformat(), "until": until.isoformat()}
    while True:
        listed = await _walk(fleet, window)
        series = await _ask(fleet, "history.series", **window, step_s=300)
        counted = sum(bar["count"] for bar in series["bars"])
        absent = published.keys() - set(listed)
        if (not absent and counted == len(listed)) or time.monotonic() > deadline:
            break
        await asyncio.sleep(3)
    named = {id for id in sorted(absent)[:MOST_ASKED] if await _is_named(fleet, published[id])}
    return judge_record(published, listed, counted, named)


async def _published(fleet: Fleet, until: datetime) -> dict[str, Published]:
    """The events of the nodes in the broker's stream, which is read independently of them."""
    found: dict[str, Published] = {}

    def heard(message: Heard) -> None:
        for body in events_in(message):
            at = datetime.fromisoformat(body["timestamp"])
            if at < until and any(node.name == body["node"] for node in fleet.nodes):
                event = Published(body["id"], body["type"], body["node"], at)
                if (first := found.setdefault(event.id, event)).at != at:
                    first.again.add(at)

    last = (await fleet.client.jetstream(timeout=10).stream_info("CREWLET_EVENTS")).state.last_seq
    tail = Tail(fleet.client, "CREWLET_EVENTS", topics.ALL, heard)
    tail.start()
    try:
        async with asyncio.timeout(900):
            while tail.last < last:
                await asyncio.sleep(0.1)
    finally:
        await tail.stop()
    return found


async def _walk(fleet: Fleet, window: Mapping[str, str]) -> list[str]:
    ids, cursor = list[str](), ""
    while True:
        page = await _ask(fleet, "history.events", **window, limit=500, cursor=cursor)
        ids += [row["id"] for row in page["rows"]]
        if not (cursor := page["cursor"]):
            return ids


async def _is_named(fleet: Fleet, event: Published) -> bool:
    if not any(life.code == -9 for life in fleet.node(event.node).lives):
        return False
    until = event.at + timedelta(microseconds=1)
    page = await _ask(fleet, "history.events", since=event.at.isoformat(), until=until.isoformat())
    return any(
        node["id"] == event.node and node["code"] == "gaps" and "without a stop" in node["error"]
        for node in page["coverage"]["nodes"]
    )


async def _ask(fleet: Fleet, verb: str, **args: Any) -> dict[str, Any]:
    """Repeat a question until every node has answered it."""
    for _ in range(20):
        rows = await fleet.nodes[0].call(verb, **args)
        if rows and all(node["answered"] for node in rows[0]["coverage"]["nodes"]):
            return rows[0]
        await asyncio.sleep(0.5)
    raise AssertionError(f"{verb} is not answered by all nodes: {rows and rows[0]['coverage']}")
