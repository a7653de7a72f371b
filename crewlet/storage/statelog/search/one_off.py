"""Searches a few texts as the pages are searched, in an index that lasts for one call."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing
from typing import Final

import apsw

from crewlet.storage.statelog.search.text import attempts, indexed, terms

_TABLE: Final = """CREATE VIRTUAL TABLE words USING fts5(body,
  tokenize="porter unicode61 remove_diacritics 0 categories 'L* N* M*'")"""


def ranked(texts: Iterable[str], query: str) -> list[int]:
    """Return the indexes of the texts that match, the best first."""
    found: dict[int, None] = {}
    with closing(apsw.Connection(":memory:")) as db:
        db.execute(_TABLE)
        rows = enumerate(map(indexed, texts))
        db.executemany("INSERT INTO words (rowid, body) VALUES (?, ?)", rows)
        for _, match in attempts(terms(query)):
            hits = db.execute("SELECT rowid FROM words(?) ORDER BY rank, rowid", (match,))
            found |= dict.fromkeys(number for (number,) in hits)
    return list(found)
