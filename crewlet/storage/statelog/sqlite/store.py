"""The SQLite database of one copy: its connections, its threads and copies of its file."""

import contextlib
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import apsw

from actors.ports import Clock
from actors.syscalls import flush_to_disk
from crewlet.storage import sqlite
from crewlet.storage.statelog import schema
from crewlet.storage.statelog.domain import Domain, Rejected
from crewlet.storage.statelog.schema import Checkpoint, ReadTables, UnusableFile
from crewlet.storage.statelog.sqlite.group_commit import GroupCommit
from crewlet.storage.statelog.sqlite.writer_thread import WriterThread
from crewlet.storage.threads import run_in

READ_S: Final = 2.0
"""The longest transaction of a question. The WAL cannot be reset while one is open."""

WAL_PAGES: Final = 1000
"""The WAL is moved into the file at this length, and then cut back to it."""

READERS: Final = 3
READER_CACHE_KIB: Final = 2048
_DEADLINE_CHECK_STEPS: Final = 10_000
"""How many SQLite instructions run between two checks of the time limit."""


class MemoryFile:
    """A database in memory that outlives its replica, so that a test can restart a node.

    `fault` is called before each commit. If it raises, the commit fails with that error."""

    def __init__(self) -> None:
        self.fault: Callable[[], None] = lambda: None
        self.erase()

    def erase(self) -> None:
        self.db = apsw.Connection(":memory:")
        self.db.set_commit_hook(self._before_commit)

    def _before_commit(self) -> bool:
        self.fault()
        return False


