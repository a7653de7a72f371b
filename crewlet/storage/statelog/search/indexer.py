"""Keeps a replica's search index up to date with its rows, and runs the questions that search."""

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Set
from contextlib import suppress
from typing import Final

import structlog
from msgspec import Struct

from actors.tasks import cancel_and_wait
from crewlet.common.chores import Chore, Chores
from crewlet.storage.statelog.corpus import SearchHits
from crewlet.storage.statelog.domain import Question, Row, Tables
from crewlet.storage.statelog.search.index import SearchIndex
from crewlet.storage.statelog.search.meaning import IndexedDocument, Similarities
from crewlet.storage.statelog.sqlite.store import Store

log = structlog.get_logger(__name__)

LINGER_S: Final = 1.0
"""Commits are indexed together after this time, or at once if a search needs them."""

CATCH_UP_S: Final = 0.5
"""How long a search waits for an index that is behind."""

RETRY_S: Final = 5.0


def with_index[A: Struct, R](
    question: Question[A, R],
    index: SearchIndex,
    seen: list[SearchHits] | None = None,
    similar: Similarities | None = None,
) -> Question[A, R]:
    """Return the question with a `run` that searches `index`, if it is one that searches.

    The result of each search is also added to `seen`. `similar` adds a ranking by meaning.
    """
    run_search = question.search
    if run_search is None:
        return question

    def run(tables: Tables, args: A) -> R:
        def search(
            text: str, group: str = "", limit: int = 20, among: Set[str] | None = None
        ) -> SearchHits:
            found = index.search(tables, text, group, limit, similar, among)
            if seen is not None:
                seen.append(found)
            return found

        return run_search(tables, args, search)

    return dataclasses.replace(question, run=run)


class Indexer:
    """Indexes changed rows in the background.

    `retained` returns how many records the copy has kept aside because it cannot apply them yet.
    Such a record is applied later under its old position, behind the index's cursor. So when the
    number falls, all rows are compared again.

    `meaning` compares a query with the documents, or returns None if it cannot do that now.
    """

    def __init__(
        self, domain: str, index: SearchIndex, store: Store, retained: Callable[[], int]
    ) -> None:
        self._domain = domain
        self._index = index
        self._store = store
        self._retained = retained
        self._has_changes = asyncio.Event()
        self._search_waits = asyncio.Event()
        self._idle = asyncio.Event()
        self.meaning: Callable[[str], Awaitable[Similarities | None]] | None = None
        self._replaced = False
        self._last_retained_count = 0
        self._task: asyncio.Task[None] | None = None

    def search_by_meaning(self, similar: Callable[[str], Awaitable[Similarities | None]]) -> None:
        """From now on, also rank by what `similar` finds for a query."""
        self.meaning = similar

    def start(self, chores: Chores) -> None:
        self._task = chores.create_task(Chore(f"index {self._domain}", self._index_changes, 0))
        self.changed()

    async def stop(self) -> None:
        await cancel_and_wait(self._task)
        self._index.close()

    def changed(self) -> None:
        self._has_changes.set()
        self._idle.clear()

    def replaced(self) -> None:
        """Note that a snapshot has replaced the rows, so that all of them are compared again."""
        self._replaced = True
        self.changed()

    async def documents(self) -> dict[str, IndexedDocument] | None:
        """Return the indexed documents by id; None until the index has compared all rows."""
        await self._catch_up()
        return await self._store.read(lambda _: self._index.documents(), within_s=None)

    async def document(self, id: str) -> Row | None:
        """Return the group, title and body that the rows have now."""
        return await self._store.read(lambda tables: tables.one(self._index.corpus.document, (id,)))

    async def read[A: Struct, R, T](
        self, question: Question[A, R], args: A, read: Callable[[Question[A, R]], Awaitable[T]]
    ) -> T:
        """Ask a question. If it searched an index that is behind, wait briefly and ask again."""
        seen: list[SearchHits] = []
        text = question.meaning(args) if question.meaning else ""
        similar = await self.meaning(text) if self.meaning and text else None
        searching = with_index(question, self._index, seen, similar)
        if self._replaced:
            await self._catch_up()
        answer = await read(searching)
        if not any(found.indexing for found in seen):
            return answer
        await self._catch_up()
        return await read(searching)

    async def _catch_up(self) -> None:
        """Start indexing at once, and wait up to CATCH_UP_S for it to finish."""
        self.changed()
        self._search_waits.set()
        await _wait_up_to(self._idle, CATCH_UP_S)

    async def _index_changes(self) -> None:
        await self._has_changes.wait()
        await _wait_up_to(self._search_waits, LINGER_S)
        self._has_changes.clear()
        self._search_waits.clear()
        try:
            while await self._step():  # noqa: ASYNC110 - it lets the loop run between steps
                await asyncio.sleep(0)
        except Exception:
            self._has_changes.set()
            if self._store.is_open:
                raise
            await asyncio.sleep(RETRY_S)
        finally:
            if fault := self._index.take_fault():
                log.warning("search_index_rebuilt", domain=self._domain, reason=fault)
        if not self._has_changes.is_set():
            self._idle.set()

    async def _step(self) -> bool:
        """Index some changes, and return whether work is left."""
        before, self._last_retained_count = self._last_retained_count, self._retained()
        if self._replaced or self._last_retained_count < before:
            self._replaced = False
            self._index.recheck()
        return await self._store.read(self._index.step, within_s=None)


async def _wait_up_to(event: asyncio.Event, seconds: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
