"""Computes the vectors of new and changed pages and items, for the search by meaning.

A text is embedded in chunks. After an edit, only the changed chunks are sent to
the model.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec
import structlog

from crewlet.features.knowledge.vectors.chunks import Chunk, chunks
from crewlet.features.knowledge.vectors.embedder import PROBE, Embedder, NotEmbedded, TextRefused
from crewlet.features.knowledge.vectors.matrix import Record, Vector, VectorTable, quantized
from crewlet.storage.statelog.derived import DerivedCopy, DerivedLog
from crewlet.storage.statelog.search.index import digest_of
from crewlet.storage.statelog.search.indexer import Indexer

TEXTS_PER_REQUEST: Final = 16
"""The most texts in one request to the model."""

PASS_DOCUMENTS: Final = 200
"""The most documents in one pass, so that new edits and purges need not wait for a backlog."""

MAX_UNSTORED: Final = 2000
"""The most vectors that are kept in memory while their writes keep failing."""

CATCH_UP_S: Final = 30.0

log = structlog.get_logger(__name__)


class _Document(NamedTuple):
    id: str
    digest: bytes
    chunks: list[Chunk]


class Refill:
    """Keeps the log of vectors up to date. One node runs it at a time.

    Each write is conditional on the record that this node's copy has for that document.
    """

    def __init__(
        self, source: DerivedLog, copy: DerivedCopy, table: VectorTable, embedder: Embedder
    ) -> None:
        self._log = source
        self._copy = copy
        self._table = table
        self._embedder = embedder
        self._unstored: dict[bytes, Vector | None] = {}
        """Vectors that were computed but not yet stored, by the digest of their chunk.

        If a write fails, they need not be paid for again.
        """

    async def remove(self, domain: str, indexer: Indexer) -> None:
        """Delete the vectors of documents that are gone. It needs no model."""
        documents = await indexer.documents()
        if documents is None or not await self._copy.catch_up(CATCH_UP_S):
            return
        for id in sorted(self._table.matrices[domain].records.keys() - documents.keys()):
            if await indexer.document(id) is None:  # the index may be behind the rows
                await self._put(domain, id, b"")

    async def add(self, domain: str, indexer: Indexer, may_work: Callable[[], bool]) -> bool:
        """Embed some documents, the latest changes first. Return whether more may be left."""
        documents = await indexer.documents()
        if documents is None or not await self._copy.catch_up(CATCH_UP_S):
            return True
        matrix = self._table.matrices[domain]
        batch = []
        lacking = matrix.lacking(documents)
        for id in reversed(lacking[-PASS_DOCUMENTS:]):
            row = await indexer.document(id)
            if row is not None and (digest := digest_of(*row)) != matrix.digests.get(id):
                batch.append(_Document(id, digest, chunks(*row[1:])))
            if not may_work():
                return True
            if sum(len(one.chunks) for one in batch) >= TEXTS_PER_REQUEST:
                await self._store(domain, batch)
                batch = []
        await self._store(domain, batch)
        return len(lacking) > PASS_DOCUMENTS

    async def _store(self, domain: str, documents: Sequence[_Document]) -> None:
        """Embed the documents' new chunks, and write one record for each document."""
        matrix = self._table.matrices[domain]
        known = dict[bytes, Vector | None]()
        for one in documents:
            if one.id in matrix.digests:
                known |= matrix.records[one.id].vectors()
        texts = {chunk.digest: chunk.text for one in documents for chunk in one.chunks}
        if len(self._unstored) > MAX_UNSTORED:
            self._unstored = {}
        new = [one for one in texts.items() if one[0] not in known and one[0] not in self._unstored]
        for start in range(0, len(new), TEXTS_PER_REQUEST):
            await self._embed(dict(new[start : start + TEXTS_PER_REQUEST]))
        known |= {digest: self._unstored[digest] for digest in texts.keys() - known.keys()}
        if len({len(one.numbers) for one in known.values() if one}) > 1:
            self._unstored = {}
            raise NotEmbedded("the size of the model's vectors has changed")
        writes = (self._put(domain, one.id, self._encoded(domain, one, known)) for one in documents)
        for result in await asyncio.gather(*writes, return_exceptions=True):
            if result is not None:
                raise result
        for digest in texts:
            self._unstored.pop(digest, None)

    async def _embed(self, texts: Mapping[bytes, str]) -> None:
        """Embed the texts into `_unstored`.

        If the model refuses the batch, each text is tried alone. One that is refused gets None, so
        that it holds up no other.
        """
        try:
            vectors = await self._embedder.embed(list(texts.values()))
        except TextRefused as refused:
            if len(texts) > 1:
                for digest, text in texts.items():
                    await self._embed({digest: text})
                return
            # Try a harmless text. If that fails too, the fault is the model's, and its error is
            # raised.
            await self._embedder.embed([PROBE])
            log.warning("chunk_not_embedded", reason=str(refused))
            self._unstored |= dict.fromkeys(texts)
        else:
            self._table.expect(len(vectors[0]))
            self._unstored.update(zip(texts, map(quantized, vectors), strict=True))

    def _encoded(
        self, domain: str, document: _Document, known: Mapping[bytes, Vector | None]
    ) -> bytes:
        """Return the log record with a document's vectors. Refused chunks are left out."""
        kept = [(one, vector) for one in document.chunks if (vector := known[one.digest])]
        record = Record(
            domain=domain,
            id=document.id,
            model=self._table.model,
            digest=document.digest,
            offsets=tuple(one.offset for one, _ in kept),
            digests=tuple(one.digest for one, _ in kept),
            scales=tuple(vector.scale for _, vector in kept),
            numbers=memoryview(b"".join(vector.numbers for _, vector in kept)),
        )
        return msgspec.msgpack.encode(record)

    async def _put(self, domain: str, id: str, body: bytes) -> None:
        """Write a document's record. An empty `body` deletes its vectors."""
        subject = self._log.subject(domain, id)
        await self._log.put(subject, body, self._copy.seq_of(subject))
