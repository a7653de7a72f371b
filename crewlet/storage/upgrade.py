"""Migration: gives page checksums to the SQLite files that releases up to 0.11.0 have written."""

import contextlib
from pathlib import Path

import apsw
import structlog

from crewlet.common import disk
from crewlet.storage import sqlite

log = structlog.get_logger(__name__)


def add_checksums(folder: Path) -> None:
    """Replace each database in the folder that has no checksums by a copy that has them.

    A file that cannot be converted stays as it is, and the next start tries again.
    """
    if not sqlite.HAS_CHECKSUMS:
        return
    draft = folder / f"{disk.DRAFT}checksums"
    for path in sorted([*folder.glob("*.db"), *folder.glob("*.search")]):
        try:
            _convert(path, draft)
        except (apsw.Error, OSError) as error:
            if not sqlite.is_corrupt(error):  # its store reports that, and sets the file aside
                log.warning("checksums_not_added", file=str(path), error=str(error))
            with contextlib.suppress(OSError):
                _remove(draft)


def _convert(path: Path, draft: Path) -> None:
    """Convert a copy: in place, a crash would leave pages with and without room for a checksum."""
    with contextlib.closing(apsw.Connection(str(path), apsw.SQLITE_OPEN_READWRITE)) as db:
        db.set_busy_timeout(sqlite.BUSY_MS)
        if not db.pragma("page_count") or db.reserve_bytes() == sqlite.CHECKSUM_BYTES:
            return
        log.info("adding_checksums", file=str(path), bytes=path.stat().st_size)
        # This removes the write-ahead log, which the copy must not inherit. It fails while another
        # program has the file open.
        db.pragma("journal_mode", "DELETE")
        _remove(draft)  # left by a kill
        db.reserve_bytes(reserve=sqlite.CHECKSUM_BYTES)
        sqlite.vacuum_into(db, draft)
    sqlite.finish_copy(draft)
    sqlite.open_writer(draft).close()  # turns the write-ahead log on again
    disk.flush([draft])
    draft.replace(path)
    disk.flush([path.parent])


def _remove(draft: Path) -> None:
    """Remove the draft with its journals."""
    for path in draft.parent.glob(f"{draft.name}*"):
        path.unlink()
