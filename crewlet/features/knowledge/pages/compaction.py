"""Stores the earlier texts of each page as deltas, in a copy that has them whole.

Each new copy begins with the tables of schema.py, which has no table for deltas.
"""

from collections.abc import Iterator
from typing import Final

from crewlet.features.knowledge.pages import versions
from crewlet.storage.statelog.domain import Tables

# `pieces` is NULL for a text that stays whole.
_TABLE: Final = """CREATE TABLE body_delta (page TEXT, version INTEGER, counted INTEGER NOT NULL,
  pieces BLOB, PRIMARY KEY (page, version))"""


def migrate(tables: Tables) -> Iterator[None]:
    """Turn whole texts into the deltas that `versions.add` would have made."""
    if not versions.has_deltas(tables):
        tables.execute(_TABLE)
        tables.execute(f"PRAGMA user_version = {versions.FORMAT}")
    for (page,) in tables.all(
        "SELECT id FROM page WHERE EXISTS (SELECT 1 FROM body WHERE page = id"
        " AND body.version < text_version AND body.version >"
        " (SELECT coalesce(max(version), 0) FROM body_delta WHERE page = id))"
    ):
        while versions.shrink_oldest(tables, page):
            yield
