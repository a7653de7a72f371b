"""What a domain provides to the state log: tables, commands, questions and an apply function.

A domain's functions get no clock, no randomness and no other domain, so that every node computes
the same rows from the same records.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from msgspec import Struct, field

from crewlet.errors import CrewletError
from crewlet.storage.statelog.corpus import Corpus, Found
from crewlet.storage.statelog.envelope import Author, Envelope
from crewlet.storage.statelog.position import Position

Value: TypeAlias = int | float | str | bytes | None
Row: TypeAlias = tuple[Any, ...]


class Tables(Protocol):
    """The domain's tables inside one transaction. Only `apply` may write."""

    def one(self, sql: str, values: Sequence[Value] = ()) -> Row | None: ...

    def all(self, sql: str, values: Sequence[Value] = ()) -> list[Row]: ...

    def execute(self, sql: str, values: Sequence[Value] = ()) -> None: ...


class Search(Protocol):
    """The node's search index, as a question uses it. `text` is a user's words, never syntax."""

    def __call__(self, text: str, group: str = "", limit: int = 20) -> Found: ...


class Rejected(CrewletError):
    """A rule of the domain says no, or a point read finds no row. Nothing was changed.

    `reason` is a stable word such as `taken` or `not_found`; `details` holds JSON values."""

    code = "rejected"
    blame = "caller"

    def __init__(self, reason: str, message: str, **details: Any) -> None:
        super().__init__(message)
        self.reason = reason
        self.details = details


class Deciding(Struct, frozen=True):
    """The operation for which a command decides. New ids derive from `op_id`."""

    op_id: str
    by: Author


class Draft(Struct, frozen=True, kw_only=True):
    """The record that a command wants to append. Its subject is built from `kind` and `id`.

    `rests_on` lists the paths whose state the decision used; the writer turns them into bases. A
    draft without any never races."""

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
    """A change that concerns seats. `to` maps each handle to its strongest reason.

    `lead_of` names a project whose lead is woken if `to` is empty. `progress` means that the state
    of the work changed, which resets the loop guard. Routes can filter by `metadata`."""

    conversation: str
    event_type: str
    subject: str
    text: str
    to: Mapping[str, str] = field(default_factory=dict)
    lead_of: str = ""
    progress: bool = False
    metadata: Mapping[str, str | tuple[str, ...]] = field(default_factory=dict)


class Stored(Struct, frozen=True):
    """A record with its position and the broker's time, in microseconds since 1970."""

    record: Envelope
    position: Position
    at_us: int


class Applied(Struct, frozen=True):
    """What a record did. The ledger keeps `result` and returns it to each repeat of the operation.

    `deletes` lists the kinds and ids whose subjects get a permanent deletion mark, and
    `forgets` the conversations whose stored wakes are deleted."""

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
    decide: Callable[[Tables, A, Deciding], Draft | Unchanged]


@dataclass(frozen=True)
class Question[A: Struct, R]:
    """A kind of read. `scope` returns the paths that it is about; none means the whole domain.

    If a retained record meets the scope, a `point` read is refused and a set is marked incomplete.
    A `light` question touches at most 100 rows and runs on the event loop.

    In a domain with a corpus, `search` runs in place of `run`. A `ranked` question is only a
    search: it is read at `stale` and carries no floor, because the index has no position.
    `meaning` returns the text that `search` will look for, or '' to rank by words alone."""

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
    """A domain that this build implements. `version` is the highest `v` that `apply` reads.

    `schema` creates its tables. `apply` may raise Rejected; its writes are then rolled back.
    `gates` are the kinds that halt the applier, instead of being retained, if it cannot read them.
    `migrate` changes how a copy stores its rows. It runs at each start,
    and records may be applied wherever it yields.
    """

    name: str
    stream: str
    version: int
    max_record_bytes: int
    schema: tuple[str, ...]
    apply: Callable[[Tables, Stored], Applied]
    commands: tuple[Command[Any], ...]
    questions: tuple[Question[Any, Any], ...]
    gates: frozenset[str] = frozenset({"purge"})
    corpus: Corpus | None = None
    migrate: Callable[[Tables], Iterator[None]] | None = None
