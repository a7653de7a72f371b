"""A SQLite file that says which entries of a growing log mention a name.

It stores numbers in place of names, and is only a cache: after any error it starts empty.

Entries are grouped in runs, in the order in which they were added. So a write touches only the
pages of the last run however large the file is, and old entries are deleted by the run.
"""

import contextlib
import hashlib
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import apsw
import msgspec
import structlog

from crewlet.errors import StoreUnavailable
from crewlet.storage import sqlite
from crewlet.storage.threads import run_in

MAX_ENTRIES_PER_RUN: Final = 20_000
"""A run takes no further entries once it has this many."""

CACHE_KIB: Final = 2048

type Ref = int | str
"""What an entry points to, such as a position or a key."""

_TABLES: Final = """
CREATE TABLE IF NOT EXISTS log (name TEXT PRIMARY KEY, cursor BLOB) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS run (no INTEGER PRIMARY KEY, log TEXT, last INTEGER, entries INTEGER);
CREATE TABLE IF NOT EXISTS entry (run INTEGER, number INTEGER, ref,
  PRIMARY KEY (run, number, ref)) WITHOUT ROWID;
"""
_OF_LOG: Final = "SELECT number, ref FROM entry WHERE run IN (SELECT no FROM run WHERE log = ?) AND"

log = structlog.get_logger(__name__)


def number_of(name: str) -> int:
    """Return a digest of the name that is never negative."""
    return int.from_bytes(hashlib.blake2b(name.encode(errors="replace"), digest_size=6).digest())


class NameIndex:
    """The index at `path`, or in memory. A method raises StoreUnavailable if it has emptied it."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._pool = None if path is None else ThreadPoolExecutor(1, "name-index")
        self._db: apsw.Connection | None = None

    async def close(self) -> None:
        await run_in(self._pool, self._close)
        if self._pool is not None:
            self._pool.shutdown(wait=False)

    async def cursors(self) -> dict[str, bytes]:
        """Return, for each log, the `cursor` of its last `add`."""
        return dict(await self._rows("SELECT name, cursor FROM log"))

    async def add(
        self, name: str, entries: Sequence[tuple[int, Ref]], last: int, cursor: bytes
    ) -> None:
        """Store numbers with their refs, from positions up to `last`, and the reader's cursor."""
        values = msgspec.json.encode(entries).decode()

        def add(db: apsw.Connection) -> None:
            db.execute("REPLACE INTO log VALUES (?, ?)", (name, cursor))
            if not entries:
                return
            sql = "SELECT max(no) FROM run WHERE log = ? AND entries < ?"
            if (run := db.execute(sql, (name, MAX_ENTRIES_PER_RUN)).get) is None:
                run = db.execute("INSERT INTO run VALUES (NULL, ?, 0, 0) RETURNING no", (name,)).get
            sql = "UPDATE run SET last = ?, entries = entries + ? WHERE no = ?"
            db.execute(sql, (last, len(entries), run))
            sql = "INSERT OR IGNORE INTO entry SELECT ?, value->>0, value->>1 FROM json_each(?)"
            db.execute(sql, (run, values))

        await self._run(add)

    async def find(self, name: str, numbers: Iterable[int]) -> list[tuple[int, Any]]:
        """Return the log's entries with one of these numbers."""
        wanted = msgspec.json.encode(list(numbers)).decode()
        sql = f"{_OF_LOG} number IN (SELECT value FROM json_each(?))"  # noqa: S608
        return await self._rows(sql, name, wanted)

    async def between(self, name: str, low: int, high: int) -> list[tuple[int, Any]]:
        return await self._rows(f"{_OF_LOG} number BETWEEN ? AND ?", name, low, high)

    async def drop(self, name: str, before: int | None = None) -> None:
        """Delete the runs that lie before this position, or all of the log with its cursor."""

        def drop(db: apsw.Connection) -> None:
            sql = "DELETE FROM run WHERE log = ?1 AND (?2 IS NULL OR last < ?2) RETURNING no"
            runs = db.execute(sql, (name, before)).fetchall()
            db.executemany("DELETE FROM entry WHERE run = ?", runs)
            if before is None:
                db.execute("DELETE FROM log WHERE name = ?", (name,))

        await self._run(drop)

    async def _rows(self, sql: str, *values: Ref) -> list[Any]:
        return await self._run(lambda db: db.execute(sql, values).fetchall())

    async def _run[T](self, job: Callable[[apsw.Connection], T]) -> T:
        def run() -> T:
            try:
                with (db := self._db or self._open()):
                    result = job(db)
            except (apsw.Error, OSError) as error:
                self._discard(error)
                raise StoreUnavailable(f"an index is built again ({error}); try again") from error
            return result

        return await run_in(self._pool, run)

    def _open(self) -> apsw.Connection:
        path = self._path
        db = self._db = apsw.Connection(":memory:") if path is None else sqlite.open_writer(path)
        db.pragma("cache_size", -CACHE_KIB)
        db.pragma("wal_autocheckpoint", 500)
        db.execute(_TABLES)
        return db

    def _close(self) -> None:
        if self._db is not None:
            with contextlib.suppress(apsw.Error):
                self._db.close(force=True)
            self._db = None

    def _discard(self, error: Exception) -> None:
        log.warning("index_discarded", file=str(self._path), error=str(error))
        self._close()
        for suffix in ("-wal", "-shm", "") if self._path else ():
            with contextlib.suppress(OSError):
                Path(f"{self._path}{suffix}").unlink()
        if not sqlite.is_corrupt(error):  # such as a full disk, which must not stop the reader
            self._path = None
