"""Stores the earlier texts of a page, so that a copy grows with what was written.

The latest text is whole, in `body`. An earlier one is a row of `body_delta`, which says how to make
it from the next. Now and then one stays whole, which bounds the work of a read."""

from __future__ import annotations

from typing import Final

from msgspec import json

from crewlet.features.knowledge.pages.deltas import Piece, delta, rebuilt
from crewlet.storage.statelog.domain import Tables

FORMAT: Final = 2
"""The `user_version` of a file with deltas."""

STEP_CHARS: Final = 2048
"""What a delta counts besides its size. A text stays whole when the deltas since the last whole
one count as much as it has characters, so a read of 1 MiB applies at most 512."""

_PIECES: Final = json.Decoder(tuple[list[Piece], list[Piece]])


def read(tables: Tables, page: str, version: int) -> tuple[str, str]:
    """Return the origins of the paragraphs, as JSON, and the text. Version 0 is empty."""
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
    """Decide on the oldest text that has no row in `body_delta`. False if it is the latest."""
    done, counted = tables.one(
        "SELECT version, counted FROM body_delta WHERE page = ? ORDER BY version DESC LIMIT 1",
        (page,),
    ) or (0, 0)
    rows = tables.all(
        "SELECT version, origins, text FROM body WHERE page = ? AND version > ? "
        "ORDER BY version LIMIT 2",
        (page, done),
    )
    if len(rows) < 2:
        return False
    (version, origins, text), (_, later_origins, later_text) = rows
    pieces = json.encode((delta(origins, later_origins), delta(text, later_text)))
    counted += len(pieces) + STEP_CHARS
    if counted >= len(text):
        tables.execute("INSERT INTO body_delta VALUES (?, ?, 0, NULL)", (page, version))
    else:
        tables.execute("DELETE FROM body WHERE page = ? AND version = ?", (page, version))
        tables.execute(
            "INSERT INTO body_delta VALUES (?, ?, ?, ?)", (page, version, counted, pieces)
        )
    return True
