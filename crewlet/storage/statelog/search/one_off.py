"""Searches a few texts in a temporary index, with the word rules of the knowledge base's search."""

from collections.abc import Iterable
from contextlib import closing
from typing import Final

import apsw

from crewlet.storage.statelog.search.text import (
    attempts,
    indexed,
    symbol_tokens,
    terms,
    with_symbols,
)

_TABLE: Final = """CREATE VIRTUAL TABLE words USING fts5(body,
  tokenize="porter unicode61 remove_diacritics 0 categories 'L* N* M*'")"""


class Texts:
    """An index of the texts in memory, which several searches can use."""

    def __init__(self, texts: Iterable[str]) -> None:
        self._db = apsw.Connection(":memory:")
        with self._db:
            self._db.execute(_TABLE)
            rows = enumerate(" ".join([indexed(text), *symbol_tokens(text)]) for text in texts)
            self._db.executemany("INSERT INTO words (rowid, body) VALUES (?, ?)", rows)

    def close(self) -> None:
        self._db.close()

    def ranked(self, query: str) -> list[int]:
        """Return the indexes of the texts that match, the best first."""
        found: dict[int, None] = {}
        # FTS5 queries from strict to loose. A text keeps the rank of the first one that finds it.
        matches = [match for _, match in attempts(terms(query))]
        if symbols := with_symbols(query):  # names such as C++: try each query with them first
            matches = [one for match in matches for one in (f"{match} AND {symbols}", match)]
        for match in matches:
            hits = self._db.execute("SELECT rowid FROM words(?) ORDER BY rank, rowid", (match,))
            found |= dict.fromkeys(number for (number,) in hits)
        return list(found)


def ranked(texts: Iterable[str], query: str) -> list[int]:
    with closing(Texts(texts)) as index:
        return index.ranked(query)
