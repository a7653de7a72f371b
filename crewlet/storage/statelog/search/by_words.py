"""Finds the documents of a search index that have the words of a query, best first.

The index has each document twice: by the stems of its words, and as they are spelled. A search
runs FTS5 queries from strict to loose, and a document keeps the rank that the first one gave it.
So a strict match always ranks above a loose one, whatever their scores. For `C++ running test`:

1. all words by their stems, and the name with its symbol;
2. all words by their stems, which also finds "C tests run";
3. the text as typed, whose last word may be unfinished: "C running testbed";
4. the beginnings of all words, if no document has the whole words;
5. the name with its symbol alone;
6. any of the words.
"""

from typing import Final, NamedTuple

import apsw
from msgspec import json

from crewlet.storage.statelog.search.meaning import ByWords, Scope
from crewlet.storage.statelog.search.text import as_typed, attempts, pieces, terms, with_symbols

STEMS: Final = "words"
SPELLED: Final = "spelled"
"""The two FTS5 tables. The second is needed because a word's beginning can exceed its stem."""

TITLE_WEIGHT: Final = 4.0

_SEARCH: Final = """
SELECT no NOT IN (SELECT value FROM json_each(:typed)), bm25({0}, :weight, 1.0), id
FROM {0} JOIN document ON no = {0}.rowid
WHERE {0} MATCH :query AND :group IN ('', grp)
  AND (:ids IS NULL OR +id IN (SELECT value FROM json_each(:ids)))
  AND +{0}.rowid NOT IN (SELECT rowid FROM {0}(:but))
ORDER BY 1, 2, 3 LIMIT :limit
"""
"""Selects `_ScoredRow` rows from the FTS5 table `{0}`. `no` is a document's number, and `:typed` a
JSON list of the numbers of those that have the text as typed."""
_AS_TYPED: Final = "SELECT count(*), json_group_array(rowid) FROM spelled(?)"
_NOTHING: Final = '""'
"""An empty phrase matches no document."""


class _ScoredRow(NamedTuple):
    """A row of `_SEARCH`. The best sorts first; `tier` is 0 if it has the text as typed."""

    tier: int
    bm25: float
    id: str


class _Ranking:
    """The documents that the queries of one search have found so far, in their order."""

    def __init__(
        self, db: apsw.Connection, typed: str, scope: Scope, limit: int, *, limit_each: bool
    ) -> None:
        self.hits: dict[str, ByWords] = {}
        self._db = db
        self._limit = limit
        self._limit_each = limit_each
        # How many documents have the text as typed, and their numbers.
        ((self.typed_count, numbers),) = db.execute(_AS_TYPED, (typed,))
        ids = None if scope.ids is None else json.encode(list(scope.ids)).decode()
        self._bound = {"typed": numbers, "weight": TITLE_WEIGHT, "limit": limit}
        self._bound |= {"group": scope.group, "ids": ids}

    def query(self, table: str, query: str, but: str = _NOTHING) -> list[_ScoredRow]:
        """Return the best matches of `query` that do not match `but`.

        Once the search has `limit` documents, return none, unless each query has its own limit.
        """
        if len(self.hits) >= self._limit and not self._limit_each:
            return []
        values = {**self._bound, "query": query, "but": but}
        return [_ScoredRow(*row) for row in self._db.execute(_SEARCH.format(table), values)]

    def add(self, rows: list[_ScoredRow], *, has_all: bool) -> None:
        """Append the documents that are new. `has_all`: they have all words of the search."""
        for row in rows:
            self.hits.setdefault(row.id, ByWords(-row.bm25, has_all))


def by_words(
    db: apsw.Connection, text: str, scope: Scope, limit: int, *, limit_each: bool = False
) -> dict[str, ByWords]:
    """Return the documents of `scope` by id, best first.

    The search stops once it has `limit` documents, and may then have more. With `limit_each` it
    runs all queries, and takes up to `limit` documents from each."""
    wanted = terms(text)
    if not wanted:
        return {}
    whole, beginnings, *loose = (query for _, query in attempts(wanted))
    typed = as_typed(text)
    symbols = with_symbols(text)
    ranking = _Ranking(db, typed, scope, limit, limit_each=limit_each)

    if symbols:  # step 1 of the module's docstring
        ranking.add(ranking.query(STEMS, f"{whole} {symbols}"), has_all=True)
    # Steps 2 and 3 ignore symbols. If step 1 has found C++, a document with only C lacks a word.
    stems_suffice = not ranking.hits
    by_stems = ranking.query(STEMS, whole)
    ranking.add(by_stems, has_all=stems_suffice)
    has_whole_words = bool(ranking.hits)

    typed_found = sum(row.tier == 0 for row in by_stems)
    if ranking.typed_count > typed_found:  # step 3, unless step 2 has found all its documents
        ranking.add(ranking.query(SPELLED, f"{typed} AND {beginnings}"), has_all=stems_suffice)
    if not has_whole_words:  # step 4
        ranking.add(ranking.query(SPELLED, beginnings), has_all=True)
        ranking.add(ranking.query(STEMS, beginnings), has_all=True)

    if symbols and '"' not in text:  # step 5, which would ignore a required phrase in quotes
        any_word = " OR ".join([symbols, *loose])
        ranking.add(ranking.query(STEMS, f"{symbols} AND ({any_word})"), has_all=False)
    # Step 6. The query is plain if it has no quotes and no term that `pieces` splits further.
    is_plain = all(not term.quoted and pieces(term) == [term.text] for term in wanted)
    for any_word in loose:
        if by_stems and is_plain:
            # `whole` and `any_word` then give a document the same score. Scoring takes most of the
            # time, so the rows of step 2 are used again.
            rows = sorted(by_stems + ranking.query(STEMS, any_word, but=whole))[:limit]
        else:
            rows = ranking.query(STEMS, any_word)
        ranking.add(rows, has_all=False)
    return ranking.hits
