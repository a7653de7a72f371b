"""A process that is killed while it replaces its copy keeps the old one whole."""

import contextlib
import subprocess
import sys

import apsw
import pytest

from crewlet.storage import sqlite
from crewlet.storage.statelog import schema
from crewlet.storage.statelog.sqlite import store
from crewlet.testing.statelog.registers import REGISTERS
from tests.end_to_end.harness import until

ROWS = 100_000

ADOPT = """
import asyncio, pathlib, sys
from actors.system import SystemClock
from crewlet.storage.statelog.sqlite.store import Store
from crewlet.testing.statelog.registers import REGISTERS

async def main(own, snapshot):
    store = Store(REGISTERS, own, SystemClock())
    await store.open()
    await store.replace_by(snapshot)

asyncio.run(main(*map(pathlib.Path, sys.argv[1:])))
"""


def copy_with(path, rows):
    with contextlib.closing(sqlite.open_writer(path)) as db:
        schema.prepare(db, REGISTERS)
        with db:
            values = ((f"{number:0800}", number) for number in range(rows))
            db.executemany("INSERT INTO register VALUES (?, ?)", values)
            db.execute("UPDATE log_checkpoint SET seq = ?", (rows,))


@pytest.mark.long
@pytest.mark.certifies(266)
def test_a_kill_during_the_swap_leaves_one_whole_copy(tmp_path):
    own, snapshot, wal = (tmp_path / name for name in ("own.db", "snapshot.db", "own.db-wal"))
    copy_with(own, 10)
    copy_with(snapshot, ROWS)
    with subprocess.Popen([sys.executable, "-c", ADOPT, own, snapshot]) as process:
        until(lambda: wal.exists() and wal.stat().st_size > 2**20, 60)
        process.kill()
    seq = store.inspect(own, REGISTERS).seq
    with contextlib.closing(apsw.Connection(str(own))) as db:
        assert db.execute("SELECT count(*) FROM register").get == seq
    assert seq in (10, ROWS)
