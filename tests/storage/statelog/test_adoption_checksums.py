"""A peer that could not convert its file sends snapshots without page checksums."""

import asyncio
import contextlib

import apsw
import pytest

from actors.system import SystemClock
from crewlet.storage.statelog import schema
from crewlet.storage.statelog.sqlite import store
from crewlet.testing.statelog.registers import REGISTERS

pytestmark = pytest.mark.certifies(4101)


def fill(db, rows):
    schema.prepare(db, REGISTERS)
    with db:
        values = ((f"{number:0800}", number) for number in range(rows))
        db.executemany("INSERT INTO register VALUES (?, ?)", values)


def count(tables):
    return tables.db.execute("SELECT count(*) FROM register").get


@pytest.fixture
def snapshot(tmp_path):
    with contextlib.closing(apsw.Connection(str(tmp_path / "snapshot.db"))) as db:
        fill(db, 50)
    return tmp_path / "snapshot.db"


@contextlib.asynccontextmanager
async def opened(path):
    own = store.Store(REGISTERS, path, SystemClock(), threads=False)
    await own.open()
    try:
        await own.write(lambda db: db.pragma("wal_checkpoint", "TRUNCATE"))
        yield own
    finally:
        await own.close()


def test_a_checkpoint_during_a_read_does_not_damage_the_adopted_rows(snapshot, tmp_path):
    path = tmp_path / "own.db"

    async def adopt():
        async with opened(path) as own:
            await own.replace_by(snapshot)
            with contextlib.closing(apsw.Connection(str(path))) as reader, reader:
                assert count(schema.ReadTables(reader)) == 50
                # This changes the first page, so the checkpoint writes the others before it.
                await own.write(lambda db: db.execute("CREATE TABLE more (x)"))
                await own.write(lambda db: db.pragma("wal_checkpoint", "PASSIVE"))
            assert await own.read(count) == 50

    asyncio.run(adopt())
    store.inspect(path, REGISTERS)


def test_the_copy_is_still_read_after_such_a_snapshot_was_refused(snapshot, tmp_path):
    snapshot.write_bytes(snapshot.read_bytes()[:-8192])

    async def adopt():
        async with opened(tmp_path / "own.db") as own:
            with pytest.raises(schema.UnusableFile):
                await own.replace_by(snapshot)
            assert await own.read(count) == 0

    asyncio.run(adopt())
