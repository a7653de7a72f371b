"""The simulation's reference for a state log: the correct rows after each record ever stored.

A restore forks the log's history, so the versions form a tree. `head` is the log's current end.
"""

from collections.abc import Iterator

from crewlet.broker.logs import LogEntry
from crewlet.storage.statelog import own_records
from crewlet.storage.statelog.copy.decisions import Operation
from crewlet.storage.statelog.envelope import OPERATOR, Author, Envelope
from crewlet.storage.statelog.position import Offset
from crewlet.testing.statelog.registers import REGISTERS, Amount, Swap
from crewlet.testing.statelog.simulation.model import ModelReplica, decoded
from crewlet.testing.statelog.simulation.world import BARRIER, World


class Version:
    """The rows after one record. `op` is the operation that took effect with it, if any.

    `digest` is that of the first node that got here."""

    def __init__(self, copy: ModelReplica, parent: Version | None) -> None:
        self.copy = copy
        self.parent = parent
        self.op = ""
        self.digest: object = None

    def history(self) -> Iterator[Version]:
        """This version and all earlier ones."""
        version: Version | None = self
        while version is not None:
            yield version
            version = version.parent


class Truth:
    """Checks each record as it is stored. `fork` is the last record that a restore has kept."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.root = self.head = Version(ModelReplica(), None)
        self.by_time = {0: self.root}
        self.by_offset = {self.root.copy.offset: [self.root]}
        self.effects: dict[str, list[Version]] = {}
        self.operations: dict[str, Operation] = {}
        self.last_record: LogEntry | None = None
        self.fork: Offset | None = None
        self.fork_s = float("inf")
        self._anchor: tuple[Author | None, Version] = (None, self.root)

    def rewind(self, version: Version) -> None:
        """The log continues from this version, after a restore."""
        self.head = version
        self.fork = version.copy.offset
        self.fork_s = self._world.runtime.time()

    def anchor(self, at_us: int) -> Author:
        """Return the author for a re-anchor of the copy whose last record has this time."""
        author = Author(name=f"re-anchor at {self._world.runtime.time()}", role=OPERATOR)
        self._anchor = (author, self.by_time[at_us])
        return author

    def is_ambiguous(self, offset: Offset) -> bool:
        """Whether a position may name different records before and after the restore."""
        return self.fork is not None and offset[0] == self.fork[0] and offset > self.fork

    def stored(self, entry: LogEntry, node: str) -> None:
        """Add the version after a record that the broker has just stored, and check it."""
        if entry.subject == BARRIER:
            self._world.note("broker.barrier", node, entry.seq)
            return
        record = decoded(entry.body)
        before = self.head
        # A re-anchor continues from the version that `anchor` has chosen, and not from `head`.
        if record.by == self._anchor[0]:
            before = self._anchor[1]
            self._add(entry, Version(before.copy.reanchored(entry), before))
            return
        after = Version(before.copy.clone(), before)
        outcome = after.copy.apply_next(entry, REGISTERS.version)
        if outcome.verdict == "foreign":
            return
        # The ledger of operations has a finer verdict for a record that was let through.
        ledger_verdict = (
            outcome.entry.verdict if outcome.entry and outcome.verdict == "apply" else ""
        )
        verdict = ledger_verdict or outcome.verdict
        self._world.note(f"record.{verdict}", node, outcome.offset, record.op[-6:], record.kind)
        if len(after.copy.ledger) < len(before.copy.ledger):
            self._world.note("ledger.expired")
        self._add(entry, after)
        self.last_record = entry
        if ledger_verdict == "applied":
            self._check_effect(record, before, after)
            after.op = record.op
            self.effects.setdefault(record.op, []).append(after)

    def _add(self, entry: LogEntry, version: Version) -> None:
        self.head = self.by_time[entry.at_us] = version
        self.by_offset.setdefault(version.copy.offset, []).append(version)

    def _check_effect(self, record: Envelope, before: Version, after: Version) -> None:
        """Fail if a record repeats an operation, has an evicted writer or loses an update."""
        fail = self._world.fail
        where = after.copy.position
        if record.op in self.effects and any(one.op == record.op for one in before.history()):
            fail("once", f"{record.op} took effect again at {where}")
        if record.node in before.copy.evicted:
            fail("evicted", f"the record at {where} took effect, but {record.node} is evicted")
        # A decision on rows that a restore has lost may match another record's position by chance.
        if record.kind in own_records.KINDS or self.is_ambiguous(record.seen):
            return
        op = self.operations[record.op]
        old = before.copy.values.get(op.args.key)
        new = after.copy.values.get(op.args.key)
        if isinstance(op.args, Swap):
            lost = old != op.args.old
        else:
            adds = isinstance(op.args, Amount) and op.command.name != "set"
            lost = adds and new != (old or 0) + op.args.value
        if lost:
            fail("lost_update", f"{op.command.name} {op.args} made {old} into {new} at {where}")
