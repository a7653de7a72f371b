"""The applier under faults of disk and broker, and the copy's file."""

import asyncio
import dataclasses
import threading

import apsw
import pytest
from msgspec.structs import replace

from actors.system.clock import SystemClock
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy import applier
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.position import NEVER
from crewlet.storage.statelog.schema import UnusableFile
from crewlet.storage.statelog.sqlite import store
from crewlet.testing.statelog.registers import (
    ADD,
    BUMP,
    GET,
    LIST,
    MULTIPLY,
    OLD_REGISTERS,
    PURGE,
    REGISTERS,
    SET,
    Key,
    Under,
)
from tests.storage.statelog.replicas import STREAM, refused, settle, with_fleet

STALE = Freshness(level="stale")


def full_disk():
    raise apsw.FullError("database or disk is full")


@pytest.mark.certifies(250)
@with_fleet
async def test_a_failing_disk_stalls_the_copy_after_a_minute_and_it_recovers(fleet):
    a, b = await fleet.nodes("ab")
    await a.write(ADD, "k")
    await settle()
    b.file.fault = full_disk
    await a.write(ADD, "k")
    await asyncio.sleep(59)
    assert await b.get("k", "stale") == 1
    await asyncio.sleep(2)
    assert "disk is full" in (await refused("stalled", b.get("k", "stale"))).detail
    await refused("behind", b.write(SET, "other"))
    assert await b.get("k", "consistent_prefix") == 1
    b.file.fault = lambda: None
    await asyncio.sleep(5)
    assert (await b.get("k"), b.replica.health().problem) == (2, "")


@with_fleet
async def test_a_commit_that_does_not_end_stalls_the_copy(fleet, monkeypatch):
    a = await fleet.node("a")
    monkeypatch.setattr(store.Store, "write", lambda *_: asyncio.Event().wait())
    assert (await a.write(ADD, "k")).outcome == "pending"
    await asyncio.sleep(56)
    await refused("stalled", a.get("k", "stale"))


@with_fleet
async def test_a_barrier_needs_no_disk(fleet):
    a = await fleet.node("a")
    await a.write(SET, "k", 5)
    a.file.fault = full_disk
    assert await a.get("k") == 5


@with_fleet
async def test_a_halted_copy_continues_after_an_upgrade(fleet):
    def later_purge(tables, args, deciding):
        return replace(PURGE.decide(tables, args, deciding), v=2)

    a, old = await fleet.node("a"), await fleet.node("old", OLD_REGISTERS)
    await a.write(SET, "k", 5)
    await a.write(dataclasses.replace(PURGE, decide=later_purge), "k")
    assert "upgrade" in (await refused("stalled", old.get("other"))).detail
    await refused("deferred", old.write(SET, "other"))
    assert await old.get("k", "consistent_prefix") == 5
    assert await (await fleet.restart(old)).get("k") is None


@with_fleet
async def test_a_restart_as_a_later_build_applies_retained_records_and_their_wakes(fleet):
    a, old = await fleet.node("a"), await fleet.node("old", OLD_REGISTERS)
    for command, key in ((SET, "k"), (MULTIPLY, "k"), (SET, "other")):
        await a.write(command, key, 3, "dev")
    await settle()
    page = await old.replica.wakes(NEVER, 10)
    assert [row.position.seq for row in page.rows] == [1, 3]
    assert (page.first_retained.seq, old.replica.checkpoint.applied_through) == (2, 1)
    new = await fleet.restart(old)
    assert (await new.get("k"), new.replica.digest()) == (9, a.replica.digest())
    assert await new.replica.wakes(NEVER, 10) == await a.replica.wakes(NEVER, 10)
    new.replica.set_floor(3)
    await settle()
    assert [row.position.seq for row in (await new.replica.wakes(NEVER, 10)).rows] == [3]


@with_fleet
async def test_a_copy_that_cannot_commit_stops_pulling(fleet, monkeypatch):
    monkeypatch.setattr(applier, "MAX_WAITING", 10)
    a, b = await fleet.nodes("ab")
    b.file.fault = full_disk
    for _ in range(30):
        await a.write(BUMP, "k")
    assert len(b.replica._applier.progress.waiting) == 10
    b.file.fault = lambda: None
    assert await b.get("k") == 30


