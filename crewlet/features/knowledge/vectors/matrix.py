"""The vectors of all documents in memory, 8 bits a number, and the scan for the nearest."""

import asyncio
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import msgspec
import numpy as np
from msgspec import Struct
from numpy.typing import NDArray

from crewlet.storage.statelog.search.meaning import IndexedDocument, NearestPassage

SHARDS: Final = 64
"""How many arrays the vectors are spread over. After a change, only one is rebuilt."""

BLOCK_ROWS: Final = 512
"""How many vectors are converted to floats at a time, so that they fit the CPU's cache."""

STEP_NUMBERS: Final = 4_000_000
"""A scan lets the node's other work run after this many numbers: a few milliseconds."""

type Floats = NDArray[np.float32]


class Vector(NamedTuple):
    """A vector of length 1 is `scale` times its signed bytes."""

    scale: float
    numbers: bytes


class Record(Struct, kw_only=True, gc=False):
    """One document's record in the log of vectors.

    The document is embedded in chunks. The lists have an entry for each.

    `digest` is that of the document's text, and `numbers` has the chunks' bytes in order."""

    domain: str
    id: str
    model: str
    digest: bytes
    offsets: tuple[int, ...]
    digests: tuple[bytes, ...]
    scales: tuple[float, ...]
    numbers: memoryview

    @property
    def size(self) -> int:
        """How many numbers one vector has; 0 if the model refused all chunks."""
        return len(self.numbers) // max(1, len(self.offsets))

    def __post_init__(self) -> None:
        count = len(self.offsets)
        if {len(self.digests), len(self.scales)} != {count} or (
            len(self.numbers) != count * self.size
        ):
            raise ValueError("the lists of the record do not fit together")

    def vectors(self) -> dict[bytes, Vector]:
        """Return the vectors by the digests of their chunks."""
        size = self.size
        return {
            digest: Vector(scale, bytes(self.numbers[at * size : (at + 1) * size]))
            for at, (digest, scale) in enumerate(zip(self.digests, self.scales, strict=True))
        }


_RECORD: Final = msgspec.msgpack.Decoder(Record)


def unit(vector: Sequence[float]) -> Floats:
    """Return the vector scaled to length 1. Values that are not finite become 0."""
    with np.errstate(all="ignore"):  # an endpoint may send any numbers
        numbers = np.array(vector, dtype=np.float64)
        scaled = np.nan_to_num(numbers / np.linalg.norm(numbers), posinf=0, neginf=0)
    result: Floats = scaled.astype(np.float32)
    return result


def quantized(vector: Sequence[float]) -> Vector:
    """Return the vector at length 1, with each number rounded to a signed byte."""
    numbers = unit(vector)
    scale = float(np.abs(numbers).max()) / 127 or 1.0
    return Vector(scale, np.round(numbers / scale).astype(np.int8).tobytes())


class _Shard:
    """The vectors of some documents in one array. It never changes."""

    def __init__(self, records: list[Record], size: int) -> None:
        self.records = records
        self.index_by_id = {one.id: at for at, one in enumerate(records)}
        self.starts = np.cumsum([0, *(len(one.offsets) for one in records)])
        self._scales = np.array([scale for one in records for scale in one.scales], np.float32)
        data = memoryview(b"".join(one.numbers for one in records))
        self.rows = np.frombuffer(data, np.int8).reshape(-1, size)
        for one, start in zip(records, self.starts.tolist(), strict=False):
            # The record shares the array's memory from now on.
            one.numbers = data[start * size : start * size + len(one.numbers)]

    def similarities(self, query: Floats) -> Floats:
        """Return the cosine similarity of each chunk's vector to the query.

        `einsum` uses one thread. The threads of BLAS would wait for cores that turns occupy.
        """
        blocks = (self.rows[at : at + BLOCK_ROWS] for at in range(0, len(self.rows), BLOCK_ROWS))
        products = [np.einsum("ij,j->i", block.astype(np.float32), query) for block in blocks]
        result: Floats = np.concatenate(products) * self._scales
        return result


def _shard_of(id: str) -> int:
    return zlib.crc32(id.encode()) % SHARDS