class Store:
    """One writer and any number of readers. Call it from one event loop.

    In memory, or with `threads=False`, all work runs in the caller. `on_undone` is called if the
    small writes since the last commit are lost."""

    def __init__(
        self, domain: Domain, file: Path | MemoryFile, clock: Clock, *, threads: bool = True
    ) -> None:
        self.is_open = False
        self.on_undone: Callable[[Exception], None] = lambda error: None
        self.group = GroupCommit(self._undone)
        self._domain = domain
        self._file = file
        self._clock = clock
        self._db: apsw.Connection | None = None
        self._loop_reader: ReadTables | None = None
        self._idle: list[apsw.Connection] = []
        self._borrowed_count = 0
        self._returned = threading.Condition()
        self._writer: WriterThread | None = None
        self._readers: ThreadPoolExecutor | None = None
        self._writer_job: object | None = None  # the last job, until it is known to have ended
        self._wal_pages = 0
        if threads and isinstance(file, Path):
            self._writer = WriterThread(f"{domain.name}-writer")
            self._readers = ThreadPoolExecutor(READERS, f"{domain.name}-reader")

    async def open(self) -> None:
        await self._in_writer(self._open)
        self.is_open = True

    async def close(self) -> None:
        """Wait for the running transactions and end the threads."""
        self.group.try_commit()
        self._refuse_reads()
        try:
            await self._in_writer(self._close)
        finally:
            for pool in (self._writer, self._readers):
                if pool is not None:
                    pool.shutdown(wait=False)

    async def set_aside(self) -> None:
        """Rename a corrupt file to `.broken`, so that `open` starts an empty one."""
        self.group.try_commit()
        self._refuse_reads()
        await self._in_writer(self._set_aside)

    async def write[T](self, job: Callable[[apsw.Connection], T]) -> T:
        """Run a job on the writer's connection, after all earlier ones."""
        return await self._in_writer(lambda: job(self._connection()))

    async def write_small[T](self, job: Callable[[apsw.Connection], T]) -> T:
        """`write` for a job that takes less time than a switch to the thread and back.

        The job may share one open transaction, the `group`, with other small writes. `read_now`
        sees that transaction. Each other read or write commits it first."""
        if self._may_group():
            return self.group.run(self._connection(), job)
        return await self.write(job)

    def _may_group(self) -> bool:
        """Whether a small write may run on the event loop, in the shared transaction.

        It may not while the writer's thread is busy, or if its commit could block on the disk. The
        first commit in a WAL may do that, and so may the one that ends a long WAL.
        """
        return self._writer_job is None and 0 < self._wal_pages < WAL_PAGES

    def _undone(self, error: Exception) -> None:
        self._wal_pages = 0  # no group until a commit has succeeded
        self.on_undone(error)

    async def _in_writer[T](self, job: Callable[[], T]) -> T:
        self.group.commit()
        self._writer_job = job
        result = await run_in(self._writer, job)
        if self._writer_job is job:
            self._writer_job = None
        return result

    def _on_commit(self, db: apsw.Connection, name: str, pages: int) -> int:
        """Note the WAL's length, and checkpoint a long WAL.

        This replaces SQLite's automatic checkpoint, which could run on the event loop.
        """
        self._wal_pages = pages
        # With a writer's thread, only its jobs may checkpoint: a small write runs on the loop.
        if pages >= WAL_PAGES and (self._writer is None or self._writer_job):
            with contextlib.suppress(apsw.Error):  # the next commit tries again
                db.wal_checkpoint(name, apsw.SQLITE_CHECKPOINT_PASSIVE)
        return apsw.SQLITE_OK

    def read_now[T](self, job: Callable[[ReadTables], T]) -> T:
        """Run a job in one read transaction on the event loop."""
        if self.group.is_open:
            return self.group.run(self._connection(), lambda db: job(ReadTables(db)))
        if self.is_open and self._writer_job is None and self._db and not self._db.in_transaction:
            # Prefer the writer's connection: each commit empties the cache of all others.
            return _in_transaction(ReadTables(self._db), job)
        if self._loop_reader is None:
            self._check_open()
            self._loop_reader = ReadTables(self._connect_reader())
        return _in_transaction(self._loop_reader, job)

    async def read[T](
        self, job: Callable[[ReadTables], T], *, within_s: float | None = READ_S
    ) -> T:
        """Run a job in one read transaction in a thread. Raises Rejected if it takes too long."""
        self.group.commit()
        if self._readers is None:
            return self.read_now(job)
        self._check_open()
        return await run_in(self._readers, lambda: self._read(job, within_s))

    def size(self) -> int | None:
        if not isinstance(self._file, Path):
            return None
        size = 0
        for suffix in ("", "-wal"):
            with contextlib.suppress(OSError):
                size += Path(f"{self._file}{suffix}").stat().st_size
        return size

    async def flush(self) -> None:
        """Sync the WAL to the disk, which a commit alone does not do."""
        self.group.commit()
        if isinstance(self._file, Path):
            await self._in_writer(self._sync_wal)

    def _sync_wal(self) -> None:
        """Sync the WAL through a descriptor of our own.

        Closing a descriptor drops the process's locks on that file, but SQLite has none on the WAL.
        """
        with contextlib.suppress(FileNotFoundError), Path(f"{self._file}-wal").open("rb") as wal:
            flush_to_disk(wal.fileno())

    async def snapshot(self, path: Path) -> Checkpoint:
        """Copy the database into one private file. Return the checkpoint inside that file."""
        return await self.read(lambda tables: _copy_to(tables, path), within_s=None)

    async def replace_by(self, path: Path) -> None:
        """Take over the content of a snapshot in one transaction. Raises UnusableFile."""

        def replace(db: apsw.Connection) -> None:
            with _snapshot(path, self._domain) as source, db.backup("main", source, "main") as copy:
                copy.step()
            schema.prepare(db, self._domain)
            db.execute("UPDATE log_checkpoint SET wrong_stream = '' WHERE wrong_stream != ''")

        def replace_and_reopen(db: apsw.Connection) -> None:
            try:
                replace(db)
            finally:
                self._close()
                self._open()

        if not await self.write(lambda db: self._differs_in_checksums(db, path)):
            await self.write(replace)
            return
        # The file's first page tells SQLite whether to write checksums. While that page waits in
        # the WAL, a checkpoint would put them over data. Closing moves the whole WAL into the file.
        self._refuse_reads()
        try:
            await self.write(replace_and_reopen)
        finally:
            self.is_open = self._db is not None

    def _differs_in_checksums(self, db: apsw.Connection, snapshot: Path) -> bool:
        if isinstance(self._file, MemoryFile):
            return False
        try:
            with contextlib.closing(sqlite.open_reader(snapshot, cache_kib=1)) as source:
                return source.reserve_bytes() != db.reserve_bytes()
        except apsw.Error:  # `_snapshot` reports it
            return False

    def _connection(self) -> apsw.Connection:
        if self._db is None:
            raise apsw.CantOpenError("the file is not open")
        return self._db

    def _check_open(self) -> None:
        if not self.is_open:
            raise apsw.CantOpenError("the file is not open")

    def _open(self) -> None:
        if self._db is None and isinstance(self._file, MemoryFile):
            self._db = self._file.db
        elif self._db is None and isinstance(self._file, Path):
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._db = sqlite.open_writer(self._file)
            self._db.pragma("secure_delete", True)  # else purged text stays in free pages
            self._db.pragma("journal_size_limit", WAL_PAGES * self._db.pragma("page_size"))
            self._db.set_wal_hook(self._on_commit)
            self._wal_pages = 0
        schema.prepare(self._connection(), self._domain)

    def _refuse_reads(self) -> None:
        self.is_open = False
        reading = self._loop_reader
        self._loop_reader = None
        if reading is not None and isinstance(self._file, Path):
            reading.db.close(True)

    def _close(self) -> None:
        db = self._db
        self._db = None
        if db is None or isinstance(self._file, MemoryFile):
            return
        with self._returned:
            self._returned.wait_for(lambda: not self._borrowed_count, 2 * READ_S)
            while self._idle:
                self._idle.pop().close(True)
        with contextlib.suppress(apsw.Error):  # the WAL stays and is read at the next open
            db.close(True)

    def _set_aside(self) -> None:
        self._close()
        if isinstance(self._file, MemoryFile):
            self._file.erase()
            return
        # The WAL goes first: beside a new file it would be read as part of that one.
        for suffix in ("-wal", "-shm", ""):
            with contextlib.suppress(FileNotFoundError):
                Path(f"{self._file}{suffix}").replace(f"{self._file}.broken{suffix}")

    def _connect_reader(self) -> apsw.Connection:
        if isinstance(self._file, MemoryFile):
            return self._file.db
        return sqlite.open_reader(self._file, cache_kib=READER_CACHE_KIB)

    def _read[T](self, job: Callable[[ReadTables], T], within_s: float | None) -> T:
        with self._borrowed() as db:
            if within_s is not None:
                deadline = self._clock.monotonic() + within_s
                db.set_progress_handler(
                    lambda: self._clock.monotonic() > deadline, _DEADLINE_CHECK_STEPS
                )
            try:
                return _in_transaction(ReadTables(db), job)
            except apsw.InterruptError:
                message = f"the read took more than {within_s:g} s; ask for less at a time"
                raise Rejected("too_slow", message) from None

    @contextlib.contextmanager
    def _borrowed(self) -> Iterator[apsw.Connection]:
        """Lend a reader's connection. It is reused unless the file was closed meanwhile."""
        with self._returned:
            self._check_open()
            db = self._idle.pop() if self._idle else self._connect_reader()
            writer = self._db
            self._borrowed_count += 1
        try:
            yield db
        finally:
            db.set_progress_handler(None)
            with self._returned:
                if self._db is writer and not db.in_transaction:
                    self._idle.append(db)
                else:
                    db.close(True)
                self._borrowed_count -= 1
                self._returned.notify_all()