@with_fleet
async def test_a_follower_that_is_in_doubt_or_silent_is_replaced(fleet):
    a, b = await fleet.nodes("ab")
    fleet.broker.logs.interrupt()
    await settle()
    b.link.follower.end()
    await a.write(BUMP, "k")
    for _ in range(2):
        await b.beat()
        await asyncio.sleep(15)
    assert (await b.get("k", "stale"), b.link.calls.count("follow")) == (1, 3)


@with_fleet
async def test_a_copy_starts_without_a_broker_and_follows_later(fleet):
    a = await fleet.node("a")
    await a.write(SET, "k", 5)
    fleet.broker.logs.quorum = False
    a = await fleet.restart(a)
    await asyncio.sleep(100)
    answer = await a.answer("k", "stale")
    assert (answer.value, answer.lag) == (5, None)
    assert "does not follow" in (await refused("behind", a.write(ADD, "k"))).detail
    fleet.broker.logs.quorum = True
    await asyncio.sleep(11)
    assert (await a.write(ADD, "k")).result == {"value": 6}


@with_fleet
async def test_records_that_are_trimmed_under_a_follower_are_not_skipped(fleet, tmp_path):
    a, b = await fleet.nodes("ab")
    await a.write(BUMP, "k")
    await settle()
    b.link.follower.pause()
    for _ in range(3):
        await a.write(BUMP, "k")
    fleet.log.purge(4, "")
    b.link.follower.resume()
    await settle()
    await refused("below_floor", b.get("k", "stale"))
    assert b.replica.checkpoint.seq == 1
    assert (await a.replica.snapshot(tmp_path / "copy")).seq == 4
    await a.write(BUMP, "k")
    await b.replica.adopt(tmp_path / "copy")
    assert (await b.get("k"), b.replica.digest()) == (5, a.replica.digest())


@pytest.mark.parametrize("fault", ["restored", "written_past", "deleted", "recreated"])
@with_fleet
async def test_another_log_is_refused_also_after_a_restart(fleet, fault):
    a = await fleet.node("a")
    await a.write(BUMP, "k")
    backup = fleet.broker.logs.copy(STREAM)
    await a.write(BUMP, "k")
    await a.replica.stop()
    await asyncio.sleep(1)
    if fault in ("restored", "written_past"):
        fleet.broker.logs.restore(backup)
    else:
        fleet.broker.logs.delete(STREAM)
    if fault in ("written_past", "recreated"):
        b = await fleet.node("b")
        for _ in range(3):
            await b.write(BUMP, "k")
    for quorum in (True, False):
        fleet.broker.logs.quorum = quorum
        a = await fleet.restart(a)
        await refused("wrong_stream", a.get("k", "consistent_prefix"))
        await refused("wrong_stream", a.write(BUMP, "k"))
        assert a.replica.checkpoint.seq == 2


@with_fleet
async def test_a_barrier_finds_a_restore_that_the_follower_has_not_noticed(fleet):
    a = await fleet.node("a")
    backup = fleet.broker.logs.copy(STREAM)
    await a.write(BUMP, "k")
    a.link.follower.end()
    fleet.broker.logs.restore(backup)
    await refused("wrong_stream", a.get("k"))


@with_fleet
async def test_a_restore_that_lost_only_barriers_is_harmless(fleet):
    a, b = await fleet.nodes("ab")
    await a.write(BUMP, "k")
    backup = fleet.broker.logs.copy(STREAM)
    for _ in range(5):
        await a.get("k")
    fleet.broker.logs.restore(backup)
    await settle()
    await b.write(BUMP, "k")
    assert await a.get("k") == 2


@with_fleet
async def test_a_listener_that_raises_does_not_stop_the_applier(fleet):
    a, heard = await fleet.node("a"), []
    a.replica.add_listener(lambda: 1 / 0)
    remove = a.replica.add_listener(lambda: heard.append(a.replica.checkpoint.seq))
    await a.write(BUMP, "k")
    remove()
    await a.write(BUMP, "k")
    assert heard == [1]


