"""The full-text index of one domain, such as the pages, in an SQLite file of its own.

The index holds nothing that the domain's rows do not. So it is never repaired or migrated: a file
that fails, or has another format, is deleted and built again from the rows.

It follows the rows in short steps, so that a search never waits long. Each object has a stamp,
which grows when its text changes, and the index keeps a cursor in the order of the stamps. The
cursor is not stored. After each start a full pass compares every object with its indexed digest,
which makes a file of any age or origin correct.
"""

# ruff: noqa: S608 - statements are built from constants; all values are bound

import hashlib
import threading
import time
import unicodedata
from collections.abc import Set
from pathlib import Path
from typing import Final

import apsw
from msgspec.structs import replace

from crewlet.storage import sqlite
from crewlet.storage.statelog.corpus import Corpus, Match, SearchHits
from crewlet.storage.statelog.domain import Rejected, Row, Tables
from crewlet.storage.statelog.search.by_words import SPELLED, STEMS, by_words
from crewlet.storage.statelog.search.meaning import (
    HITS_PER_RANKING,
    IndexedDocument,
    Scope,
    Similarities,
    hybrid,
)
from crewlet.storage.statelog.search.text import indexed, name_parts, terms

FORMAT: Final = f"3/{unicodedata.unidata_version}"
"""The index's format. An index of another one is built again.

It includes the version of Python's Unicode tables, on which the folding of case and accents
depends.
"""

STEP_ROWS: Final = 500
STEP_CHARS: Final = 500_000
"""A step ends after this much text, which bounds its read transaction and a search's wait."""

SEARCH_CPU_S: Final = 5.0
"""A search that takes longer is given up, because others wait for the index."""

CACHE_KIB: Final = 4096
"""SQLite's cache. It is small, because a larger one would only repeat that of the system."""

_TABLES: Final = """
CREATE TABLE format (name TEXT NOT NULL);
CREATE TABLE document (no INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE, digest BLOB NOT NULL,
  grp TEXT NOT NULL);
CREATE VIRTUAL TABLE words USING fts5(title, body, content='', contentless_delete=1,
  tokenize="porter unicode61 remove_diacritics 0 categories 'L* N* M*'");
CREATE VIRTUAL TABLE spelled USING fts5(title, body, content='', contentless_delete=1,
  tokenize="unicode61 remove_diacritics 0 categories 'L* N* M*'");
"""

_START: Final = (-1, "")
"""The cursor, a stamp and an id, before the first object."""


def digest_of(group: str, title: str, body: str) -> bytes:
    return hashlib.sha256(f"{group}\x00{title}\x00{body}".encode()).digest()[:16]


_HIDDEN: Final = digest_of("", "", "")
"""A hidden object, such as a trashed page, is indexed as an empty one, so that it is counted."""


