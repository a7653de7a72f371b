"""Applies a batch of a state log's records to this node's SQLite copy, in one transaction.

The domain's rows, the results of the operations and the copy's position change together, so a crash
applies no record twice.

A record that this node cannot apply, such as one of a newer version, is retained and tried again
later. But the applier stops at such a record if it is a gate: one that decides whether later ones
count, as the eviction of a node does.

Each operation's result is stored in a ledger. A repeat of the operation gets the verdict `copy`,
and changes nothing. A record's `bases` name the paths that its writer has read, each with the
`Offset` (generation and sequence) at which it was last touched. If one was touched since, the
verdict is `raced`, and the writer decides again.

The log has kinds of record of its own (`own_records`), beside the domain's. One evicts a node, one
voids an operation, and one begins a generation after an operator has recovered the log.
"""

import contextlib
from collections.abc import Callable, Sequence
from typing import Final

import apsw
import msgspec
from msgspec import Struct, field
from msgspec.structs import replace

from crewlet import topics
from crewlet.broker.logs import LogEntry
from crewlet.storage.statelog import envelope, own_records, schema, scope, verdicts
from crewlet.storage.statelog.domain import Applied, Domain, Rejected, StoredRecord
from crewlet.storage.statelog.envelope import Envelope
from crewlet.storage.statelog.operation_id import lowest_since
from crewlet.storage.statelog.own_records import Eviction, Generation, Void
from crewlet.storage.statelog.position import Offset, Position
from crewlet.storage.statelog.verdicts import Facts, LedgerEntry, Verdict

MAX_ROWS: Final = 4000
"""A batch ends once it has changed this many rows."""

FAULTS: Final = (
    apsw.CorruptError,
    apsw.NotADBError,
    apsw.IOError,
    apsw.FullError,
    apsw.NoMemError,
    apsw.BusyError,
    apsw.LockedError,
    apsw.CantOpenError,
    apsw.ReadOnlyError,
    apsw.ProtocolError,
    MemoryError,
    OSError,
)
"""Errors of the machine. Any other error of a domain's function is blamed on the record."""

_TOP_LEVEL: Final = ("BEGIN IMMEDIATE", "COMMIT", "ROLLBACK")
_NESTED: Final = ("SAVEPOINT batch", "RELEASE batch", "ROLLBACK TO batch; RELEASE batch")
"""The SQL to begin, commit and roll back a batch: on its own, or inside an open transaction."""

_RAISE_OFFSET: Final = (
    " VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET generation = excluded.generation,"
    " seq = excluded.seq WHERE (excluded.generation, excluded.seq) > (generation, seq)"
)
"""The end of an INSERT that stores a key's offset, unless the key has a later one."""


class Outcome(Struct, frozen=True):
    """The verdict on one record. `entry` is its result, for the verdicts `apply` and `copy`."""

    op: str
    offset: Offset
    verdict: Verdict
    entry: LedgerEntry | None = None


class End(Struct, frozen=True):
    """The state after a transaction, cached for the next one.

    It is valid as long as the connection's count of changed rows is still `changes`.
    """

    changes: int
    checkpoint: schema.Checkpoint
    evictions: list[tuple[Offset, str, bool]]


class Batch(Struct, kw_only=True):
    """What one transaction did.

    - `checkpoint` is the copy's position afterwards.
    - `records` counts the entries that it has dealt with, from the first on.
    - `failures` has the records for which the domain's function raised an error.
    - `strays` are the messages on the log that are not records.
    - `halted` says why it stopped at a record that this node cannot apply, or is empty.
    - `foreign` says where it stopped because the log continues another node's copy, or is empty.
    - `end` can be passed to the next `apply_batch` as `last`.
    """

    checkpoint: schema.Checkpoint
    records: int = 0
    outcomes: list[Outcome] = field(default_factory=list)
    failures: dict[Offset, Exception] = field(default_factory=dict)
    strays: list[Offset] = field(default_factory=list)
    halted: str = ""
    foreign: str = ""
    end: End | None = None


class _RolledBack(Exception):
    """The whole transaction must run again, with a savepoint for each record."""


def apply_batch(
    db: apsw.Connection,
    domain: Domain,
    entries: Sequence[LogEntry],
    is_late: Callable[[], bool] = lambda: False,
    last: End | None = None,
) -> Batch:
    """Apply the records after the checkpoint. Stop early once MAX_ROWS have changed or `is_late()`.

    `last` is the `end` of an earlier batch on this connection. If nothing was written since, the
    checkpoint and the evictions are taken from it and not read again.
    """

    def run(applier: BatchApplier) -> None:
        limit = db.total_changes() + MAX_ROWS
        for entry in entries:
            if not applier.take(entry) or db.total_changes() >= limit or is_late():
                break

    return _transaction(db, domain, run, last)


