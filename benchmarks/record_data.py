"""Fills an event store in bulk, and lists the reads that are timed on it.

The rows are made in SQL, in the product's tables, because the writer would need too long for ten
million. A turn has five events with random ids, and one turn in a hundred fails.
"""

import itertools
import re
from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Final

import apsw

from actors.system import SystemClock
from crewlet.storage.event_store.day_files import DayFiles
from crewlet.storage.event_store.rows import Filter, Key, micros
from crewlet.storage.event_store.schema import DAY, HOUR, MINUTE, TABLES
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.history.arguments import SpendArgs
from crewlet.storage.history.coverage import Member
from crewlet.storage.history.local import LocalHistory
from crewlet.storage.history.reader import FleetHistory
from crewlet.storage.history.scatter import Scatter

SEATS: Final = 3000
BODY_BYTES: Final = 600

_UUID: Final = (
    "lower(printf('%s-%s-%s-%s-%s', hex(randomblob(4)), hex(randomblob(2)), hex(randomblob(2)), "
    "hex(randomblob(2)), hex(randomblob(6))))"
)
_FILL: Final = f"""
CREATE TEMP TABLE kind (k INTEGER PRIMARY KEY, type, category);
INSERT INTO kind VALUES (0, 'external_notification', 'notification'),
  (1, 'agent_turn_started', 'system'), (2, 'agent_phase_started', 'system'),
  (3, 'agent_phase_completed', 'system'), (4, 'agent_turn_completed', 'system');
CREATE TEMP TABLE turns AS WITH RECURSIVE c(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM c
  LIMIT :turns) SELECT n, {_UUID} AS turn, randomblob(16) AS trace,
  printf('seat-%04d', n * 7 % {SEATS}) AS seat, 'acme/app#' || (n * 7 % 6000) AS item FROM c;
INSERT INTO event SELECT NULL, :start + (n * 5 + k) * :gap, {_UUID}, type, category, seat,
  iif(k = 0, 'github', NULL), seat, trace, randomblob(8), randomblob(8), iif(k > 0, turn, NULL),
  iif(k IN (2, 3), NULL, 'github:' || item), 'node-1', k = 4 AND n % 100 = 0,
  seat || ': ' || replace(type, '_', ' ') || ' for ' || item, iif(k = 1, 'github ' || item, NULL),
  NULL FROM turns CROSS JOIN kind;
INSERT INTO body SELECT no, CAST(printf('{{"id":"%s","type":"%s",%s"text":"%.*c"}}', id, type,
  '"timestamp":"2026-01-01T00:00:00Z",', {BODY_BYTES - 125}, 'a') AS BLOB) FROM event;
INSERT INTO origin VALUES ('node-1');
INSERT INTO tally SELECT at - at % {MINUTE}, type, category, failed, count(*) FROM event
  GROUP BY 1, 2, 3, 4;
INSERT INTO hour_tally SELECT at - at % {HOUR}, type, category, failed, sum(events) FROM tally
  GROUP BY 1, 2, 3, 4;
INSERT INTO spend SELECT :start + (n * 5 + 3) * :gap, seat, 'model', 'github ' || item,
  1, 900, 100, 0, 0.001, 0 FROM turns;
INSERT INTO day_spend SELECT seat, model, item, sum(rounds), sum(input), sum(output), 0,
  sum(cost), 0 FROM spend GROUP BY 1, 2, 3;
"""
_INDEX: Final = re.compile(r"CREATE (?:UNIQUE )?INDEX [^;]*;")


def fill(folder: Path, events: int, days: int, now: datetime) -> None:
    """Spread the events evenly over the whole days before `now`."""
    folder.mkdir(mode=0o700, exist_ok=True)
    turns, today = -(-events // (5 * days)), micros(now) // DAY
    for day in range(today - days, today):
        db = apsw.Connection(str(DayFiles(folder).path(day)))
        for name, value in (("journal_mode", "OFF"), ("synchronous", "OFF"), ("temp_store", 2)):
            db.pragma(name, value)
        db.execute(_INDEX.sub("", TABLES))
        db.execute(_FILL, {"turns": turns, "start": day * DAY, "gap": DAY // (5 * turns)})
        db.execute("".join(_INDEX.findall(TABLES)))
        db.pragma("journal_mode", "WAL")
        db.close()


def _history(store: EventStore) -> FleetHistory:
    """Return the history of a fleet of one node."""
    clock = SystemClock()
    local = LocalHistory(store, clock.monotonic)

    async def no_peer(peer: str, body: bytes, within_s: float) -> Sequence[bytes]:
        return ()

    return FleetHistory(
        lambda: Scatter("node-1", local, no_peer, clock, [Member("node-1")]), clock.monotonic
    )


async def reads(store: EventStore, now: datetime) -> dict[str, Callable[[], Awaitable[Any]]]:
    """Return the reads behind the dashboard's pages. They look for rows of two weeks ago."""
    middle = Key(micros(now - timedelta(days=14)), "")
    (old,), _ = await store.page(Filter(type="agent_turn_completed", failed=True), middle, 1)
    month = now - timedelta(days=29)
    filters = {
        "newest": Filter(),
        "seat": Filter(seat=old.seat),
        "seat and type": Filter(seat=old.seat, type=old.type),
        "type": Filter(type=old.type),
        "category": Filter(category="notification"),
        "conversation": Filter(conversation=old.conversation),
        "failed": Filter(failed=True),
        "seat and failed": Filter(seat=old.seat, failed=True),
        "turn": Filter(turn=old.turn_id),
        "another node": Filter(node="node-2"),
    }

    async def turns(wanted: Filter) -> Any:
        keys, _ = await store.turn_starts(wanted)
        return await store.turn_events([key.id for key in keys])

    history, minutes = _history(store), itertools.count()

    def spend() -> Awaitable[Any]:
        """Read the whole page. Its period moves, as in a dashboard that is left open."""
        return history.spend(SpendArgs(since=month + timedelta(minutes=next(minutes))))

    return {
        **{name: lambda f=wanted: store.page(f) for name, wanted in filters.items()},
        "two weeks back": lambda: store.page(Filter(), middle),
        "event by id": lambda: store.event(old.id),
        "trace": lambda: store.trace(old.trace_id),
        "50 turns": lambda: turns(Filter()),
        "50 turns of a seat": lambda: turns(Filter(seat=old.seat)),
        "histogram of a day": lambda: store.counts(Filter(since=now - timedelta(days=2)), 1800),
        "histogram of a month": lambda: store.counts(Filter(since=month), 86400),
        "spend of a month": spend,
        "text that is not there": lambda: store.page(Filter(text="no such text")),
    }
