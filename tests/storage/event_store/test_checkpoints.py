"""The store syncs little at a time, because the broker's syncs wait for the same disk."""

import asyncio

import pytest

from crewlet.events import encode
from crewlet.storage.event_store.store import EventStore
from tests.storage.event_store.samples import SetClock, event


@pytest.mark.real
def test_small_commits_leave_under_a_megabyte_for_one_sync(tmp_path):
    async def main():
        store = EventStore(tmp_path, SetClock())
        try:
            for _ in range(60):
                one = event()
                store.add(one, encode(one))
                await store.flush()
            (log,) = tmp_path.rglob("*.db-wal")
            assert store.health().written == 60
            assert log.stat().st_size < 2**20
        finally:
            await store.stop()

    asyncio.run(main())