def inspect(path: Path, domain: Domain) -> Checkpoint:
    """Check a snapshot and return its checkpoint. Blocks; raises UnusableFile."""
    with _snapshot(path, domain) as db:
        return schema.checkpoint(ReadTables(db))


@contextlib.contextmanager
def _snapshot(path: Path, domain: Domain) -> Iterator[apsw.Connection]:
    with contextlib.ExitStack() as stack:
        try:
            db = sqlite.open_reader(path, cache_kib=READER_CACHE_KIB)
            stack.callback(db.close, True)
            schema.check_usable(db, domain)
            [(finding,)] = db.execute("PRAGMA quick_check(1)").fetchall()
        except apsw.Error as error:
            raise UnusableFile(f"{path} cannot be read: {error}") from error
        if finding != "ok":
            raise UnusableFile(f"{path} is damaged: {finding}")
        yield db


def _copy_to(tables: ReadTables, path: Path) -> Checkpoint:
    partial = path.with_name(f"{path.name}.partial")
    partial.unlink(missing_ok=True)
    sqlite.create_private(partial)
    try:
        with contextlib.closing(apsw.Connection(str(partial))) as target:
            with target.backup("main", tables.db, "main") as copy:
                copy.step()
        sqlite.finish_copy(partial)
        with contextlib.closing(apsw.Connection(str(partial))) as target:
            target.pragma("journal_mode", "DELETE")
            checkpoint = schema.checkpoint(ReadTables(target))
        partial.replace(path)
    finally:
        partial.unlink(missing_ok=True)
    return checkpoint


def _in_transaction[T](tables: ReadTables, job: Callable[[ReadTables], T]) -> T:
    db = tables.db
    db.execute("BEGIN")
    try:
        return job(tables)
    finally:
        if db.in_transaction:
            db.execute("ROLLBACK")
