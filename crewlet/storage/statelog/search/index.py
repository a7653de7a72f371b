"""The FTS5 index of one domain, in a file of its own. It holds nothing that the rows do not."""

# ruff: noqa: S608 - statements are built from constants; all values are bound

from __future__ import annotations

import hashlib
import threading
import time
import unicodedata
from pathlib import Path
from typing import Any, Final, NamedTuple

import apsw
from msgspec.structs import replace

from crewlet.storage import sqlite
from crewlet.storage.statelog.corpus import Corpus, Found, Match
from crewlet.storage.statelog.domain import Rejected, Row, Tables
from crewlet.storage.statelog.search.meaning import DEPTH, ByWords, Indexed, Similarities, hybrid
from crewlet.storage.statelog.search.text import (
    as_typed,
    attempts,
    indexed,
    name_parts,
    pieces,
    terms,
    with_symbols,
)

FORMAT: Final = f"3/{unicodedata.unidata_version}"
"""An index of another format is built again. Folding depends on Python's Unicode tables."""

STEP_ROWS: Final = 500
STEP_CHARS: Final = 500_000
"""A step ends after this much text, which bounds its read transaction and a search's wait."""

TITLE_WEIGHT: Final = 4.0

SEARCH_CPU_S: Final = 5.0
"""A search that takes longer is given up, because others wait for the index."""

CACHE_KIB: Final = 4096
"""The index is written in whole segments, so a larger cache only repeats the system's."""

_TABLES: Final = """
CREATE TABLE format (name TEXT NOT NULL);
CREATE TABLE document (no INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, digest BLOB NOT NULL,
  grp TEXT NOT NULL);
CREATE VIRTUAL TABLE words USING fts5(title, body, content='', contentless_delete=1,
  tokenize="porter unicode61 remove_diacritics 0 categories 'L* N* M*'");
CREATE VIRTUAL TABLE spelled USING fts5(title, body, content='', contentless_delete=1,
  tokenize="unicode61 remove_diacritics 0 categories 'L* N* M*'");
"""
_STEMS: Final = "words"
_SPELLED: Final = "spelled"
"""The same words with their endings: the beginning of a word can be longer than its stem."""

_SEARCH: Final = """
SELECT no NOT IN (SELECT value FROM json_each(:typed)), bm25({0}, :weight, 1.0), id
FROM {0} JOIN document ON no = {0}.rowid
WHERE {0} MATCH :query AND :group IN ('', grp)
  AND +{0}.rowid NOT IN (SELECT rowid FROM {0}(:but))
ORDER BY 1, 2, 3 LIMIT :limit
"""
_AS_TYPED: Final = "SELECT count(*), json_group_array(rowid) FROM spelled(?)"
_NOTHING: Final = '""'
"""An empty phrase matches no document."""

_START: Final = (-1, "")


def digest_of(group: str, title: str, body: str) -> bytes:
    return hashlib.sha256(f"{group}\x00{title}\x00{body}".encode()).digest()[:16]


_HIDDEN: Final = digest_of("", "", "")


class _Scored(NamedTuple):
    """A row of `_SEARCH`. The best sorts first; `tier` is 0 if it has the text as typed."""

    tier: int
    bm25: float
    id: str


def _by_words(
    db: apsw.Connection, text: str, group: str, limit: int, *, each: bool = False
) -> dict[str, ByWords]:
    """Documents with all words come first, and among them those with the text as it was typed.

    With `each`, the limit is that of each attempt."""
    if not (wanted := terms(text)):
        return {}
    whole, beginnings, *loose = (query for _, query in attempts(wanted))
    hits: dict[str, ByWords] = {}
    typed = as_typed(text)
    ((typed_count, typed_in),) = db.execute(_AS_TYPED, (typed,))
    shared = {"typed": typed_in, "weight": TITLE_WEIGHT, "group": group, "limit": limit}

    def best(table: str, query: str, but: str = _NOTHING) -> list[_Scored]:
        if not each and len(hits) >= limit:
            return []
        values: dict[str, Any] = {**shared, "query": query, "but": but}
        return [_Scored(*row) for row in db.execute(_SEARCH.format(table), values)]

    def add(rows: list[_Scored], *, has_all: bool = True) -> None:
        for row in rows:
            hits.setdefault(row.id, ByWords(-row.bm25, has_all))

    if symbols := with_symbols(text):
        add(best(_STEMS, f"{whole} {symbols}"))
    # Beside a document with C++, one that has only C has not all words.
    is_best = not hits
    with_all = best(_STEMS, whole)
    add(with_all, has_all=is_best)
    has_whole_words = bool(hits)
    if typed_count > sum(row.tier == 0 for row in with_all):
        add(best(_SPELLED, f"{typed} AND {beginnings}"), has_all=is_best)
    if not has_whole_words:
        add(best(_SPELLED, beginnings))
        add(best(_STEMS, beginnings))
    if symbols and '"' not in text:  # a quoted phrase stays required
        add(best(_STEMS, f"{symbols} AND ({' OR '.join([symbols, *loose])})"), has_all=False)
    is_plain = all(not term.quoted and pieces(term) == [term.text] for term in wanted)
    for query in loose:
        if with_all and is_plain:
            # Both queries give a document the same score, and scoring takes most of the time.
            rows = sorted(with_all + best(_STEMS, query, but=whole))[:limit]
        else:
            rows = best(_STEMS, query)
        add(rows, has_all=False)
    return hits