class SearchIndex:
    """Follows the rows in steps, and answers searches. Any thread may call it."""

    def __init__(self, corpus: Corpus, path: Path | None = None) -> None:
        self.corpus = corpus
        self._path = path
        self._lock = threading.Lock()
        self._db: apsw.Connection | None = None
        self._cursor: tuple[int, str] = _START
        self._unseen: set[str] | None = None
        """During a full pass, the indexed ids that it has not met yet."""
        self._is_complete = False
        """Whether a full pass has ended."""
        self._fault = ""
        self._documents: dict[str, IndexedDocument] | None = None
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

    def documents(self) -> dict[str, IndexedDocument] | None:
        """Return the indexed documents by id; None until a full pass has ended."""
        with self._lock:
            if self._db is None or not self._is_complete:
                return None
            return dict(self._cached_documents(self._db))

    def search(
        self,
        tables: Tables,
        text: str,
        group: str = "",
        limit: int = 20,
        similar: Similarities | None = None,
        among: Set[str] | None = None,
    ) -> SearchHits:
        """Return the best `limit` documents for `text`, which is a user's words.

        `tables` are the domain's rows, and tell whether the index is behind. `group` limits the
        search to one space or project, and `among` to those ids. With `similar`, meaning counts
        beside the words. Raises Rejected after SEARCH_CPU_S."""
        with self._lock:
            indexing = not self._is_complete or bool(self._changed(tables, 1))
            if self._db is None:
                return SearchHits(indexing=True)
            db = self._db
            deadline = time.thread_time() + SEARCH_CPU_S
            db.set_progress_handler(lambda: time.thread_time() > deadline, 200)
            try:
                found = self._ranked(db, text, Scope(group, among), limit, similar)
                return replace(found, indexing=indexing)
            except apsw.InterruptError:
                raise Rejected("bad_query", "the search takes too long; use fewer words") from None
            except apsw.Error as error:
                self._discard(error)
                return SearchHits(indexing=True)
            finally:
                if self._db is not None:
                    db.set_progress_handler(None)

    def _ranked(
        self, db: apsw.Connection, text: str, scope: Scope, limit: int, similar: Similarities | None
    ) -> SearchHits:
        """Rank by words, or by words and meaning together if `similar` is given."""
        if similar is None or not (wanted := terms(text)):
            hits = by_words(db, text, scope, limit).items()
            matches = [Match(id, "all" if hit.has_all else "some") for id, hit in hits]
            return SearchHits(matches=tuple(matches[:limit]))
        words = by_words(db, text, scope, max(limit, HITS_PER_RANKING), limit_each=True)
        documents = self._cached_documents(db)
        quotes = any(term.quoted for term in wanted)
        matches = hybrid(words, similar, documents, scope, needs_words=quotes)
        unembedded = similar.unembedded(documents)
        return SearchHits(matches=tuple(matches[:limit]), ranking="hybrid", unembedded=unembedded)

    def _cached_documents(self, db: apsw.Connection) -> dict[str, IndexedDocument]:
        if self._documents is None:
            rows = db.execute("SELECT id, digest, grp FROM document WHERE digest != ?", (_HIDDEN,))
            self._documents = {id: IndexedDocument(digest, group) for id, digest, group in rows}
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
        """Return the id and stamp of up to `limit` objects after the cursor."""
        return tables.all(
            f"SELECT id, stamp FROM ({self.corpus.stamps}) WHERE (stamp, id) > (?, ?) "
            "ORDER BY stamp, id LIMIT ?",
            (*self._cursor, limit),
        )

    def _step(self, db: apsw.Connection, tables: Tables) -> bool:
        if not self._is_complete and self._unseen is None:
            self._unseen = _indexed_ids(db)
        if self._index_changes(db, tables):
            return True
        if self._unseen is not None:  # the full pass ends, and these objects no longer exist
            self._remove(db, self._unseen)
            self._unseen = None
            self._is_complete = True
        self._remove_purged(db, tables)
        return not self._is_complete

    def _index_changes(self, db: apsw.Connection, tables: Tables) -> bool:
        """Index one step's objects after the cursor. Return whether more may follow."""
        rows = self._changed(tables, STEP_ROWS)
        chars = 0
        for id, stamp in rows:
            chars += self._put(db, tables, id)
            self._cursor = (stamp, id)
            if self._unseen is not None:
                self._unseen.discard(id)
            if chars >= STEP_CHARS:
                return True
        return len(rows) == STEP_ROWS

    def _remove_purged(self, db: apsw.Connection, tables: Tables) -> None:
        """Remove the purged objects from the index.

        Such an object has no row, and so no new stamp. It is noticed only because the counts
        differ.
        """
        count = tables.one(f"SELECT count(*) FROM ({self.corpus.stamps})")
        if count == db.execute("SELECT count(*) FROM document").fetchone():
            return
        alive = {id for (id,) in tables.all(f"SELECT id FROM ({self.corpus.stamps})")}
        known = _indexed_ids(db)
        self._remove(db, known - alive)
        if alive - known:  # the cursor has passed an object, which only a full pass can find
            self._restart()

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
            for table in (STEMS, SPELLED):
                db.execute(f"INSERT INTO {table} (rowid, title, body) VALUES (?, ?, ?)", values)
            if self._documents is not None and digest != _HIDDEN:
                self._documents[id] = IndexedDocument(digest, group)
        return len(title) + len(body)

    def _delete(self, db: apsw.Connection, id: str) -> None:
        number = "SELECT no FROM document WHERE id = ?"
        for table in (STEMS, SPELLED):
            db.execute(f"DELETE FROM {table} WHERE rowid = ({number})", (id,))
        db.execute("DELETE FROM document WHERE id = ?", (id,))
        if self._documents is not None:
            self._documents.pop(id, None)

    def _remove(self, db: apsw.Connection, ids: set[str]) -> None:
        for id in sorted(ids):
            self._delete(db, id)
        for table in (STEMS, SPELLED) if ids else ():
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
        """Make the next step begin a full pass."""
        self._cursor = _START
        self._unseen = None
        self._is_complete = False
        self._documents = None

    def _close(self) -> None:
        if self._db is not None:
            self._db.close(force=True)
            self._db = None
        self._restart()

    def _discard(self, error: Exception) -> None:
        """Delete the index's file after an error. The next step starts a new one."""
        self._fault = str(error)
        self._close()
        if self._path is not None:
            for suffix in ("", "-wal", "-shm"):
                Path(f"{self._path}{suffix}").unlink(missing_ok=True)


def _indexed_ids(db: apsw.Connection) -> set[str]:
    return {id for (id,) in db.execute("SELECT id FROM document")}
