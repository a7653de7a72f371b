"""Migration: adds the column `outcome` to the day files that releases up to 0.11.0 have written."""

import contextlib
from pathlib import Path
from typing import Final

import apsw
import structlog

from crewlet.storage import sqlite
from crewlet.storage.event_store.copies import RECORD_FOLDER
from crewlet.storage.event_store.day_files import DayFiles

# Those releases counted deliveries by these wordings of their summaries.
_TO_VERSION_2: Final = """
ALTER TABLE event ADD COLUMN outcome TEXT;
UPDATE event SET outcome = iif(summary LIKE '% woke no seat', 'quiet', 'woke')
  WHERE type = 'inbound_delivery';
UPDATE event SET outcome = substr(rest, 1, instr(rest, ': ') - 1) FROM (
  SELECT no, substr(summary, instr(summary, ': ') + 2) || ': ' AS rest FROM event
  WHERE type = 'notification_skipped' AND source IS NOT NULL
) AS skip WHERE skip.no = event.no;
PRAGMA user_version = 2;
"""

log = structlog.get_logger(__name__)


def convert_day_files(data: Path) -> None:
    """Convert the node's files, and those that a restore has left. Each is one transaction.

    A file that cannot be converted stays as it is, and the next start tries again.
    """
    for folder in filter(Path.is_dir, data.glob(f"{RECORD_FOLDER}*")):
        files = DayFiles(folder)
        with contextlib.suppress(OSError):  # the event store reports a folder that it cannot list
            for day in files.days():
                _convert(files.path(day))


def _convert(path: Path) -> None:
    try:
        with contextlib.closing(apsw.Connection(str(path), apsw.SQLITE_OPEN_READWRITE)) as db:
            db.set_busy_timeout(sqlite.BUSY_MS)
            if db.pragma("user_version") == 1:
                db.pragma("secure_delete", True)  # or a moved row leaves a copy for no erasure
                with db:
                    db.execute(_TO_VERSION_2)
    except apsw.Error as error:
        if not sqlite.is_corrupt(error):  # the event store reports that, and sets the file aside
            log.warning("record_not_converted", file=str(path), error=str(error))
