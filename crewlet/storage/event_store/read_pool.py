"""Keeps one read-only connection for each of the event store's files, which hold a day each.

Opening thirty files would add 14 ms to a read.
"""

import contextlib
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import apsw

from crewlet.storage import sqlite

CACHE_KIB: Final = 256
IDLE_S: Final = 60.0


class _IdleConnection(NamedTuple):
    db: apsw.Connection
    inode: int
    since_s: float


class ReadPool:
    """Any thread may call the pool. A concurrent read of the same day gets its own connection."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: dict[int, _IdleConnection] = {}
        self._closings = 0

    @contextlib.contextmanager
    def lent(self, day: int, path: Path) -> Iterator[apsw.Connection | None]:
        """Yield a connection, or None if the file does not exist."""
        with self._lock:
            idle = self._idle.pop(day, None)
            closings_before = self._closings
        db = None if idle is None else idle.db
        try:
            try:
                inode = path.stat().st_ino
                if idle is not None and idle.inode != inode:  # the file was replaced
                    idle.db.close(True)
                    db = None
                db = db or sqlite.open_reader(path, cache_kib=CACHE_KIB, statements=16)
            except FileNotFoundError, apsw.CantOpenError:
                if path.exists():
                    raise
                yield None
                return
            yield db
            with self._lock:
                # After a `close`, the file may be deleted, and a connection would keep its space.
                closed_meanwhile = closings_before != self._closings
                if not closed_meanwhile and day not in self._idle:
                    self._idle[day] = _IdleConnection(db, inode, time.monotonic())
                    db = None  # the pool keeps it, so it is not closed below
        finally:
            if db is not None:
                db.close(True)

    def close(self, day: int | None = None) -> None:
        """Close the connection of one day, or all. Those in use close when they are returned."""
        with self._lock:
            self._closings += 1
            closing = [self._idle.pop(one) for one in list(self._idle) if day in (None, one)]
        for idle in closing:
            idle.db.close(True)

    def close_idle(self) -> None:
        with self._lock:
            days = [d for d, one in self._idle.items() if time.monotonic() - one.since_s > IDLE_S]
        for day in days:
            self.close(day)
