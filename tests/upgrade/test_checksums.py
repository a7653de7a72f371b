"""SQLite files without page checksums get them at a start, and lose nothing."""

import asyncio
import contextlib
import shutil
import subprocess
import sys
from pathlib import Path

import apsw
import pytest
from structlog.testing import capture_logs

from crewlet.storage import sqlite
from crewlet.storage.upgrade import add_checksums
from tests.broker.test_damaged_files import COMPANY, running
from tests.released.checkout import LAST_RELEASE, checkout, environment

pytestmark = pytest.mark.certifies(4101)

OLD = """
import asyncio, sys
from pathlib import Path
from actors.admin import AdminClient
from crewlet import Node
from crewlet.company import parse_company

async def main(data):
    async with Node(parse_company(sys.argv[2]), turn=lambda turn: "", data=data, web=False) as node:
        new = {"verb": "work.new", "args": {"title": "Pay 100 euros"}}
        await AdminClient(data).acall("state.write", new)
        search = {"verb": "work.ls", "args": {"text": "euros"}}
        await AdminClient(data).acall("state.read", search)
        await node.request("dev", "Pay 100 euros", conversation="ada")

asyncio.run(main(Path(sys.argv[1])))
"""


@pytest.fixture
def old(tmp_path):
    """A file as a killed node leaves it: its last row is only in the write-ahead log."""
    (tmp_path / "live").mkdir()
    with contextlib.closing(apsw.Connection(str(tmp_path / "live/a.db"))) as db:
        db.pragma("journal_mode", "WAL")
        db.execute("CREATE TABLE t (x); INSERT INTO t VALUES ('Pay 100'); PRAGMA user_version = 7")
        db.pragma("wal_checkpoint", "TRUNCATE")
        db.execute("INSERT INTO t VALUES ('last')")
        shutil.copytree(tmp_path / "live", tmp_path / "killed")
    return tmp_path / "killed/a.db"


def read(path):
    with contextlib.closing(sqlite.open_reader(path, cache_kib=100)) as db:
        return db.pragma("user_version"), [x for (x,) in db.execute("SELECT x FROM t")]


def assert_converted(path):
    assert [one.name for one in path.parent.iterdir()] == ["a.db"]
    assert path.stat().st_mode & 0o777 == 0o600
    assert read(path) == (7, ["Pay 100", "last"])
    path.write_bytes(path.read_bytes().replace(b"Pay 100", b"Pay 900"))
    with pytest.raises(apsw.Error) as raised:
        read(path)
    assert sqlite.is_corrupt(raised.value)


def test_a_file_is_converted_once(old):
    add_checksums(old.parent)
    inode = old.stat().st_ino
    add_checksums(old.parent)
    assert old.stat().st_ino == inode
    assert_converted(old)


@pytest.mark.parametrize("error", [SystemExit, OSError], ids=["killed", "full disk"])
@pytest.mark.parametrize("at", [(sqlite, "open_writer"), (Path, "replace")], ids=["copy", "rename"])
def test_an_interrupted_conversion_loses_nothing_and_is_repeated(at, error, old, monkeypatch):
    def fail(*_):
        raise error

    with monkeypatch.context() as patch, contextlib.suppress(SystemExit):
        patch.setattr(*at, fail)
        add_checksums(old.parent)
    assert read(old) == (7, ["Pay 100", "last"])
    add_checksums(old.parent)
    assert_converted(old)


def test_a_file_that_another_program_reads_waits_for_the_next_start(old, monkeypatch):
    monkeypatch.setattr(sqlite, "BUSY_MS", 0)
    with contextlib.closing(apsw.Connection(str(old))) as other, capture_logs() as logged:
        other.execute("SELECT * FROM t").fetchall()
        add_checksums(old.parent)
    assert logged[-1]["event"] == "checksums_not_added"
    add_checksums(old.parent)
    assert_converted(old)


@pytest.mark.real
def test_a_wrong_byte_in_what_the_last_release_stored_is_never_served(tmp_path):
    data, env = tmp_path / "data", environment(checkout(tmp_path / "old", LAST_RELEASE))
    subprocess.run([sys.executable, "-c", OLD, data, COMPANY], cwd=tmp_path, env=env, check=True)

    async def start():
        async with running(data, []) as one:
            item = await one.ask("state.read", verb="work.show", args={"key": "ENG-1"})
            found = await one.ask("state.read", verb="work.ls", args={"text": "euros"})
            assert "Pay 100 euros" in str(item) and "ENG-1" in str(found)
            assert "Pay 100 euros" in str(await one.node.history("dev", "ada"))

    asyncio.run(start())
    stored = [*data.glob("record/*"), *data.glob("state/*.*")]
    files = [path for path in stored if b"100 euros" in path.read_bytes()]
    kinds = {(path.parent.name, path.suffix) for path in files}
    assert kinds >= {("record", ".db"), ("state", ".db")}
    index = sqlite.open_reader(data / "state/tracker.search", cache_kib=100)
    with contextlib.closing(index):
        assert index.pragma("page_count") and index.reserve_bytes() == sqlite.CHECKSUM_BYTES
    for path in files:
        path.write_bytes(path.read_bytes().replace(b"100 euros", b"900 euros"))
        db = sqlite.open_reader(path, cache_kib=100)
        with contextlib.closing(db), pytest.raises(apsw.IOError) as raised:
            db.execute("VACUUM INTO ':memory:'")
        assert sqlite.is_corrupt(raised.value)