@with_fleet
async def test_files_are_private_and_a_restart_continues_at_the_checkpoint(fleet, tmp_path):
    a = await fleet.node("a", file=tmp_path / "state" / "registers.db")
    await a.write(BUMP, "k")
    await a.replica.snapshot(tmp_path / "state" / "copy")
    modes = {path.name: path.stat().st_mode & 0o777 for path in tmp_path.rglob("*")}
    files = ("copy", "registers.db", "registers.db-wal", "registers.db-shm")
    assert modes == {"state": 0o700, **dict.fromkeys(files, 0o600)}
    await a.write(BUMP, "other")
    fleet.log.purge(2, "")
    assert await (await fleet.restart(a)).get("k") == 1


@with_fleet
async def test_only_light_questions_run_on_the_loop(fleet, tmp_path):
    a = await fleet.node("a", file=tmp_path / "a.db")
    for light in (True, False):
        question = dataclasses.replace(GET, light=light, run=lambda *_: threading.get_ident())
        answer = await a.replica.read(question, Key("k"), STALE)
        assert (answer.value == threading.get_ident()) is light


@with_fleet
async def test_a_question_that_runs_too_long_is_interrupted(fleet, tmp_path):
    class HastyClock(SystemClock):
        def monotonic(self):
            return super().monotonic() * 100

    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n"
    rows = store.Store(REGISTERS, tmp_path / "a.db", HastyClock())
    await rows.open()
    with pytest.raises(Rejected, match="more than 2 s"):
        await rows.read(lambda tables: tables.one(endless))
    assert await rows.read(lambda tables: tables.one("SELECT 1")) == (1,)
    await rows.close()


@pytest.mark.parametrize("found_by", ["open", "read"])
@with_fleet
async def test_a_corrupt_file_is_set_aside_and_rebuilt_from_the_log(fleet, tmp_path, found_by):
    a = await fleet.node("a", file=tmp_path / "a.db")
    await a.write(SET, "k", 5)
    await a.replica.stop()
    data = a.file.read_bytes()
    a.file.write_bytes(
        b"\xff" * 4096 + data[4096:] if found_by == "open" else data[:-4096] + b"\xff" * 4096
    )
    a = await fleet.restart(a)
    if found_by == "read":
        await refused("stalled", a.replica.read(LIST, Under(), STALE))
        await settle()
    assert await a.get("k") == 5
    assert (tmp_path / "a.db.broken").exists()


@with_fleet
async def test_the_file_of_a_newer_version_is_left_alone(fleet, tmp_path):
    a = await fleet.node("a", file=tmp_path / "a.db")
    await a.replica.stop()
    db = apsw.Connection(str(a.file))
    db.pragma("user_version", 3)
    db.close()
    before = a.file.read_bytes()
    a = await fleet.restart(a)
    assert "newer version" in (await refused("stalled", a.get("k", "consistent_prefix"))).detail
    await refused("eviction_unknown", a.write(SET, "k"))
    await a.replica.stop()
    assert a.file.read_bytes() == before


@with_fleet
async def test_a_bad_snapshot_changes_nothing(fleet, tmp_path):
    a = await fleet.node("a", file=tmp_path / "a.db")
    await a.write(SET, "k", 5)
    await a.replica.snapshot(tmp_path / "good")
    good = (tmp_path / "good").read_bytes()
    other = good.replace(STREAM.encode(), STREAM.lower().encode())
    for data in (b"", b"no database" * 500, good[:-4096], good[:-4096] + b"\xff" * 4096, other):
        (tmp_path / "bad").write_bytes(data)
        with pytest.raises(UnusableFile):
            await a.replica.adopt(tmp_path / "bad")
    assert (await a.write(ADD, "k")).result == {"value": 6}
    assert store.inspect(tmp_path / "good", REGISTERS).seq == 1
    assert (await a.replica.adopt(tmp_path / "good")).seq == 1
    assert await a.get("k") == 6
