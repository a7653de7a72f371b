"""The tables that the state log keeps beside a domain's, and the lookups on them.

A domain is one kind of data on a state log, such as the tracker. Each data node applies the log's
records to its own SQLite copy. A record's position is a generation and a sequence.

- `log_checkpoint`: one row, with the last record that the copy has.
- `log_ledger`: the result of each operation, so that a repeat is not applied again.
- `log_subjects`, `log_touched`: the last record of each broker subject, and of each path in the
  domain's data, such as `ENG/ID`. They detect races between writers.
- `log_deleted`: the subjects that were deleted for good.
- `log_evictions`: when a node was evicted or readmitted. An evicted node's records are dropped.
- `log_generations`: where each generation begins, after an operator has recovered the log.
- `log_retained`, `log_retained_paths`: the records that this node cannot apply yet, such as those
  of a newer version, and the paths that they may change.
- `log_wakes`: the notifications for seats that each record has caused.
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Final

import apsw
import msgspec
from msgspec import Struct

from crewlet.broker.logs import LogEntry
from crewlet.errors import CrewletError
from crewlet.storage.statelog import scope
from crewlet.storage.statelog.answers import Incomplete
from crewlet.storage.statelog.domain import Domain, Row, Tables, Value, Wake
from crewlet.storage.statelog.envelope import Author, decode
from crewlet.storage.statelog.position import NEVER, Offset, Position
from crewlet.storage.statelog.verdicts import LedgerEntry

VERSION: Final = 1
"""The `user_version` of a new file."""
MAX_USER_VERSION: Final = 2
"""The highest `user_version` that this release can open. A domain's migration may set it."""

TABLES: Final = """
CREATE TABLE log_checkpoint (
    stream TEXT NOT NULL, identity TEXT NOT NULL, generation INTEGER NOT NULL,
    seq INTEGER NOT NULL, at_us INTEGER NOT NULL, retained INTEGER NOT NULL,
    statements INTEGER NOT NULL, wrong_stream TEXT NOT NULL
);
CREATE TABLE log_ledger (
    op TEXT PRIMARY KEY, generation INTEGER NOT NULL, seq INTEGER NOT NULL, subject TEXT NOT NULL,
    request TEXT NOT NULL, verdict TEXT NOT NULL, result BLOB NOT NULL
) WITHOUT ROWID;
CREATE TABLE log_subjects (
    subject TEXT PRIMARY KEY, generation INTEGER NOT NULL, seq INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE log_touched (
    path TEXT PRIMARY KEY, generation INTEGER NOT NULL, seq INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE log_deleted (
    subject TEXT NOT NULL, generation INTEGER NOT NULL, seq INTEGER NOT NULL,
    PRIMARY KEY (subject, generation, seq)
) WITHOUT ROWID;
CREATE TABLE log_evictions (
    generation INTEGER NOT NULL, seq INTEGER NOT NULL, node TEXT NOT NULL, evicted INTEGER NOT NULL,
    PRIMARY KEY (generation, seq)
) WITHOUT ROWID;
CREATE TABLE log_generations (
    generation INTEGER PRIMARY KEY, start INTEGER NOT NULL, abandons BLOB NOT NULL
);
CREATE TABLE log_retained (
    generation INTEGER NOT NULL, seq INTEGER NOT NULL, at_us INTEGER NOT NULL,
    version INTEGER NOT NULL, reason TEXT NOT NULL, subject TEXT NOT NULL, body BLOB NOT NULL,
    PRIMARY KEY (generation, seq)
);
CREATE TABLE log_retained_paths (
    path TEXT NOT NULL, generation INTEGER NOT NULL, seq INTEGER NOT NULL, version INTEGER NOT NULL,
    PRIMARY KEY (path, generation, seq)
) WITHOUT ROWID;
CREATE TABLE log_wakes (
    generation INTEGER NOT NULL, seq INTEGER NOT NULL, at_us INTEGER NOT NULL,
    author BLOB NOT NULL, wakes BLOB NOT NULL, PRIMARY KEY (generation, seq)
);
"""


