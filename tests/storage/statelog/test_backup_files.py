"""A damaged backup is found, and a restore keeps the file that it replaces."""

import json
from datetime import UTC, datetime

import pytest
from click.testing import CliRunner

from crewlet.broker import snapshots
from crewlet.cli.fleet.backup import restore
from crewlet.errors import NodeRefused
from crewlet.storage.statelog.retention import backup, files
from crewlet.storage.statelog.retention.backup import BackedUpLog, BadBackup, Manifest
from crewlet.storage.statelog.schema import UnusableFile
from crewlet.storage.statelog.sqlite import store
from crewlet.testing.statelog.registers import NAME, REGISTERS
from tests.storage.statelog.kept import with_keepers

DOMAINS = {NAME: REGISTERS}


async def backed_up(fleet, member, folder):
    folder.mkdir()
    path = backup.file_of(folder, NAME)
    at = await member.replica.snapshot(path)
    entry = BackedUpLog(
        log=NAME,
        position=at.position,
        identity=at.identity,
        until=None,
        bytes=path.stat().st_size,
        sha256=files.sha256(path),
    )
    manifest = Manifest(version="1", node="a", created=fleet.clock.now(), logs=(entry,))
    backup.write_manifest(folder, manifest)
    return entry


@pytest.mark.parametrize(
    ("file", "change", "message"),
    [
        (f"{NAME}.db", lambda old: old[:-1] + b"\x01", "digest"),
        (f"{NAME}.db", None, "unusable"),
        (backup.MANIFEST, None, "not a finished backup"),
        (backup.MANIFEST, lambda old: old[:40], "damaged"),
        (backup.MANIFEST, lambda old: old.replace(b'"seq": 1', b'"seq": 2'), "ends at"),
        (backup.MANIFEST, lambda old: old.replace(NAME.encode(), b"../x"), "damaged"),
        (backup.MANIFEST, lambda old: json.dumps({"format": 2}).encode(), "newer version"),
    ],
)
@with_keepers
async def test_verify_finds_damage(fleet, tmp_path, file, change, message):
    a, folder = await fleet.node("a"), tmp_path / "backup"
    await a.add()
    await backed_up(fleet, a, folder)
    backup.verify(folder, DOMAINS)
    path = folder / file
    path.unlink() if change is None else path.write_bytes(change(path.read_bytes()))
    with pytest.raises(BadBackup, match=message):
        backup.verify(folder, DOMAINS)


@pytest.mark.certifies(276)
@with_keepers
async def test_a_restore_sets_the_file_of_a_killed_node_aside_with_its_wal(fleet, tmp_path):
    live, state, folder = tmp_path / "live.db", tmp_path / "state", tmp_path / "backup"
    a = await fleet.node("a", file=live)
    await a.add(2)
    entry = await backed_up(fleet, a, folder)
    await a.add(3)
    await a.replica.flush()
    state.mkdir()
    for suffix in ("", "-wal"):  # as a kill leaves them
        (state / f"{NAME}.db{suffix}").write_bytes((tmp_path / f"live.db{suffix}").read_bytes())
    await a.stop()
    with pytest.raises(NodeRefused, match="--replace"):
        backup.check_replaceable(state, REGISTERS)
    aside = backup.restore(folder, entry, state, fleet.clock.now(), lambda size: None)
    assert store.inspect(aside, REGISTERS).seq == 5
    assert store.inspect(backup.file_of(state, NAME), REGISTERS).seq == 2
    a = await fleet.node("a", file=backup.file_of(state, NAME))
    assert await a.get("a") == 5


@pytest.mark.parametrize("place", ["restore", "restore/monday"])
def test_a_backup_in_the_folder_for_staged_streams_is_not_deleted(tmp_path, place):
    (folder := tmp_path / place).mkdir(parents=True)
    manifest = Manifest(version="1", node="a", created=datetime.now(UTC), logs=())
    backup.write_manifest(folder, manifest)
    with pytest.raises(NodeRefused, match="move"):
        backup.stage(folder, manifest, tmp_path, print)
    assert backup.read_manifest(folder) == manifest


@pytest.mark.parametrize(("lost", "is_staged"), [("runs", True), ("ownership", False)])
def test_streams_are_restored_only_with_the_leases_that_they_name(tmp_path, lost, is_staged):
    now = datetime.now(UTC)
    (path := snapshots.file_of(tmp_path, "A")).touch()
    copy = snapshots.StreamCopy(stream="A", at=now, messages=0, bytes=0, sha256=files.sha256(path))
    parts = {"logs": (), "streams": (copy,), "missing": {f"KV_crewlet_{lost}": "a bad block"}}
    manifest = Manifest(version="1", node="a", created=now, began=now, **parts)
    backup.write_manifest(tmp_path, manifest)
    result = CliRunner().invoke(restore, [str(tmp_path), "--data", str(tmp_path / "data")])
    assert result.exit_code == 0 and f"all but KV_crewlet_{lost}" in result.stderr
    assert (tmp_path / "data" / snapshots.RESTORE_FOLDER).exists() == is_staged


def test_a_damaged_day_of_events_is_named_and_leaves_no_file(tmp_path):
    (source := tmp_path / "2026-01-01.db").write_text("no database" * 100)
    (folder := tmp_path / "backup").mkdir()
    with pytest.raises(UnusableFile, match="2026-01-01"):
        backup.copy_of_day(source, folder)
    assert not list(folder.iterdir())
