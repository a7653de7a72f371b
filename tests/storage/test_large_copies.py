"""A copy of a database that is larger than SQLite's cache has a right checksum in each page."""

import contextlib

import apsw
import pytest

from crewlet.storage import sqlite
from crewlet.storage.event_store.copies import copy_day
from crewlet.storage.statelog.sqlite import store
from crewlet.storage.upgrade import add_checksums

pytestmark = pytest.mark.certifies(4101)

FILL = """
CREATE TABLE t (x);
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 6000)
INSERT INTO t SELECT printf('%1000d', i) FROM n
"""


def assert_whole(path):
    with contextlib.closing(sqlite.open_reader(path, cache_kib=100)) as db:
        assert db.reserve_bytes() == sqlite.CHECKSUM_BYTES
        assert db.execute("SELECT count(*), sum(length(x)) FROM t").get == (6000, 6_000_000)
        assert db.pragma("integrity_check") == "ok"


def test_a_days_copy_for_a_backup(tmp_path):
    with contextlib.closing(sqlite.open_writer(tmp_path / "day.db")) as db:
        db.execute(FILL)
        copy_day(tmp_path / "day.db", tmp_path / "copy.db")
    assert_whole(tmp_path / "copy.db")


def test_a_state_logs_snapshot(tmp_path, monkeypatch):
    monkeypatch.setattr(store.schema, "checkpoint", lambda tables: None)
    with contextlib.closing(sqlite.open_writer(tmp_path / "log.db")) as db:
        db.execute(FILL)
        store._copy_to(store.ReadTables(db), tmp_path / "copy.db")
    assert_whole(tmp_path / "copy.db")


def test_the_file_of_an_earlier_release(tmp_path):
    with contextlib.closing(apsw.Connection(str(tmp_path / "old.db"))) as db:
        db.execute(FILL)
    add_checksums(tmp_path)
    assert_whole(tmp_path / "old.db")


class FullTemporaryFolder(apsw.VFS):
    def xOpen(self, name, flags):
        if name is None:
            raise apsw.FullError("no room for a temporary file")
        return super().xOpen(name, flags)


def test_a_copy_needs_no_room_in_the_temporary_folder(tmp_path):
    with contextlib.closing(sqlite.open_writer(tmp_path / "day.db")) as db:
        db.execute(FILL)
        db.execute("VACUUM INTO ?", (str(tmp_path / "copy.db"),))
    full = FullTemporaryFolder("full", base="", makedefault=True)
    try:
        sqlite.finish_copy(tmp_path / "copy.db")
    finally:
        full.unregister()
    assert_whole(tmp_path / "copy.db")


def copied_for_a_backup(path):
    copy_day(path, path.with_name("copy.db"))
    return path.with_name("copy.db")


def converted(path):
    add_checksums(path.parent)
    return path


@pytest.mark.certifies(4387)
@pytest.mark.parametrize("copy_of", [copied_for_a_backup, converted])
def test_no_bytes_remain_of_a_text_that_is_erased_from_a_copy(copy_of, tmp_path):
    with contextlib.closing(apsw.Connection(str(tmp_path / "day.db"))) as db:
        db.execute("CREATE TABLE t (x)")
        db.executemany("INSERT INTO t VALUES (?)", [(f"private {n:500}",) for n in range(50)])
    copy = copy_of(tmp_path / "day.db")
    with contextlib.closing(sqlite.open_writer(copy)) as db:
        db.pragma("secure_delete", True)
        db.execute("UPDATE t SET x = 'erased ' || printf('%501d', 0)")
    assert b"private" not in copy.read_bytes()