class UnusableFile(CrewletError):
    """The file is no copy of this log, or a newer version of crewlet wrote it."""

    code = "unusable_file"


class Checkpoint(Struct, frozen=True, kw_only=True):
    """The last record in a copy, and the copy's state at that record.

    - `identity` tells the log that the copy follows from an earlier log with the same name.
    - `generation`, `seq` and `at_us` are the record's. It is never a barrier, the empty record with
      which a read finds the log's end.
    - `retained` counts the records that are kept aside because this node cannot apply them.
    - `retained_because` gives the reason for the first of them, which is at `first_retained`.
    - `scope_unknown` says that one of them may affect any row.
    - `wrong_stream` says why this node takes the broker's log for another one, or is empty.
    """

    stream: str
    identity: str = ""
    generation: int = 1
    seq: int = 0
    at_us: int = 0
    generation_start: int = 0
    evicted: frozenset[str] = frozenset()
    retained: int = 0
    first_retained: Position | None = None
    retained_because: str = ""
    scope_unknown: bool = False
    wrong_stream: str = ""

    @property
    def position(self) -> Position:
        return Position(self.stream, self.generation, self.seq)

    @property
    def applied_through(self) -> int:
        """The sequence up to which no record is retained."""
        if (first := self.first_retained) is None:
            return self.seq
        return first.seq - 1 if first.generation == self.generation else 0


class StoredWakes(Struct, frozen=True):
    """The wakes of one record, with its author and the broker's time."""

    position: Position
    by: Author
    at_us: int
    wakes: tuple[Wake, ...]


class WakePage(Struct, frozen=True):
    """One batch of wakes, the notifications for seats, in the log's order.

    - `position` is where the copy stood when they were read.
    - `first_retained` is the first retained record after the batch's start. Once it and later
      retained records are applied, they may add wakes between these.
    - `retained_at_us` is the time of that record.
    """

    rows: tuple[StoredWakes, ...]
    position: Position
    first_retained: Position | None = None
    retained_at_us: int = 0


class ReadTables:
    """`Tables` on a connection, for questions and decisions."""

    __slots__ = ("db",)

    def __init__(self, db: apsw.Connection) -> None:
        self.db = db

    def one(self, sql: str, values: Sequence[Value] = ()) -> Row | None:
        return self.db.execute(sql, values).fetchone()

    def all(self, sql: str, values: Sequence[Value] = ()) -> list[Row]:
        return self.db.execute(sql, values).fetchall()

    def execute(self, sql: str, values: Sequence[Value] = ()) -> None:
        raise RuntimeError("only a domain's apply function may write")


class WriteTables(ReadTables):
    """`Tables` for an applier."""

    __slots__ = ()

    def execute(self, sql: str, values: Sequence[Value] = ()) -> None:
        self.db.execute(sql, values).fetchall()


def prepare(db: apsw.Connection, domain: Domain) -> None:
    """Create the tables of a new file, and run the domain's schema statements it lacks."""
    with db:
        if not db.pragma("user_version"):
            db.execute(TABLES)
            db.execute(
                "INSERT INTO log_checkpoint VALUES (?, '', 1, 0, 0, 0, 0, '')", (domain.stream,)
            )
            db.pragma("user_version", VERSION)
        if missing := domain.schema[check_usable(db, domain) :]:
            for statement in missing:
                db.execute(statement).fetchall()
            db.execute("UPDATE log_checkpoint SET statements = ?", (len(domain.schema),))


def check_usable(db: apsw.Connection, domain: Domain) -> int:
    """Return how many of the domain's statements a file has run, or raise UnusableFile."""
    newer = "a newer version of crewlet wrote the file; upgrade this node"
    version = db.pragma("user_version")
    if version > MAX_USER_VERSION:
        raise UnusableFile(f"{newer} (format {version})")
    try:
        stream, statements = db.execute("SELECT stream, statements FROM log_checkpoint").get
    except apsw.SQLError, TypeError:
        raise UnusableFile("the file is not a copy of a state log") from None
    if stream != domain.stream:
        raise UnusableFile(f"the file is a copy of {stream}, not of {domain.stream}")
    if statements > len(domain.schema):
        raise UnusableFile(f"{newer} (it has other tables for {domain.name})")
    return int(statements)


