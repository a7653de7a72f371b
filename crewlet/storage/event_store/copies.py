"""Copies the day files of a running event store, and takes such copies over after a restore."""

import contextlib
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

import apsw

from crewlet.storage import sqlite

RECORD_FOLDER: Final = "record"


def copy_day(source: Path, target: Path) -> None:
    """Copy a day as of one moment. Raises apsw.Error, also if the file is damaged."""
    with contextlib.closing(apsw.Connection(str(source), flags=apsw.SQLITE_OPEN_READONLY)) as db:
        db.set_busy_timeout(sqlite.BUSY_MS)
        sqlite.vacuum_into(db, target)
    sqlite.finish_copy(target)


def restored_folder(data: Path, node: str) -> Path:
    """Return the folder in which a restore leaves the events of `node`.

    Only that node may take them over, because usage is counted for each node.
    """
    return data / f"{RECORD_FOLDER}.of-{quote(node, safe='')}"


def restored_nodes(data: Path) -> list[str]:
    """Return the ids whose restored events wait in a folder on which no node has run yet."""
    if (data / RECORD_FOLDER).exists():
        return []
    prefix = restored_folder(data, "").name
    return [unquote(path.name.removeprefix(prefix)) for path in sorted(data.glob(f"{prefix}*"))]


def take_restored(data: Path, node: str) -> None:
    """Make the node's restored events its event store, unless it still has one."""
    with contextlib.suppress(OSError):  # there is none, or the node still has its own
        restored_folder(data, node).rename(data / RECORD_FOLDER)
