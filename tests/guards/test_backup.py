"""A damaged backup replaces nothing, and a restore that stops between two writes loses no file."""

import itertools
from contextlib import closing
from types import SimpleNamespace

import apsw
import pytest

from crewlet.broker.snapshots import MANIFEST_FILE, RESTORE_FOLDER, StreamCopy
from crewlet.errors import NodeRefused
from crewlet.storage.statelog.retention import backup, files
from crewlet.storage.statelog.retention.backup import BadBackup, Manifest
from crewlet.storage.statelog.schema import UnusableFile
from crewlet.testing.statelog.registers import NAME, REGISTERS, SET
from tests.inbound.inbound_bench import START
from tests.storage.statelog.replicas import with_fleet

DOMAINS = {NAME: REGISTERS}
PARTS = {f"{NAME}.db": "state", "JOBS.stream": RESTORE_FOLDER, "2026-03-01.db": "record.of-a"}
OLD = {f"{NAME}.db": b"old rows", f"{NAME}.db-wal": b"old commits"}


@pytest.fixture(autouse=True)
def synced(monkeypatch):
    paths = []
    monkeypatch.setattr(files, "sync", paths.append)
    return paths


async def copy_of(member, folder, finding=""):
    own = SimpleNamespace(finding=finding, error="it does not fit")
    scratch = files.SnapshotFolder(None, NAME)
    keeper = SimpleNamespace(replica=member.replica, position=lambda: own, scratch=scratch)
    backup.make_folder(folder)
    return await backup.copy_of(keeper, folder)


async def backed_up(fleet, root):
    member, folder = await fleet.node("a"), root / "backups/of/monday"
    await member.write(SET, "k", 1)
    log, fault = await copy_of(member, folder)
    assert log.until and not fault
    (root / "record").mkdir()
    with closing(apsw.Connection(str(root / "record/2026-03-01.db"))) as db:
        db.execute("CREATE TABLE event (id)")
    days = tuple(backup.copy_of_day(one, folder) for one in backup.days_in(root))
    (path := folder / "JOBS.stream").write_bytes(b"mail")
    stream = StreamCopy(stream="JOBS", at=START, messages=1, bytes=4, sha256=files.sha256(path))
    parts = {"logs": (log,), "streams": (stream,), "days": days}
    backup.write_manifest(folder, Manifest(version="1", node="a", created=START, **parts))
    return folder, backup.verify(folder, DOMAINS)


def old_node(data):
    (data / "state").mkdir(parents=True)
    for name, content in (OLD | {f"{NAME}.search.db": b"old index"}).items():
        (data / "state" / name).write_bytes(content)
    return data


def restore(folder, manifest, data):
    backup.stage(folder, manifest, data, int)
    backup.restore(folder, manifest.logs[0], data / "state", START, int)


def restored(folder, data):
    paths = (data / place / name for name, place in PARTS.items())
    return {
        p.name for p in paths if p.exists() and p.read_bytes() == (folder / p.name).read_bytes()
    }


@pytest.mark.parametrize("part", PARTS)
@with_fleet
async def test_no_damaged_part_is_put_to_use(fleet, tmp_path, part, synced):
    folder, manifest = await backed_up(fleet, tmp_path)
    assert {f"{NAME}.db", "2026-03-01.db", backup.MANIFEST} <= {path.name for path in synced}
    (folder / part).write_bytes(b"damaged")
    with pytest.raises(BadBackup, match="digest"):
        backup.verify(folder, DOMAINS)
    with pytest.raises(BadBackup, match="changed while"):
        restore(folder, manifest, data := old_node(tmp_path / "data"))
    assert {name: (data / "state" / name).read_bytes() for name in OLD} == OLD
    assert (data / RESTORE_FOLDER / MANIFEST_FILE).exists() == (part in OLD)
    (folder / part).unlink()
    with pytest.raises(BadBackup, match="unusable"):
        backup.verify(folder, DOMAINS)
    with pytest.raises(BadBackup, match="upgrade"):
        backup.verify(folder, {})


@with_fleet
async def test_a_restore_that_stops_at_any_sync_leaves_no_half_in_use(fleet, tmp_path, monkeypatch):
    folder, manifest = await backed_up(fleet, tmp_path)
    for syncs in itertools.count():
        data = old_node(tmp_path / str(syncs))
        left = [None] * syncs
        monkeypatch.setattr(files, "sync", lambda path, left=left: left.pop())
        monkeypatch.setattr("crewlet.common.disk.flush", lambda paths, left=left: left.pop())
        try:
            restore(folder, manifest, data)
            break
        except IndexError:
            done = restored(folder, data)
        assert (data / RESTORE_FOLDER / MANIFEST_FILE).exists() == (syncs >= 3), (
            "the parts and the plan come first"
        )
        contents = {path.read_bytes() for path in (data / "state").iterdir()}
        assert contents >= set(OLD.values())
        if f"{NAME}.db" in done:
            assert b"old index" not in contents and not (data / f"state/{NAME}.db-wal").exists()
        left += [None] * 99
        restore(folder, manifest, data)
        assert restored(folder, data) == set(PARTS)
    assert syncs == 7


@with_fleet
async def test_only_a_copy_without_records_is_replaced_unasked(fleet, tmp_path):
    member = await fleet.node("a")
    await copy_of(member, tmp_path / "empty")
    await member.write(SET, "k", 1)
    assert (await copy_of(member, tmp_path / "filled", "ahead"))[1] == "it does not fit"
    for state in ("missing", "empty", old_node(tmp_path / "damaged") / "state"):
        backup.check_replaceable(tmp_path / state, REGISTERS)
    with pytest.raises(NodeRefused, match="--replace"):
        backup.check_replaceable(tmp_path / "filled", REGISTERS)


@with_fleet
async def test_a_damaged_copy_does_not_become_a_backup(fleet, tmp_path):
    async def damaged(path):
        path.write_bytes(b"damaged" * 999)

    member = await fleet.node("a")
    member.replica.snapshot = damaged
    with pytest.raises(UnusableFile):
        await copy_of(member, tmp_path / "backup")
    assert not any((tmp_path / "backup").iterdir())
