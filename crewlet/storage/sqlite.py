"""Opens SQLite databases with apsw, which brings the same SQLite to every node.

A new file gets a checksum for each page, because SQLite alone notices no changed byte in a value.
"""

import contextlib
import os
from pathlib import Path
from typing import Final

import apsw
import apsw.sqlite_extra

BUSY_MS: Final = 250
CACHE_KIB: Final = 16 * 1024
WAL_BYTES: Final = 32 * 2**20
CHECKPOINT_PAGES: Final = 4000

CHECKSUM_BYTES: Final = 8
_CHECKSUM_VFS: Final = "cksmvfs"


def _load_checksums() -> bool:
    """Have each later connection write and check checksums. Not each build of apsw can."""
    if not apsw.sqlite_extra.has("cksumvfs"):
        return False
    with contextlib.closing(apsw.Connection(":memory:")) as db:
        apsw.sqlite_extra.load(db, "cksumvfs")
    return True


HAS_CHECKSUMS: Final = _load_checksums()


def is_corrupt(error: BaseException) -> bool:
    is_wrong_sum = isinstance(error, apsw.IOError) and (
        getattr(error, "extendedresult", None) == apsw.SQLITE_IOERR_DATA
    )
    return is_wrong_sum or isinstance(error, apsw.CorruptError | apsw.NotADBError)


def create_private(path: Path) -> None:
    """Create an empty file with mode 0600 if there is none. SQLite's other files inherit it."""
    # Only a new file is opened, because closing a descriptor releases all locks that the process
    # has on the file.
    with contextlib.suppress(FileExistsError):
        os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))


def open_writer(path: Path) -> apsw.Connection:
    """Open or create a database in WAL mode. A power loss may undo its last commits."""
    create_private(path)
    db = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE)
    try:
        db.set_busy_timeout(BUSY_MS)
        is_new = not db.pragma("user_version")
        if HAS_CHECKSUMS and not db.pragma("page_count"):
            db.reserve_bytes(reserve=CHECKSUM_BYTES)
        db.pragma("synchronous", "OFF" if is_new else "NORMAL")  # a new file has nothing to lose
        db.pragma("journal_mode", "WAL")
        db.pragma("synchronous", "NORMAL")
        db.pragma("fullfsync", True)  # macOS; other systems ignore it
        db.pragma("cache_size", -CACHE_KIB)
        db.pragma("temp_store", "MEMORY")  # for the journals of statements and savepoints
        db.pragma("journal_size_limit", WAL_BYTES)
        db.pragma("wal_autocheckpoint", CHECKPOINT_PAGES)
    except BaseException:
        db.close(True)
        raise
    return db


def vacuum_into(db: apsw.Connection, target: Path) -> None:
    """Copy the database into a new, private file. Call `finish_copy` afterwards."""
    create_private(target)
    # Otherwise a table's first rows also stay in its root page, where no erasure finds them.
    db.pragma("secure_delete", True)
    db.execute("VACUUM INTO ?", (str(target),))


def finish_copy(path: Path) -> None:
    """Write the checksums of a new copy, made by `VACUUM INTO` or by the backup API.

    SQLite writes checksums only once the file has its first page. A copy that is larger than the
    cache gets that page last, so its other pages would count as damaged. Each page is therefore
    written again, in order. `VACUUM` would do that through a second copy in the temporary folder.
    """
    with contextlib.closing(apsw.Connection(str(path), apsw.SQLITE_OPEN_READWRITE)) as db:
        if not HAS_CHECKSUMS or db.reserve_bytes() != CHECKSUM_BYTES:
            return
        page_size = db.pragma("page_size")
    flags = apsw.SQLITE_OPEN_MAIN_DB | apsw.SQLITE_OPEN_READWRITE
    summing = apsw.VFSFile(_CHECKSUM_VFS, str(path), [flags, 0])
    try:
        with path.open("rb") as unchecked:
            for offset in range(0, path.stat().st_size, page_size):
                # A bytearray, because the checksum is put into the buffer itself.
                summing.xWrite(bytearray(unchecked.read(page_size)), offset)
        summing.xSync(apsw.SQLITE_SYNC_NORMAL)
    finally:
        summing.xClose()


def open_reader(path: Path, *, cache_kib: int, statements: int = 100) -> apsw.Connection:
    db = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READONLY, statementcachesize=statements)
    try:
        db.set_busy_timeout(BUSY_MS)
        db.pragma("cache_size", -cache_kib)
    except BaseException:
        db.close(True)
        raise
    return db
