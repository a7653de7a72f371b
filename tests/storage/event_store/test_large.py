"""Pages out of ten million events. It needs 13 GB of disk; `pytest -s` prints the figures.

CREWLET_RECORD_FOLDER names a folder that keeps the events for the next run on the same day.
"""

import asyncio
import os
import shutil
from datetime import UTC, datetime
from pathlib import Path

import psutil
import pytest

from actors.system import SystemClock
from benchmarks import record_data
from benchmarks.record import median_ms
from crewlet.storage.event_store.rows import Filter
from crewlet.storage.event_store.store import EventStore
from tests.clocks import within

EVENTS = 10_000_000
SLOW = {"text that is not there": 1500}
"""The search ends at its time budget."""


@pytest.mark.campaign
@pytest.mark.timed
@pytest.mark.timeout(1800)
def test_pages_take_under_50_ms(tmp_path):
    folder, now = Path(os.environ.get("CREWLET_RECORD_FOLDER", tmp_path)), datetime.now(UTC)

    async def main():
        before = psutil.Process().memory_info().rss
        store = EventStore(folder, SystemClock())
        assert sum(one.count for one in await store.counts(Filter(), 86400)) >= EVENTS
        times = {}
        reads = await record_data.reads(store, now)
        for name, read in reads.items():
            first = await median_ms(read, 1)
            times[name] = await median_ms(read, 3 if name in SLOW else 11)
            print(f"{name}: {times[name]:.1f} ms; the first read {first:.1f} ms")
        assert (await reads["spend of a month"]()).total.rounds > EVENTS / 6
        await store.stop()
        beside = store.health().bytes / EVENTS - record_data.BODY_BYTES
        grown = (psutil.Process().memory_info().rss - before) / 2**20
        print(f"{beside:.0f} bytes an event beside its JSON; memory grew by {grown:.0f} MiB")
        assert {name: ms for name, ms in times.items() if not within(ms, SLOW.get(name, 50))} == {}
        assert beside < 700 and grown < 200

    try:
        if not list(folder.glob("*.db")):
            record_data.fill(folder, EVENTS, 30, now)
        asyncio.run(main())
    finally:
        shutil.rmtree(tmp_path)
