"""The SQLite databases of the store, one for each UTC day. A day is a number of days since 1970."""

import contextlib
import os
import re
import zlib
from collections.abc import Iterator
from datetime import date
from pathlib import Path
from typing import Final

import apsw

from crewlet.storage import sqlite
from crewlet.storage.event_store.read_pool import ReadPool
from crewlet.storage.event_store.rows import moment
from crewlet.storage.event_store.schema import DAY, TABLES, VERSION

OPEN_DAYS: Final = 3
"""The most files that the writer keeps open."""

CHECKPOINT_PAGES: Final = 100
"""The length of the WAL at which SQLite moves it into the file.

It is short, because all those pages are synced at once. A broker on the same disk waits for that,
and with it every turn.
"""

FAILURES: Final = (apsw.Error, OSError, zlib.error, UnicodeDecodeError)

_NAME: Final = re.compile(r"(\d{4}-\d\d-\d\d)\.db(\.broken)?")
_FIRST: Final = date(1970, 1, 1)


def is_corrupt(error: BaseException) -> bool:
    return sqlite.is_corrupt(error) or isinstance(error, zlib.error | UnicodeDecodeError)


def day_name(day: int) -> str:
    return moment(day * DAY).date().isoformat()


class DayFiles:
    """The files in `folder`. Any thread may list and read; only the writer calls the rest."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._open: dict[int, apsw.Connection] = {}
        self._readers = ReadPool()
        self._generations: dict[int, int] = {}

    def path(self, day: int) -> Path:
        return self.folder / f"{day_name(day)}.db"

    def days(self, *, broken: bool = False) -> list[int]:
        """Return the days that have a file, or one that was set aside, oldest first."""
        try:
            names = [path.name for path in self.folder.iterdir()]
        except FileNotFoundError:
            return []
        days = []
        for match in filter(None, map(_NAME.fullmatch, names)):
            if bool(match[2]) == broken:
                with contextlib.suppress(ValueError):  # not a date, so not a file of the store
                    days.append((date.fromisoformat(match[1]) - _FIRST).days)
        return sorted(days)

    def generation(self, day: int) -> int:
        """Return a number that changes when the writer starts a new file for the day."""
        return self._generations.get(day, 0)

    def size(self) -> int:
        total = 0
        with contextlib.suppress(OSError), os.scandir(self.folder) as found:
            for one in found:
                with contextlib.suppress(OSError):
                    total += one.stat().st_size
        return total

    @contextlib.contextmanager
    def reading(self, day: int) -> Iterator[apsw.Connection | None]:
        """Lend a connection for one read. Yield None if the file is gone or has no tables yet."""
        with self._readers.lent(day, self.path(day)) as db:
            yield db if db is not None and _has_tables(db) else None

    def close_idle_readers(self) -> None:
        self._readers.close_idle()

    def writing(self, day: int) -> apsw.Connection:
        """Return the writer's connection to a day, and create the file if it is missing."""
        db = self._open.pop(day, None) or self._connect(day)
        self._open[day] = db
        if len(self._open) > OPEN_DAYS:
            self.close(next(iter(self._open)))
        return db

    def vanished(self) -> list[int]:
        """Return the open days whose file was deleted. Writes to them would be lost."""
        return [day for day in self._open if not os.access(self.path(day), os.F_OK)]

    def _connect(self, day: int) -> apsw.Connection:
        self.folder.mkdir(mode=0o700, exist_ok=True)
        db = sqlite.open_writer(self.path(day))
        try:
            db.pragma("wal_autocheckpoint", CHECKPOINT_PAGES)
            db.pragma("secure_delete", True)  # or a moved row leaves a copy that no erasure finds
            if not _has_tables(db):
                self._create_tables(day, db)
        except BaseException:
            db.close(True)
            raise
        return db

    def _create_tables(self, day: int, db: apsw.Connection) -> None:
        self._generations[day] = self.generation(day) + 1
        with db:
            db.execute(TABLES)

    def close(self, day: int) -> None:
        self._readers.close(day)
        if (db := self._open.pop(day, None)) is not None:
            with contextlib.suppress(apsw.Error):  # the log stays and is read at the next open
                db.close(True)

    def close_all(self) -> None:
        self._readers.close()
        for day in list(self._open):
            self.close(day)

    def remove(self, day: int, *, broken: bool = False) -> None:
        if broken:
            Path(f"{self.path(day)}.broken").unlink(missing_ok=True)
            return
        self.close(day)
        for suffix in ("-wal", "-shm", ""):
            Path(f"{self.path(day)}{suffix}").unlink(missing_ok=True)

    def set_aside(self, day: int) -> None:
        """Rename a corrupt file to `.broken`, so that the next write starts a new one."""
        self.close(day)
        with contextlib.suppress(FileNotFoundError):
            self.path(day).replace(f"{self.path(day)}.broken")
        self.remove(day)


class DaysInMemory(DayFiles):
    """The days of a node without a data folder. One thread reads and writes them."""

    def __init__(self) -> None:
        super().__init__(Path("memory"))

    def days(self, *, broken: bool = False) -> list[int]:
        return [] if broken else sorted(self._open)

    def size(self) -> int:
        return sum(db.pragma("page_count") * db.pragma("page_size") for db in self._open.values())

    @contextlib.contextmanager
    def reading(self, day: int) -> Iterator[apsw.Connection | None]:
        yield self._open.get(day)

    def writing(self, day: int) -> apsw.Connection:
        if day not in self._open:
            self._open[day] = apsw.Connection(":memory:")
            self._create_tables(day, self._open[day])
        return self._open[day]

    def vanished(self) -> list[int]:
        return []

    def remove(self, day: int, *, broken: bool = False) -> None:
        self.close(day)

    def set_aside(self, day: int) -> None:
        self.close(day)


def _has_tables(db: apsw.Connection) -> bool:
    """Whether the file has been set up. Raises OSError if it has an unknown format."""
    version = db.pragma("user_version")
    if version not in (0, VERSION):
        raise OSError(f"it has format {version}, and this version of crewlet reads {VERSION}")
    return bool(version)
