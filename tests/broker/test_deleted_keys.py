"""The keys of ended questions and runs leave the server."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from crewlet.broker.coordination.store import CHANNELS, RUNS
from crewlet.broker.coordination.sweep import erase_deleted
from tests.broker.real import connected

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(2756)]


def test_old_tombstones_go_and_the_rows_among_them_stay(tmp_path):
    async def main():
        async with connected(tmp_path, memory=False) as client:
            store = client.store
            for bucket in (CHANNELS, RUNS):
                await store.put(bucket, "oldest", b"1")
                for number in range(20):
                    await store.put(bucket, f"k{number}", b"2")
                    if number != 7:
                        await store.delete(bucket, f"k{number}")
                await store.put(bucket, "newest", b"3")

                await erase_deleted(store, bucket, datetime.now(UTC) + timedelta(days=7))
                assert len(await store.names(bucket, "")) == 22
                await erase_deleted(store, bucket, datetime.now(UTC) + timedelta(days=9))
                assert sorted(await store.names(bucket, "")) == ["k7", "newest", "oldest"]
                assert [one.value for one in await store.list(bucket)] == [b"2", b"3", b"1"]
                await store.create(bucket, "k0", b"again")

    asyncio.run(main())
