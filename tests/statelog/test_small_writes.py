"""Small commits run on the event loop, and those that sync the disk in the writer's thread."""

import asyncio
import threading

import pytest

from actors.system import SystemClock
from crewlet.storage.statelog import store as store_module
from crewlet.storage.statelog.store import Store
from crewlet.testing.statelog.registers import REGISTERS


@pytest.mark.certifies(690)
def test_the_loop_makes_no_checkpoint_and_the_wal_stays_short(tmp_path, monkeypatch):
    monkeypatch.setattr(store_module, "WAL_PAGES", 20)

    def commit(db):
        size = (tmp_path / "a.db").stat().st_size
        db.execute("INSERT INTO filler VALUES (zeroblob(5000))")
        on_loop = threading.current_thread() is threading.main_thread()
        return on_loop, (tmp_path / "a.db").stat().st_size > size

    async def main():
        store = Store(REGISTERS, tmp_path / "a.db", SystemClock())
        await store.open()
        try:
            await store.write(lambda db: db.execute("CREATE TABLE filler (x)").fetchall())
            made = [await store.write_small(commit) for _ in range(200)]
            assert (tmp_path / "a.db-wal").stat().st_size < 60 * 4096
            slow = asyncio.create_task(store.write(commit))
            await asyncio.sleep(0)
            assert not (await store.write_small(commit))[0]  # behind the thread's job
            await slow
        finally:
            await store.close()
        assert sum(on_loop for on_loop, _ in made) > 100
        assert (False, True) in made and (True, True) not in made

    asyncio.run(main())
