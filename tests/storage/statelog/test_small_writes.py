"""Small writes share a commit on the event loop. One that syncs the disk runs in a thread."""

import asyncio
import threading
from contextlib import closing
from dataclasses import replace

import apsw
import pytest

from actors.system import SystemClock
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.sqlite import store as store_module
from crewlet.storage.statelog.sqlite.group_commit import OPEN_S
from crewlet.storage.statelog.sqlite.store import Store
from crewlet.testing.statelog.registers import ADD, BUMP, LIST, REGISTERS, Under
from tests.storage.statelog.replicas import refused, with_fleet


@pytest.mark.real
@pytest.mark.certifies(690)
def test_the_loop_makes_no_checkpoint_and_the_wal_stays_short(tmp_path, monkeypatch):
    monkeypatch.setattr(store_module, "WAL_PAGES", 20)

    def insert(db):
        db.execute("INSERT INTO filler VALUES (zeroblob(5000))")
        return threading.current_thread() is threading.main_thread()

    async def main():
        store = Store(REGISTERS, tmp_path / "a.db", SystemClock())
        await store.open()
        try:
            await store.write(lambda db: db.execute("CREATE TABLE filler (x)").fetchall())
            made, size = [], (tmp_path / "a.db").stat().st_size
            for _ in range(200):
                on_loop = await store.write_small(insert)
                store.group.commit()
                before, size = size, (tmp_path / "a.db").stat().st_size
                made.append((on_loop, size > before))
            assert (tmp_path / "a.db-wal").stat().st_size < 60 * 4096
            slow = asyncio.create_task(store.write(insert))
            await asyncio.sleep(0)
            assert not await store.write_small(insert)  # behind the thread's job
            await slow
        finally:
            await store.close()
        assert sum(on_loop for on_loop, _ in made) > 100
        assert (False, True) in made and (True, True) not in made

    asyncio.run(main())


def committed(path):
    """The position and the rows that another process would find."""
    with closing(apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY)) as db:
        seq = db.execute("SELECT seq FROM log_checkpoint").get
        return seq, dict(db.execute("SELECT key, value FROM register"))


async def grouping(fleet, path, domain=REGISTERS):
    """A node with one committed write of `a`, and one more in an open group."""
    node = await fleet.node("a", domain, path, threads=False)
    await node.write(ADD, "a")
    await node.replica.flush()
    assert (await node.write(ADD, "a")).outcome == "applied"
    assert committed(path) == (1, {"a": 1})
    return node


def fail_commits(node, failing):
    def hook():
        if failing:
            raise apsw.FullError("database or disk is full")
        return False

    node.replica._store._db.set_commit_hook(hook)


@pytest.mark.certifies(690)
@with_fleet
async def test_small_writes_are_read_at_once_and_committed_together_soon(fleet, tmp_path):
    node = await grouping(fleet, tmp_path / "a.db")
    await node.write(ADD, "b")
    assert await node.get("b", "stale") == 1
    assert committed(node.file) == (1, {"a": 1})
    await asyncio.sleep(OPEN_S)
    assert committed(node.file) == (3, {"a": 2, "b": 1})


@pytest.mark.certifies(690)
@pytest.mark.parametrize("cause", ["list", "flush", "snapshot", "stop", "large"])
@with_fleet
async def test_whatever_leaves_the_loop_commits_the_group_first(fleet, tmp_path, cause):
    node = await grouping(fleet, tmp_path / "a.db")
    await {
        "list": lambda: node.replica.read(LIST, Under(), Freshness(level="stale")),
        "flush": node.replica.flush,
        "snapshot": lambda: node.replica.snapshot(tmp_path / "copy.db"),
        "stop": node.replica.stop,
        "large": lambda: node.write(ADD, "b", padding="x" * 20_000),
    }[cause]()
    assert committed(node.file)[1]["a"] == 2


@pytest.mark.certifies(690)
@with_fleet
async def test_after_a_failed_commit_the_copy_steps_back_and_applies_again(fleet, tmp_path):
    node, failing = await grouping(fleet, tmp_path / "a.db"), [True]
    last = await node.write(BUMP, "b", op_id=(op_id := fleet.op_id()))
    fail_commits(node, failing)
    with pytest.raises(apsw.FullError):
        await node.replica.flush()
    stale = await node.answer("a", "stale")
    assert (stale.value, stale.position.seq, node.replica.checkpoint.seq) == (1, 1, 1)
    await asyncio.sleep(1)
    assert "disk is full" in node.replica.health().problem
    await refused("behind", node.get("b", "session", min_position=last.position))
    await refused("behind", node.get("b"))
    failing.clear()
    await asyncio.sleep(6)
    assert await node.write(BUMP, "b", op_id=op_id) == last
    assert committed(node.file) == (3, {"a": 2, "b": 1})


@pytest.mark.certifies(690)
@pytest.mark.parametrize(
    "statement", ["SELECT no_such_column", "INSERT OR ROLLBACK INTO register VALUES ('x', NULL)"]
)
@with_fleet
async def test_a_record_that_fails_in_a_group_loses_no_earlier_one(fleet, tmp_path, statement):
    def buggy(tables, stored):
        applied = REGISTERS.apply(tables, stored)
        if stored.position.seq == 3:
            tables.execute(statement)
        return applied

    node = await grouping(fleet, tmp_path / "a.db", replace(REGISTERS, apply=buggy))
    assert (await node.write(ADD, "b")).outcome == "pending"
    await node.write(ADD, "c")
    await node.replica.flush()
    assert committed(node.file) == (4, {"a": 2, "c": 1})
    assert node.replica.checkpoint.retained == 1