def head(tables: Tables) -> tuple[int, int, int]:
    """Generation, sequence and number of retained records: all that most reads need."""
    return tables.all("SELECT generation, seq, retained FROM log_checkpoint")[0]


def checkpoint(
    tables: Tables, known: Sequence[tuple[Offset, str, bool]] | None = None
) -> Checkpoint:
    """Read the copy's checkpoint. `known` is the result of `evictions`, if the caller has it."""
    [(stream, identity, generation, seq, at_us, retained, wrong_stream, start)] = tables.all(
        "SELECT stream, identity, generation, seq, at_us, retained, wrong_stream,"
        " (SELECT max(start) FROM log_generations WHERE generation = c.generation)"
        " FROM log_checkpoint AS c"
    )
    latest = {node: evicted for _, node, evicted in (evictions(tables) if known is None else known)}
    first = None
    if retained:
        first = tables.one("SELECT generation, seq, reason FROM log_retained ORDER BY 1, 2 LIMIT 1")
    return Checkpoint(
        stream=stream,
        identity=identity,
        generation=generation,
        seq=seq,
        at_us=at_us,
        generation_start=start or 0,
        evicted=frozenset(node for node, evicted in latest.items() if evicted),
        retained=retained,
        first_retained=Position(stream, first[0], first[1]) if first else None,
        retained_because=first[2] if first else "",
        scope_unknown=bool(retained) and retained_at(tables, scope.EVERYTHING) is not None,
        wrong_stream=wrong_stream,
    )


def evictions(tables: Tables) -> list[tuple[Offset, str, bool]]:
    """All evictions and readmissions, oldest first."""
    rows = tables.all("SELECT generation, seq, node, evicted FROM log_evictions ORDER BY 1, 2")
    return [((generation, seq), node, bool(evicted)) for generation, seq, node, evicted in rows]


def ledger(tables: Tables, op_id: str) -> LedgerEntry | None:
    """Return the stored result of an operation, or None."""
    row = tables.one(
        "SELECT generation, seq, subject, request, verdict, result FROM log_ledger WHERE op = ?",
        (op_id,),
    )
    return None if row is None else LedgerEntry((row[0], row[1]), *row[2:])


def touched(tables: Tables, path: str) -> Offset:
    """Return the position of the last record that was based on this path, to detect races."""
    return tables.one("SELECT generation, seq FROM log_touched WHERE path = ?", (path,)) or NEVER


def on_log(tables: Tables, subject: str) -> Offset:
    """Return the position of the last record of a subject.

    A writer gives it to the broker as the one it expects.
    """
    sql = "SELECT generation, seq FROM log_subjects WHERE subject = ?"
    return tables.one(sql, (subject,)) or NEVER


def deleted_at(tables: Tables, subject: str) -> Offset | None:
    """Return the position of the record that deleted this subject for good, or None."""
    sql = "SELECT generation, seq FROM log_deleted WHERE subject = ? ORDER BY 1, 2 LIMIT 1"
    return tables.one(sql, (subject,))


def retained_at(tables: Tables, path: str) -> Offset | None:
    """Return the position of the first retained record that names exactly this path, or None."""
    sql = "SELECT generation, seq FROM log_retained_paths WHERE path = ? ORDER BY 1, 2 LIMIT 1"
    return tables.one(sql, (path,))


def unreadable(tables: Tables) -> list[LogEntry]:
    """The retained records whose envelope cannot be read."""
    rows = tables.all("SELECT seq, subject, body, at_us FROM log_retained WHERE version = 0")
    return [LogEntry(*row) for row in rows if decode(row[2]) is None]


