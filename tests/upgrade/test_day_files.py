"""The history of events that the last release has stored keeps its counts of deliveries."""

import asyncio
import subprocess
import sys
from datetime import UTC, datetime

import pytest

from actors.system import SystemClock
from crewlet import Node
from crewlet.company import parse_company
from crewlet.events import Event, Trace
from crewlet.events.bodies import InboundDelivery, NotificationSkipped
from crewlet.storage.event_store import rows
from crewlet.storage.event_store.copies import restored_folder
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.event_store.upgrade import convert_day_files
from tests.released.checkout import LAST_RELEASE, checkout, environment

pytestmark = pytest.mark.certifies(4341)

OLD = """
import asyncio, sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from actors.system import SystemClock
from crewlet.events import Event, Trace
from crewlet.events.bodies import InboundDelivery, NotificationSkipped
from crewlet.storage.event_store.store import EventStore

async def main():
    store = EventStore(Path(sys.argv[1]), SystemClock(), threads=False)
    bodies = [
        InboundDelivery(vendor="github", delivery="d", event="issues", size=1, woken=woken)
        for woken in (("dev",), (), ())
    ]
    bodies.append(NotificationSkipped(reason="no recipient", detail="ada: a person"))
    for days in (0, 2):
        at = datetime.now(UTC) - timedelta(days=days)
        for body in bodies:
            store.add(Event.new(body.TYPE, at=at, trace=Trace.root(), source="github", body=body))
    await store.stop()

asyncio.run(main())
"""


async def counts_in(store):
    counts = {}
    for one in await store.deliveries(0, 2**60):
        counts[one.kind, one.reason] = counts.get((one.kind, one.reason), 0) + one.count
    await store.stop()
    return counts


@pytest.mark.real
@pytest.mark.parametrize("is_restored", [False, True])
def test_the_counts_of_the_last_release_stay(is_restored, tmp_path):
    data = tmp_path / "data"
    data.mkdir(mode=0o700)
    node = Node(
        parse_company("{name: T, roles: [{name: dev}]}"), turn=lambda turn: "", data=data, web=False
    )
    folder = restored_folder(data, node.node_id) if is_restored else data / "record"
    env = environment(checkout(tmp_path / "old", LAST_RELEASE))
    subprocess.run([sys.executable, "-c", OLD, folder], cwd=tmp_path, env=env, check=True)

    async def main():
        for _ in range(2):
            async with node:
                pass
        return await counts_in(EventStore(data / "record", SystemClock(), threads=False))

    assert asyncio.run(main()) == {
        ("woke", ""): 2,
        ("quiet", ""): 4,
        ("dropped", "no recipient"): 2,
    }


def test_the_counts_need_no_summary(monkeypatch):
    monkeypatch.setattr(rows, "summary_of", lambda event, seat: "reworded")
    quiet = InboundDelivery(vendor="github", delivery="d", event="issues", size=1)

    async def main():
        store, now = EventStore(None, SystemClock()), datetime.now(UTC)
        for body in (quiet, NotificationSkipped(reason="no recipient")):
            store.add(Event.new(body.TYPE, at=now, trace=Trace.root(), source="github", body=body))
        return await counts_in(store)

    assert asyncio.run(main()) == {("quiet", ""): 1, ("dropped", "no recipient"): 1}


def test_a_damaged_file_is_left_to_the_event_store(tmp_path):
    (tmp_path / "record").mkdir()
    damaged = tmp_path / "record" / "2026-01-01.db"
    damaged.write_bytes(b"no database" * 1000)
    convert_day_files(tmp_path)
    assert damaged.read_bytes() == b"no database" * 1000