def apply_retained(db: apsw.Connection, domain: Domain) -> Batch:
    """Judge all retained records again, and apply those that this build can."""
    return _transaction(db, domain, BatchApplier.retry_retained, None)


def _transaction(
    db: apsw.Connection, domain: Domain, run: Callable[[BatchApplier], None], last: End | None
) -> Batch:
    """Call `run` in a transaction, or in a savepoint if the caller has a transaction open.

    If one record must be undone, all is rolled back and run again, with a savepoint for each
    record.
    """
    is_nested = db.in_transaction
    begin, commit, rollback = _NESTED if is_nested else _TOP_LEVEL
    failures: dict[Offset, Exception] = {}
    # No savepoints at first: they cost a seventh of a batch, and few records need to be undone.
    savepoints = False
    while True:
        db.execute(begin)
        try:
            applier = BatchApplier(db, domain, failures, last, savepoints=savepoints)
            run(applier)
            batch = applier.finish()
            db.execute(commit)
            return batch
        except BaseException as error:
            _undo(db, rollback)
            # If the caller's own transaction was lost too, its earlier records are gone, so a retry
            # of only these would be wrong.
            if not isinstance(error, _RolledBack) or (is_nested and not db.in_transaction):
                raise
            savepoints = True  # a record that raised is in `failures`, and is not run again


def _undo(db: apsw.Connection, rollback: str) -> None:
    """Roll the batch back. If its savepoint cannot be, roll back the whole transaction."""
    for sql in (rollback, "ROLLBACK"):
        with contextlib.suppress(apsw.Error):  # keep the error that led here
            db.execute(sql)
            return