class Matrix:
    """The vectors of one domain, such as the pages.

    `records` has all stored ones by document id. `digests` has the text's digest for those that the
    current model has made, which `fits` decides.
    """

    def __init__(self, fits: Callable[[Record], bool]) -> None:
        self.records: dict[str, Record] = {}
        self.digests: dict[str, bytes] = {}
        self._fits = fits
        self._members: dict[int, dict[str, Record]] = defaultdict(dict)
        self._packed: dict[int, _Shard] = {}

    def put(self, record: Record) -> None:
        self.drop(record.id)
        self.records[record.id] = record
        if self._fits(record):
            self.digests[record.id] = record.digest
            if record.size:
                self._members[_shard_of(record.id)][record.id] = record

    def drop(self, id: str) -> None:
        self.records.pop(id, None)
        self.digests.pop(id, None)
        self._members[_shard_of(id)].pop(id, None)
        self._packed.pop(_shard_of(id), None)

    def lacking(self, documents: Mapping[str, IndexedDocument]) -> list[str]:
        """Return the documents without current vectors."""
        digest_of = self.digests.get
        return [id for id, one in documents.items() if digest_of(id) != one.digest]

    async def scan(self, query: Floats, floor: float) -> Scan:
        """Compare the query with all vectors of its size. `floor` is passed on to the result."""
        scanned = {}
        numbers = 0
        for number in range(SHARDS):
            if number not in self._packed:
                members = [one for one in self._members[number].values() if one.size == len(query)]
                if not members:
                    continue
                self._packed[number] = _Shard(members, len(query))
            shard = self._packed[number]
            if shard.rows.shape[1] == len(query):  # the size may change during a scan
                scanned[number] = (shard, shard.similarities(query))
            if (numbers := numbers + shard.rows.size) > STEP_NUMBERS:
                numbers = 0
                await asyncio.sleep(0)
        return Scan(self, scanned, floor)


class Scan:
    """Implements `Similarities`. Any thread may use it."""

    def __init__(
        self, matrix: Matrix, shards: Mapping[int, tuple[_Shard, Floats]], floor: float
    ) -> None:
        self._matrix = matrix
        self._shards = shards
        self.floor = floor

    def of(self, id: str) -> NearestPassage | None:
        """Return the similarity and offset of a document's closest chunk. None without vectors."""
        if (found := self._shards.get(_shard_of(id))) is None or id not in found[0].index_by_id:
            return None
        shard, values = found
        at = shard.index_by_id[id]
        own = values[shard.starts[at] : shard.starts[at + 1]]
        best = int(own.argmax())
        record = shard.records[at]
        return NearestPassage(float(own[best]), record.offsets[best], record.digest)

    def best_first(self) -> Iterator[str]:
        """Yield the ids of all documents, the most similar first."""
        if shards := self._shards.values():
            records = [one for shard, _ in shards for one in shard.records]
            best = [np.maximum.reduceat(values, shard.starts[:-1]) for shard, values in shards]
            for at in np.argsort(-np.concatenate(best), kind="stable"):
                yield records[at].id

    def unembedded(self, documents: Mapping[str, IndexedDocument]) -> int:
        return len(self._matrix.lacking(documents))


class VectorTable:
    """This node's copy of the log of vectors, with a matrix for each domain.

    `changed` is called whenever a document loses its vectors.
    """

    def __init__(self, model: str, changed: Callable[[], None] = lambda: None) -> None:
        self.model = model
        self.matrices: dict[str, Matrix] = defaultdict(lambda: Matrix(self._fits))
        self._changed = changed
        self._size = 0
        self._subjects: dict[str, Record] = {}

    def put(self, subject: str, body: bytes) -> None:
        self.drop(subject)
        with suppress(msgspec.MsgspecError, UnicodeError, RecursionError):
            record = self._subjects[subject] = _RECORD.decode(body)
            self.matrices[record.domain].put(record)

    def drop(self, subject: str) -> None:
        if (record := self._subjects.pop(subject, None)) is not None:
            self.matrices[record.domain].drop(record.id)
            self._changed()

    def expect(self, size: int) -> None:
        """Note the size of the model's vectors, so that those of another size count as missing.

        An endpoint may start to serve another model under the same name.
        """
        if size != self._size:
            self._size = size
            for record in self._subjects.values():
                self.matrices[record.domain].put(record)
            self._changed()

    def _fits(self, record: Record) -> bool:
        return record.model == self.model and (not self._size or record.size in (0, self._size))
