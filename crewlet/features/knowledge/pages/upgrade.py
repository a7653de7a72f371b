"""Converts a copy of the pages that has each text whole, as those of 0.2.0 and new ones do."""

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
