"""What a domain provides to the state log: tables, commands, questions and an apply function.

Each kind of data, such as the tracker, is one `Domain`. A `Command` turns a write into a record on
the log, `apply` turns each record into rows of a node's SQLite copy, and a `Question` reads those
rows. Records and reads name the data that they touch by paths, such as `ENG/ID`.

A domain's functions get no clock, no randomness and no other domain, so that every node computes
the same rows from the same records.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Any, Protocol

from msgspec import Struct, field

from crewlet.errors import CrewletError
from crewlet.storage.statelog.corpus import Corpus, SearchHits
from crewlet.storage.statelog.envelope import Author, Envelope
from crewlet.storage.statelog.position import Position

type Value = int | float | str | bytes | None
type Row = tuple[Any, ...]


class Tables(Protocol):
    """The domain's tables inside one transaction. Only `apply` may write."""

    def one(self, sql: str, values: Sequence[Value] = ()) -> Row | None: ...

    def all(self, sql: str, values: Sequence[Value] = ()) -> list[Row]: ...

    def execute(self, sql: str, values: Sequence[Value] = ()) -> None: ...


class Search(Protocol):
    """The node's search index, as a question uses it. `text` is a user's words, never syntax.

    With `among`, only the documents with these ids are searched."""

    def __call__(
        self, text: str, group: str = "", limit: int = 20, among: Set[str] | None = None
    ) -> SearchHits: ...


class Rejected(CrewletError):
    """A rule of the domain says no, or a point read finds no row. Nothing was changed.

    `reason` is a stable word such as `taken` or `not_found`; `details` holds JSON values."""

    code = "rejected"
    blame = "caller"

    def __init__(self, reason: str, message: str, **details: Any) -> None:
        super().__init__(message)
        self.reason = reason
        self.details = details


class WriteContext(Struct, frozen=True):
    """The operation for which a command decides. New ids derive from `op_id`."""

    op_id: str
    by: Author


class Draft(Struct, frozen=True, kw_only=True):
    """The record that a command wants to append.

    - `kind` and `id` name what it changes, such as one page. The broker's subject is built from
      them.
    - `scope` has the paths that the record may change.
    - `rests_on` has the paths whose state the decision used. If another record on one of them comes
      first, the command decides again. A draft without any never loses such a race.
    - `v` is the lowest record version of the domain that reads all of `body`.
    """

    kind: str
    id: str
    scope: tuple[str, ...]
    body: Struct
    rests_on: tuple[str, ...] = ()
    v: int = 1


class Unchanged(Struct, frozen=True):
    """The state is already as a command asks, so nothing is appended."""

    result: Mapping[str, Any]


class Wake(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A notification to seats about a change that concerns them.

    - `to` maps the handle of each seat to the strongest reason why it is notified.
    - `lead_of` names a project whose lead is notified if `to` is empty.
    - `progress` means that the state of the work changed. That resets the guard against agents that
      wake each other in a loop.
    - `metadata` has the values by which the company's routes can filter.
    """

    conversation: str
    event_type: str
    subject: str
    text: str
    to: Mapping[str, str] = field(default_factory=dict)
    lead_of: str = ""
    progress: bool = False
    metadata: Mapping[str, str | tuple[str, ...]] = field(default_factory=dict)


class StoredRecord(Struct, frozen=True):
    """A record with its position and the broker's time, in microseconds since 1970."""

    record: Envelope
    position: Position
    at_us: int


class Applied(Struct, frozen=True):
    """What a record did, as `apply` returns it.

    - `result` is the answer to the write. It is stored, and returned to each repeat of the
      operation.
    - `wakes` are the notifications to send.
    - `deletes` has the kind and the id of each subject that gets a permanent tombstone.
    - `forgets` has the conversations whose stored wakes are deleted.
    """

    result: Mapping[str, Any]
    wakes: tuple[Wake, ...] = ()
    deletes: tuple[tuple[str, str], ...] = ()
    forgets: tuple[str, ...] = ()


@dataclass(frozen=True)
class Command[A: Struct]:
    """A kind of write. `decide` may raise Rejected, and runs again if its record loses a race.

    `scope` returns the paths that `decide` is about to read. The writer locks the first one, and
    refuses the write if a retained record meets any of them."""

    domain: str
    name: str
    args: type[A]
    scope: Callable[[Tables, A], tuple[str, ...]]
    decide: Callable[[Tables, A, WriteContext], Draft | Unchanged]


@dataclass(frozen=True)
class Question[A: Struct, R]:
    """A kind of read.

    - `scope` returns the paths that the read is about. An empty result means the whole domain.
    - `run` reads the answer from the tables.
    - `point` marks a read of one object. It is refused if a retained record meets its scope. Any
      other read is answered then, and marked as incomplete.
    - `light` marks a read that touches at most 100 rows, and so runs on the event loop.
    - `search` runs in place of `run` in a domain with a search index (`Domain.corpus`).
    - `ranked` marks a read that is only a search. The index has no position in the log, so the read
      has the level `stale` and cannot demand a least position.
    - `meaning` returns the text that `search` will look for, or '' to rank by words alone.
    """

    domain: str
    name: str
    args: type[A]
    result: type[R]
    scope: Callable[[Tables, A], tuple[str, ...]]
    run: Callable[[Tables, A], R]
    point: bool = False
    light: bool = False
    search: Callable[[Tables, A, Search], R] | None = None
    ranked: bool = False
    meaning: Callable[[A], str] | None = None


@dataclass(frozen=True, kw_only=True)
class Domain:
    """A domain that this build implements.

    - `version` is the highest record version (`Draft.v`) that `apply` reads.
    - `schema` has the SQL statements that create its tables.
    - `apply` writes the rows of one record. If it raises Rejected, its writes are rolled back.
    - `gates` are the kinds of record that must not be retained. A node that cannot read one stops
      applying the log.
    - `corpus` describes the texts for the search index, if the domain has one.
    - `migrate` changes how a copy stores its rows. It runs at each start, and records may be
      applied wherever it yields.
    """

    name: str
    stream: str
    version: int
    max_record_bytes: int
    schema: tuple[str, ...]
    apply: Callable[[Tables, StoredRecord], Applied]
    commands: tuple[Command[Any], ...]
    questions: tuple[Question[Any, Any], ...]
    gates: frozenset[str] = frozenset({"purge"})
    corpus: Corpus | None = None
    migrate: Callable[[Tables], Iterator[None]] | None = None