def meets_retained(tables: Tables, paths: Iterable[str]) -> bool:
    """Whether a retained record names one of these paths, or a path above or below one."""
    below = "SELECT 1 FROM log_retained_paths WHERE path >= ? AND path < ? LIMIT 1"
    return any(
        any(retained_at(tables, upper) for upper in scope.above(path))
        or tables.one(below, scope.below(path))
        for path in paths
    )


def incomplete(tables: Tables, stream: str, paths: Sequence[str]) -> Incomplete | None:
    """Describe the retained records that may affect `paths`, or return None if there are none.

    Without paths, the whole domain is meant.
    """
    select = "SELECT path, generation, seq, version FROM log_retained_paths"
    # Paths that start with `@` are the log's own, and not the domain's.
    rows = [] if paths else tables.all(f"{select} WHERE path < '@' OR path >= 'A'")
    for path in paths:
        rows += tables.all(f"{select} WHERE path >= ? AND path < ?", scope.below(path))
        for upper in scope.above(path):
            rows += tables.all(f"{select} WHERE path = ?", (upper,))
    if not rows:
        return None
    offsets = {(generation, seq) for _, generation, seq, _ in rows}
    return Incomplete(
        records=len(offsets),
        start=Position(stream, *min(offsets)),
        scope=scope.roots(row[0] for row in rows),
        version=max(row[3] for row in rows),
    )


def wakes(tables: Tables, after: Offset, limit: int) -> WakePage:
    """Return the wakes, the notifications for seats, of up to `limit` records after `after`."""
    at = checkpoint(tables)
    rows = tables.all(
        "SELECT generation, seq, at_us, author, wakes FROM log_wakes"
        " WHERE (generation, seq) > (?, ?) ORDER BY 1, 2 LIMIT ?",
        (*after, limit),
    )
    found = tuple(
        StoredWakes(
            Position(at.stream, generation, seq),
            msgspec.json.decode(author, type=Author),
            at_us,
            msgspec.json.decode(stored, type=tuple[Wake, ...]),
        )
        for generation, seq, at_us, author, stored in rows
    )
    retained = tables.one(
        "SELECT generation, seq, at_us FROM log_retained WHERE (generation, seq) > (?, ?)"
        " ORDER BY 1, 2 LIMIT 1",
        after,
    )
    if retained is None:
        return WakePage(found, at.position)
    return WakePage(found, at.position, Position(at.stream, *retained[:2]), retained[2])


def delete_wakes(db: apsw.Connection, floor: int) -> None:
    """Delete the stored wakes below the trim's floor.

    They have all been published, because the floor never passes the cursor of the wakes.
    """
    db.execute(
        "DELETE FROM log_wakes"
        " WHERE (generation, seq) < ((SELECT generation FROM log_checkpoint), ?)",
        (floor,),
    )


def forget_wakes(tables: Tables, conversation: str) -> None:
    """Delete the stored wakes of one conversation, whether or not they are published."""
    sql = "SELECT generation, seq, wakes FROM log_wakes WHERE instr(wakes, ?)"
    for *offset, stored in tables.all(sql, (msgspec.json.encode(conversation),)):
        known = msgspec.json.decode(stored, type=tuple[Wake, ...])
        if kept := [wake for wake in known if wake.conversation != conversation]:
            update = "UPDATE log_wakes SET wakes = ? WHERE generation = ? AND seq = ?"
            tables.execute(update, (msgspec.json.encode(kept), *offset))
        else:
            tables.execute("DELETE FROM log_wakes WHERE generation = ? AND seq = ?", offset)


def digest(db: apsw.Connection) -> str:
    """A digest of all replicated rows, whatever order they were written in.

    Copies at one position have the same digest unless one of them retains a record. Wakes are
    left out, because each node deletes them when it reads the floor."""
    total = 0
    names = db.execute(
        "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*'"
        " AND name NOT IN ('log_checkpoint', 'log_wakes')"
    ).fetchall()
    for (name,) in names:
        for row in db.execute(f'SELECT * FROM "{name}"'):  # noqa: S608 - a name from the schema
            total += int.from_bytes(hashlib.sha256(msgspec.msgpack.encode((name, row))).digest())
    return f"{total % 2**256:064x}"