class BatchApplier:
    """Applies records within one transaction. Call `take` for each record, and then `finish`."""

    def __init__(
        self,
        db: apsw.Connection,
        domain: Domain,
        failures: dict[Offset, Exception],
        last: End | None,
        *,
        savepoints: bool,
    ) -> None:
        self._db = db
        self._savepoints = savepoints
        self._tables = schema.WriteTables(db)
        self._domain = domain
        if last is not None and last.changes == db.total_changes():
            start = last.checkpoint
            self._evictions = last.evictions
        else:
            self._evictions = schema.evictions(self._tables)
            start = schema.checkpoint(self._tables, self._evictions)
        self._batch = Batch(checkpoint=start, failures=failures)
        self._offset: Offset = (start.generation, start.seq)
        self._at_us = start.at_us
        self._retained = start.retained
        self._has_gate_record = False
        """Whether a record has evicted or readmitted a node, or opened a generation."""
        # The last offset of each subject and each path in this batch. `finish` stores them.
        self._on_log: dict[str, Offset] = {}
        self._touched: dict[str, Offset] = {}

    def take(self, entry: LogEntry) -> bool:
        """Move the checkpoint to the next record. Return False if the applier must stop at it."""
        # The record is applied already, by a commit that reported an error but had succeeded.
        if entry.seq <= self._offset[1]:
            self._batch.records += 1
            return True
        offset = self._judge(entry, (self._offset[0], entry.seq), is_retry=False)
        if offset is None:
            return False
        if entry.at_us // verdicts.HOUR_US != self._at_us // verdicts.HOUR_US:
            self._expire_ledger(entry.at_us)
        self._offset = self._on_log[entry.subject] = offset
        self._at_us = entry.at_us
        self._batch.records += 1
        return True

    def retry_retained(self) -> None:
        offsets = self._tables.all("SELECT generation, seq FROM log_retained ORDER BY 1, 2")
        self._tables.execute("DELETE FROM log_retained_paths")
        self._retained = 0
        for offset in offsets:
            [(subject, body, at_us)] = self._tables.all(
                "DELETE FROM log_retained WHERE generation = ? AND seq = ?"
                " RETURNING subject, body, at_us",
                offset,
            )
            self._judge(LogEntry(offset[1], subject, body, at_us), offset, is_retry=True)
            self._batch.outcomes.clear()  # their writers have long been answered
        self._expire_ledger(self._at_us)

    def finish(self) -> Batch:
        """Store the new checkpoint and offsets, and return what the transaction did."""
        for table, offsets in (("log_subjects", self._on_log), ("log_touched", self._touched)):
            if rows := [(key, *offset) for key, offset in offsets.items()]:
                self._db.executemany(f"INSERT INTO {table}{_RAISE_OFFSET}", rows)
        self._tables.execute(
            "UPDATE log_checkpoint SET generation = ?, seq = ?, at_us = ?, retained = ?",
            (*self._offset, self._at_us, self._retained),
        )
        start = self._batch.checkpoint
        if (
            self._has_gate_record
            or self._retained
            or start.retained
            or self._offset[0] != start.generation
        ):
            self._batch.checkpoint = schema.checkpoint(self._tables)
        else:
            self._batch.checkpoint = replace(start, seq=self._offset[1], at_us=self._at_us)
        self._batch.end = End(self._db.total_changes(), self._batch.checkpoint, self._evictions)
        return self._batch

    def _judge(self, entry: LogEntry, offset: Offset, *, is_retry: bool) -> Offset | None:
        """Apply, retain or drop a record, as `verdicts.judge` says.

        Return its offset, or None if the applier must stop at it. `is_retry` is True for a retained
        record that is tried again. That cannot stop the applier, whose checkpoint is already past
        it.
        """
        record = envelope.decode(entry.body)
        if record is None and envelope.is_stray(entry.body):
            self._batch.strays.append(offset)
            return offset
        if record is None:
            return self._retain(entry, offset, None, "its envelope cannot be read")
        own_body = own_records.body_of(record) if record.kind in own_records.KINDS else None
        facts = self._facts(record, own_body, offset, entry.at_us)
        verdict = verdicts.judge(record, facts)
        # A new generation is never just dropped like another record. Its writer goes on in that
        # generation anyway, so this copy either follows or stops.
        if (
            isinstance(own_body, Generation)
            and own_body.generation > offset[0]
            and verdict != "halt"
        ):
            if verdict == "apply" and own_body.after == self._offset:  # it continues this copy
                offset = (own_body.generation, entry.seq)
            else:
                verdict = "foreign"
        if verdict in ("halt", "foreign"):
            if is_retry:
                return self._retain(entry, offset, None, "it is a gate that cannot be applied")
            self._note_stop(record, offset, verdict)
            return None
        ledger = facts.ledger if verdict == "copy" else None
        if verdicts.is_retained(record, verdict, facts):
            reason = "it follows a retained record" if facts.readable else f"version {record.v}"
            self._retain(entry, offset, record, reason)
        elif (
            verdict == "apply"
            and (ledger := self._apply_and_record(record, own_body, offset, entry.at_us)) is None
        ):
            error = self._batch.failures[offset]
            self._retain(entry, offset, record, f"applying it raised {type(error).__name__}")
            verdict = "retain"
        # A record that lost a race leaves its bases untouched. Otherwise two writers with the same
        # base could defeat each other for ever.
        elif verdict != "raced":
            for path in record.bases:
                self._touched[path] = offset
        self._batch.outcomes.append(Outcome(record.op, offset, verdict, ledger))
        return offset

    def _facts(
        self, record: Envelope, own_body: own_records.Body | None, offset: Offset, at_us: int
    ) -> Facts:
        """Read from the copy what `verdicts.judge` needs to know about this record."""
        tables = self._tables
        is_own = record.kind in own_records.KINDS
        deleted = schema.deleted_at(tables, record.subject)
        own_gate = record.kind in own_records.GATES
        facts = Facts(
            generation=offset[0],
            at_us=at_us,
            abandoned=record.gen < offset[0] and self._is_abandoned(record.gen),
            deleted=deleted is not None and deleted < offset,
            readable=own_body is not None if is_own else record.v <= self._domain.version,
            gate=own_gate or record.kind in self._domain.gates,
            own_gate=own_gate,
            ledger=schema.ledger(tables, record.op),
            touched={
                path: self._touched.get(path) or schema.touched(tables, path)
                for path in record.bases
            },
        )
        if self._retained:
            facts.meets_retained = schema.meets_retained(tables, verdicts.footprint(record))
            facts.scope_unknown = schema.retained_at(tables, scope.EVERYTHING) is not None
        for at, node, evicted in self._evictions:
            if node == record.node and at < offset:
                readmitted = facts.evicted and not evicted
                facts.evicted = evicted
                facts.admitted = at if readmitted else facts.admitted
        return facts

    def _is_abandoned(self, generation: int) -> bool:
        """Whether a later generation has declared this one abandoned."""
        lists = self._tables.all("SELECT abandons FROM log_generations")
        return any(generation in msgspec.json.decode(one) for (one,) in lists)

    def _note_stop(self, record: Envelope, offset: Offset, verdict: Verdict) -> None:
        """Note in the batch why the applier cannot go past this record."""
        where = Position(self._domain.stream, *offset)
        if verdict == "halt":
            self._batch.halted = (
                f"this node cannot apply the {record.kind[:40]} record of version {record.v} at "
                f"{where}; upgrade it"
            )
        else:
            self._batch.foreign = f"from {where} on, the log continues another node's copy"

    def _retain(
        self, entry: LogEntry, offset: Offset, record: Envelope | None, reason: str
    ) -> Offset:
        """Keep a record aside, with the paths that it may change.

        Without `record`, that is all paths.
        """
        version = 0 if record is None else max(0, min(record.v, 2**31))
        paths = (scope.EVERYTHING,) if record is None else verdicts.footprint(record)
        self._tables.execute(
            "INSERT INTO log_retained VALUES (?, ?, ?, ?, ?, ?, ?)",
            (*offset, entry.at_us, version, reason, entry.subject, entry.body),
        )
        self._db.executemany(
            "INSERT OR IGNORE INTO log_retained_paths VALUES (?, ?, ?, ?)",
            [(path, *offset, version) for path in paths],
        )
        self._retained += 1
        return offset

    def _apply_and_record(
        self, record: Envelope, own_body: own_records.Body | None, offset: Offset, at_us: int
    ) -> LedgerEntry | None:
        """Write a record's rows and its ledger entry. Return None if the domain's code raised."""
        if offset in self._batch.failures:
            return None
        if self._savepoints:
            self._db.execute("SAVEPOINT record")
        try:
            entry = self._apply_record(record, own_body, offset, at_us)
        except (*FAULTS, _RolledBack):
            raise
        except Exception as error:
            self._batch.failures[offset] = error
            if not (self._savepoints and self._db.in_transaction):
                raise _RolledBack from error
            self._db.execute("ROLLBACK TO record; RELEASE record")
            return None
        if self._savepoints:
            self._db.execute("RELEASE record")
        self._db.execute(
            "INSERT OR REPLACE INTO log_ledger VALUES (?, ?, ?, ?, ?, ?, ?)",
            (record.op, *offset, entry.subject, entry.request, entry.verdict, entry.result),
        )
        return entry

    def _apply_record(
        self, record: Envelope, own_body: own_records.Body | None, offset: Offset, at_us: int
    ) -> LedgerEntry:
        """Apply a record, and return its result for the ledger. A rejection changes no rows."""
        if isinstance(own_body, Void):
            return LedgerEntry(offset, record.subject, record.request, "void", b"{}")
        if own_body is not None:
            self._open_or_close_gate(own_body, offset)
            return LedgerEntry(offset, record.subject, record.request, "applied", b"{}")
        stored = StoredRecord(record, Position(self._domain.stream, *offset), at_us)
        changes = self._db.total_changes()
        try:
            applied = self._domain.apply(self._tables, stored)
        except Rejected as no:
            if self._savepoints:
                self._db.execute("ROLLBACK TO record")
            elif self._db.total_changes() != changes or not self._db.in_transaction:
                raise _RolledBack from no
            result = msgspec.json.encode((no.reason, str(no), no.details))
            return LedgerEntry(offset, record.subject, record.request, "rejected", result)
        self._store_side_effects(stored, applied)
        result = msgspec.json.encode(dict(applied.result))
        return LedgerEntry(offset, record.subject, record.request, "applied", result)

    def _store_side_effects(self, stored: StoredRecord, applied: Applied) -> None:
        """Store what an applied record has deleted for good, and the wakes that it causes."""
        offset = stored.position.offset
        for kind, id in applied.deletes:
            subject = topics.state_record(self._domain.name, kind, id)
            self._tables.execute(
                "INSERT OR IGNORE INTO log_deleted VALUES (?, ?, ?)", (subject, *offset)
            )
        for conversation in applied.forgets:
            schema.forget_wakes(self._tables, conversation)
        if applied.wakes:
            author, wakes = map(msgspec.json.encode, (stored.record.by, applied.wakes))
            self._tables.execute(
                "INSERT INTO log_wakes VALUES (?, ?, ?, ?, ?)",
                (*offset, stored.at_us, author, wakes),
            )

    def _open_or_close_gate(self, body: Eviction | Generation, offset: Offset) -> None:
        """Store the eviction or readmission of a node, or the start of a new generation."""
        self._has_gate_record = True
        if isinstance(body, Eviction):
            self._tables.execute(
                "INSERT INTO log_evictions VALUES (?, ?, ?, ?)", (*offset, body.node, body.evicted)
            )
            self._evictions = schema.evictions(self._tables)
        else:
            self._tables.execute(
                "INSERT INTO log_generations VALUES (?, ?, ?)",
                (*offset, msgspec.json.encode(body.abandons)),
            )

    def _expire_ledger(self, at_us: int) -> None:
        """Delete old results from the ledger, by the log's time and not this node's clock.

        Those that a retained record may still be checked against are kept.
        """
        if self._retained:
            [(at_us,)] = self._tables.all("SELECT min(?, min(at_us)) FROM log_retained", (at_us,))
        before = verdicts.forget_before(at_us)
        self._tables.execute("DELETE FROM log_ledger WHERE op < ?", (lowest_since(before),))
