"""`DomainTester`: one copy of a state log's data in memory, without a broker or an event loop.

It runs the tables, commands and questions of a `Domain`, such as the tracker.
"""

from datetime import UTC, datetime, timedelta
from typing import Final

import apsw
import msgspec
from msgspec import Struct

from actors.system.clock import EPOCH
from crewlet.broker.logs import LogEntry
from crewlet.storage.statelog import envelope, schema
from crewlet.storage.statelog.answers import Answer, Lag, Written
from crewlet.storage.statelog.copy import decisions, questions, transaction
from crewlet.storage.statelog.copy.decisions import NoChange, Proposal
from crewlet.storage.statelog.domain import Command, Domain, Question, Wake
from crewlet.storage.statelog.envelope import OPERATOR, Author, Envelope
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.storage.statelog.position import NEVER, Position
from crewlet.storage.statelog.search.index import SearchIndex
from crewlet.storage.statelog.search.indexer import with_index

TESTER: Final = Author(name="tester", role=OPERATOR)


class DomainTester:
    """Runs commands and questions through the code that a node uses.

        tester = DomainTester(REGISTERS)
        tester.write(SET, Amount("a", 5))
        assert tester.read(GET, Key("a")) == 5

    To test a race, `propose` two records and then `append` both. An error in the domain's `apply`
    is raised, where a node would only retain the record. `now` is the broker's time; each record
    advances it by a millisecond. `tables` reads the rows, and `log` holds the records.
    """

    def __init__(self, domain: Domain, *, now: datetime = EPOCH) -> None:
        self.domain = domain
        self.now = now
        self.log: list[LogEntry] = []
        self.db = apsw.Connection(":memory:")
        self.tables = schema.ReadTables(self.db)
        self._operations = 0
        self._index = None if domain.corpus is None else SearchIndex(domain.corpus)
        schema.prepare(self.db, domain)

    @property
    def position(self) -> Position:
        return schema.checkpoint(self.tables).position

    def write[A: Struct](
        self, command: Command[A], args: A, *, by: Author = TESTER, op_id: str | None = None
    ) -> Written:
        """Decide and apply. Raises Rejected and WriteRefused."""
        op = self._operation(command, args, by, op_id)
        decision = decisions.decide(self.tables, self.domain, "tester", op)
        if isinstance(decision, Written):
            return decision
        if isinstance(decision, NoChange):
            return decisions.answer_unchanged(decision, op)
        outcome = self.append(decision.record)
        if outcome.entry is None:
            return Written(outcome="pending", position=self.position, op_id=op.id)
        return decisions.answer_of(outcome.entry, self.domain.stream, op)

    def propose[A: Struct](
        self, command: Command[A], args: A, *, by: Author = TESTER, op_id: str | None = None
    ) -> Envelope:
        """Return the record that a command would append now."""
        op = self._operation(command, args, by, op_id)
        decision = decisions.decide(self.tables, self.domain, "tester", op)
        if isinstance(decision, NoChange):
            decisions.answer_unchanged(decision, op)  # raises if the command was rejected
        if not isinstance(decision, Proposal):
            raise AssertionError(f"{command.name} would append nothing")
        return decision.record

    def append(self, record: Envelope) -> transaction.Outcome:
        """Apply a record.

        The outcome's `verdict` is `apply` even if the domain rejects the record. The rejection is
        in the outcome's `entry`, its row of the operation ledger.
        """
        batch = self.append_bytes(record.subject, envelope.encode(record))
        for error in batch.failures.values():
            raise error
        if not batch.outcomes:
            raise AssertionError(batch.halted or batch.foreign or "the envelope is invalid")
        return batch.outcomes[0]

    def append_bytes(self, subject: str, data: bytes) -> transaction.Batch:
        self.now += timedelta(milliseconds=1)
        at_us = (self.now - datetime(1970, 1, 1, tzinfo=UTC)) // timedelta(microseconds=1)
        self.log.append(LogEntry(len(self.log) + 1, subject, data, at_us))
        return transaction.apply_batch(self.db, self.domain, self.log[-1:])

    def read[A: Struct, R](self, question: Question[A, R], args: A) -> R:
        return self.answer(question, args).value

    def answer[A: Struct, R](self, question: Question[A, R], args: A) -> Answer[R]:
        """Like `read`, with position and coverage. Raises Rejected and ReadRefused."""
        if self._index is not None and question.search is not None:
            self._index.recheck()
            while self._index.step(self.tables):
                pass
            question = with_index(question, self._index)
        value, position, missing = questions.ask(self.tables, self.domain.stream, question, args)
        # A node without data gets the result as JSON.
        value = msgspec.json.decode(msgspec.json.encode(value), type=question.result)
        return Answer(
            value=value,
            level="linearizable",
            position=position,
            lag=Lag(0, 0.0),
            node="tester",
            complete=missing is None,
            incomplete=missing,
        )

    def wakes(self, after: Position | None = None) -> list[Wake]:
        page = schema.wakes(self.tables, NEVER if after is None else after.offset, -1)  # no limit
        return [wake for row in page.rows for wake in row.wakes]

    def digest(self) -> str:
        return schema.digest(self.db)

    def upgrade(self, domain: Domain) -> None:
        """Restart as another build, which applies the retained records that it can read."""
        self.domain = domain
        schema.prepare(self.db, domain)
        for error in transaction.apply_retained(self.db, domain).failures.values():
            raise error

    def replayed(self, domain: Domain | None = None) -> DomainTester:
        """Another copy, of this build or another, that has applied the same log."""
        other = DomainTester(domain or self.domain, now=self.now)
        other.log = list(self.log)
        other._operations = self._operations
        done = 0
        while records := transaction.apply_batch(other.db, other.domain, self.log[done:]).records:
            done += records
        return other

    def _operation[A: Struct](
        self, command: Command[A], args: A, by: Author, op_id: str | None
    ) -> decisions.Operation:
        self._operations += 1
        op_id = op_id or derived_op_id(self.now, self._operations, step=command.name)
        return decisions.operation(command, args, by, op_id)