class SearchIndex:
    """Follows the rows in steps, and answers searches. Any thread may call it.

    The first pass compares every object's text with the index, so that a file of any age or
    origin becomes correct. Later steps read only the objects with newer stamps. A file that fails
    is deleted and built again."""

    def __init__(self, corpus: Corpus, path: Path | None = None) -> None:
        self.corpus = corpus
        self._path = path
        self._lock = threading.Lock()
        self._db: apsw.Connection | None = None
        self._cursor: tuple[int, str] = _START
        self._unseen: set[str] | None = None
        """During a full pass, the indexed ids that it has not met yet."""
        self._passed = False
        self._fault = ""
        self._documents: dict[str, Indexed] | None = None
        """The table `document` without the hidden ones. Only a ranking by meaning loads it."""

    def take_fault(self) -> str:
        """Return why the file was discarded since the last call, or ""."""
        fault = self._fault
        self._fault = ""
        return fault

    def recheck(self) -> None:
        """Compare all objects again, because the rows were replaced."""
        with self._lock:
            self._restart()

    def close(self) -> None:
        with self._lock:
            self._close()

    def step(self, tables: Tables) -> bool:
        """Index some changed objects. Return whether another step is needed."""
        with self._lock:
            try:
                return self._try_step(tables)
            except apsw.Error as error:
                self._discard(error)
                return self._try_step(tables)

    def documents(self) -> dict[str, Indexed] | None:
        """Return the indexed documents by id; None until a full pass has ended."""
        with self._lock:
            return dict(self._loaded(self._db)) if self._db is not None and self._passed else None

    def search(
        self,
        tables: Tables,
        text: str,
        group: str = "",
        limit: int = 20,
        similar: Similarities | None = None,
    ) -> Found:
        """Rank the documents with words of `text`, or `similar` to it, within `group` if given."""
        with self._lock:
            indexing = not self._passed or bool(self._changed(tables, 1))
            if self._db is None:
                return Found(indexing=True)
            db = self._db
            deadline = time.thread_time() + SEARCH_CPU_S
            db.set_progress_handler(lambda: time.thread_time() > deadline, 200)
            try:
                return replace(self._ranked(db, text, group, limit, similar), indexing=indexing)
            except apsw.InterruptError:
                raise Rejected("bad_query", "the search takes too long; use fewer words") from None
            except apsw.Error as error:
                self._discard(error)
                return Found(indexing=True)
            finally:
                if self._db is not None:
                    db.set_progress_handler(None)

    def _ranked(
        self, db: apsw.Connection, text: str, group: str, limit: int, similar: Similarities | None
    ) -> Found:
        if similar is None or not (wanted := terms(text)):
            hits = _by_words(db, text, group, limit).items()
            matches = [Match(id, "all" if hit.has_all else "some") for id, hit in hits]
            return Found(matches=tuple(matches[:limit]))
        words = _by_words(db, text, group, max(limit, DEPTH), each=True)
        documents = self._loaded(db)
        quotes = any(term.quoted for term in wanted)
        matches = hybrid(words, similar, documents, group, needs_words=quotes)
        unembedded = similar.unembedded(documents)
        return Found(matches=tuple(matches[:limit]), ranking="hybrid", unembedded=unembedded)

    def _loaded(self, db: apsw.Connection) -> dict[str, Indexed]:
        if self._documents is None:
            rows = db.execute("SELECT id, digest, grp FROM document WHERE digest != ?", (_HIDDEN,))
            self._documents = {id: Indexed(digest, group) for id, digest, group in rows}
        return self._documents

    def _try_step(self, tables: Tables) -> bool:
        try:
            with self._open() as db:
                more = self._step(db, tables)
        except BaseException:
            self._restart()  # the cursor has moved past documents that were rolled back
            raise
        return more

    def _changed(self, tables: Tables, limit: int) -> list[Row]:
        return tables.all(
            f"SELECT id, stamp FROM ({self.corpus.stamps}) WHERE (stamp, id) > (?, ?) "
            "ORDER BY stamp, id LIMIT ?",
            (*self._cursor, limit),
        )

    def _step(self, db: apsw.Connection, tables: Tables) -> bool:
        if not self._passed and self._unseen is None:
            self._unseen = {id for (id,) in db.execute("SELECT id FROM document")}
        rows = self._changed(tables, STEP_ROWS)
        chars = 0
        for id, stamp in rows:
            chars += self._put(db, tables, id)
            self._cursor = (stamp, id)
            if self._unseen is not None:
                self._unseen.discard(id)
            if chars >= STEP_CHARS:
                return True
        if len(rows) == STEP_ROWS:
            return True
        if self._unseen is not None:
            self._remove(db, self._unseen)
            self._unseen = None
            self._passed = True
        # A purged object has no row and therefore no stamp; it shows only in the count.
        count = tables.one(f"SELECT count(*) FROM ({self.corpus.stamps})")
        if count != db.execute("SELECT count(*) FROM document").fetchone():
            alive = {id for (id,) in tables.all(f"SELECT id FROM ({self.corpus.stamps})")}
            known = {id for (id,) in db.execute("SELECT id FROM document")}
            self._remove(db, known - alive)
            if alive - known:
                self._restart()
        return not self._passed

    def _put(self, db: apsw.Connection, tables: Tables, id: str) -> int:
        """Index one object unless it is current. Return the number of characters read."""
        group, title, body = tables.one(self.corpus.document, (id,)) or ("", "", "")
        digest = digest_of(group, title, body)
        known = db.execute("SELECT digest FROM document WHERE id = ?", (id,)).fetchone()
        if known != (digest,):
            self._delete(db, id)
            db.execute("INSERT INTO document VALUES (NULL, ?, ?, ?)", (id, digest, group))
            texts = (f"{indexed(text)}\n{name_parts(text)}" for text in (title, body))
            values: tuple[int | str, ...] = (db.last_insert_rowid(), *texts)
            for table in (_STEMS, _SPELLED):
                db.execute(f"INSERT INTO {table} (rowid, title, body) VALUES (?, ?, ?)", values)
            if self._documents is not None and digest != _HIDDEN:
                self._documents[id] = Indexed(digest, group)
        return len(title) + len(body)

    def _delete(self, db: apsw.Connection, id: str) -> None:
        number = "SELECT no FROM document WHERE id = ?"
        for table in (_STEMS, _SPELLED):
            db.execute(f"DELETE FROM {table} WHERE rowid = ({number})", (id,))
        db.execute("DELETE FROM document WHERE id = ?", (id,))
        if self._documents is not None:
            self._documents.pop(id, None)

    def _remove(self, db: apsw.Connection, ids: set[str]) -> None:
        for id in sorted(ids):
            self._delete(db, id)
        for table in (_STEMS, _SPELLED) if ids else ():
            # Deleted words stay in the file until its segments are merged.
            db.execute(f"INSERT INTO {table} ({table}) VALUES ('optimize')")

    def _open(self) -> apsw.Connection:
        if self._db is None:
            try:
                self._db = self._connect()
            except ValueError as error:
                self._discard(error)
                self._db = self._connect()
        return self._db

    def _connect(self) -> apsw.Connection:
        db = apsw.Connection(":memory:") if self._path is None else sqlite.open_writer(self._path)
        try:
            db.pragma("secure_delete", True)
            db.pragma("cache_size", -CACHE_KIB)
            if not db.table_exists("main", "format"):
                with db:
                    db.execute(_TABLES)
                    db.execute("INSERT INTO format VALUES (?)", (FORMAT,))
            if db.execute("SELECT name FROM format").fetchall() != [(FORMAT,)]:
                raise ValueError("the index has another format")
        except BaseException:
            db.close(force=True)
            raise
        return db

    def _restart(self) -> None:
        self._cursor = _START
        self._unseen = None
        self._passed = False
        self._documents = None

    def _close(self) -> None:
        if self._db is not None:
            self._db.close(force=True)
            self._db = None
        self._restart()

    def _discard(self, error: Exception) -> None:
        self._fault = str(error)
        self._close()
        if self._path is not None:
            for suffix in ("", "-wal", "-shm"):
                Path(f"{self._path}{suffix}").unlink(missing_ok=True)
