"""Stores the earlier texts of a page, so that a copy grows with what was written.

The latest text is whole, in `body`. An earlier one is a row of `body_delta`, which says how to make
it from the next. Now and then one stays whole, which bounds the work of a read."""

from typing import Final

from msgspec import json

from crewlet.features.knowledge.pages.deltas import Piece, delta, rebuilt
from crewlet.storage.statelog.domain import Tables

FORMAT: Final = 2
"""The `user_version` of a file with deltas."""

STEP_CHARS: Final = 2048
"""The cost of applying one delta, in addition to its size.

A text is kept whole once the deltas since the last whole one cost as much as it has characters. So
a read of a page of 1 MiB applies at most 512 deltas.
"""

_PIECES: Final = json.Decoder(tuple[list[Piece], list[Piece]])


def read(tables: Tables, page: str, version: int) -> tuple[str, str]:
    """Return a version's origins and its text. Version 0 is empty.

    The origins are a JSON list of the version in which each paragraph was written.
    """
    whole = tables.one(
        "SELECT version, origins, text FROM body WHERE page = ? AND version >= ? "
        "ORDER BY version LIMIT 1",
        (page, version),
    )
    if whole is None or not version:
        return "[]", ""
    later, origins, text = whole
    if later != version:
        for (stored,) in tables.all(
            "SELECT pieces FROM body_delta WHERE page = ? AND version >= ? AND version < ? "
            "ORDER BY version DESC",
            (page, version, later),
        ):
            of_origins, of_text = _PIECES.decode(stored)
            origins = rebuilt(of_origins, origins)
            text = rebuilt(of_text, text)
    return origins, text


def add(tables: Tables, page: str, version: int, origins: str, text: str) -> None:
    """Store the page's newest text whole, and turn an earlier one into a delta."""
    tables.execute("INSERT INTO body VALUES (?, ?, ?, ?)", (page, version, origins, text))
    if has_deltas(tables):
        shrink_oldest(tables, page)


def purge(tables: Tables, page: str) -> None:
    tables.execute("DELETE FROM body WHERE page = ?", (page,))
    if has_deltas(tables):
        tables.execute("DELETE FROM body_delta WHERE page = ?", (page,))


def has_deltas(tables: Tables) -> bool:
    return bool(tables.all("PRAGMA user_version")[0][0] >= FORMAT)


def shrink_oldest(tables: Tables, page: str) -> bool:
    """Replace the oldest text that is not yet decided by a delta, or mark it to stay whole.

    Return False if there is none but the latest, which always stays whole. A row of `body_delta`
    without `pieces` is that mark. Its column `counted` sums the costs since the last whole text.
    """
    last_decided, cost = tables.one(
        "SELECT version, counted FROM body_delta WHERE page = ? ORDER BY version DESC LIMIT 1",
        (page,),
    ) or (0, 0)
    rows = tables.all(
        "SELECT version, origins, text FROM body WHERE page = ? AND version > ? "
        "ORDER BY version LIMIT 2",
        (page, last_decided),
    )
    if len(rows) < 2:
        return False
    (version, origins, text), (_, later_origins, later_text) = rows
    pieces = json.encode((delta(origins, later_origins), delta(text, later_text)))
    cost += len(pieces) + STEP_CHARS
    if cost >= len(text):
        tables.execute("INSERT INTO body_delta VALUES (?, ?, 0, NULL)", (page, version))
    else:
        tables.execute("DELETE FROM body WHERE page = ? AND version = ?", (page, version))
        tables.execute("INSERT INTO body_delta VALUES (?, ?, ?, ?)", (page, version, cost, pieces))
    return True
