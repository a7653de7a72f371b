"""Turns a caller's write into the record to append, from one read of this node's copy.

If the same operation was applied before, its earlier result is returned from the copy's ledger
instead. A write is refused if it touches the same data as a record that this node cannot apply yet.
"""

import hashlib
from typing import Any, Final, NoReturn

import msgspec
from msgspec import UNSET, Raw, Struct

from crewlet import topics
from crewlet.storage.statelog import envelope, own_records, schema, scope, verdicts
from crewlet.storage.statelog.answers import Written
from crewlet.storage.statelog.domain import (
    Command,
    Domain,
    Draft,
    Rejected,
    Tables,
    Unchanged,
    WriteContext,
)
from crewlet.storage.statelog.envelope import Author, Envelope
from crewlet.storage.statelog.own_records import Eviction, Void
from crewlet.storage.statelog.position import Offset, Position
from crewlet.storage.statelog.refusals import WriteRefused
from crewlet.storage.statelog.verdicts import LedgerEntry

_ENCODER: Final = msgspec.json.Encoder(order="sorted")


def _node_scope(tables: Tables, args: Eviction) -> tuple[str, ...]:
    return (f"@node/{args.node.encode().hex()}",)


def _decide_eviction(tables: Tables, args: Eviction, deciding: WriteContext) -> Draft:
    return Draft(
        kind=own_records.EVICTION, id=args.node, scope=_node_scope(tables, args), body=args
    )


EVICT: Final = Command("", own_records.EVICTION, Eviction, _node_scope, _decide_eviction)
"""Evicts or readmits a node on any log."""


class Operation(Struct, frozen=True):
    """One write of a caller. `request` is a digest of its command and arguments."""

    command: Command[Any]
    args: Any
    by: Author
    id: str
    request: str


class Proposal(Struct, frozen=True):
    """A record to append, and the sequence that its subject's last record must have.

    `expect` is None if the record depends on no earlier one, so that it cannot lose a race.
    """

    record: Envelope
    data: bytes
    expect: int | None


class NoChange(Struct, frozen=True):
    """A decision to append nothing. It is right only if the log had nothing after `position`."""

    answer: Unchanged | Rejected
    position: Position


Decision = Proposal | NoChange | Written


def operation(command: Command[Any], args: Any, by: Author, op_id: str) -> Operation:
    """Return the operation for a call, with a digest that tells a repeat from another request."""
    # Defaults are left out, so that a build that adds an argument computes the same digest.
    names = args.__struct_fields__
    defaults = args.__struct_defaults__
    required = (UNSET,) * (len(names) - len(defaults))
    fields = zip(names, msgspec.structs.astuple(args), required + defaults, strict=True)
    explicit_args = {
        name: value for name, value, default in fields if value != default and value is not UNSET
    }
    digest = hashlib.blake2b(_ENCODER.encode((command.name, explicit_args)), digest_size=8)
    return Operation(command, args, by, op_id, digest.hexdigest())


def scope_of(tables: Tables, op: Operation) -> tuple[str, ...] | None:
    """The paths that a decision is about to read; None if the command rejects its arguments."""
    try:
        return op.command.scope(tables, op.args)
    except Rejected:
        return None


def lock_of(tables: Tables, op: Operation, paths: tuple[str, ...] | None = None) -> str:
    """Return the path to lock, so that this node's writes to one object take turns.

    `paths` is the command's scope, if the caller has read it.
    """
    if (paths := paths or scope_of(tables, op)) is None:
        return scope.operation_path(op.id)
    return next(iter(paths), scope.EVERYTHING)


def decide(
    tables: Tables, domain: Domain, node: str, op: Operation, paths: tuple[str, ...] | None = None
) -> Decision:
    """Return the record to append, a decision to append none, or the result of an earlier try.

    `paths` is the command's scope, if this transaction has read it. Raises Rejected and
    WriteRefused.
    """
    if (earlier_result := recall(tables, domain.stream, op)) is not None:
        return earlier_result
    generation, seq, retained = schema.head(tables)
    draft: Draft | Unchanged | Rejected
    try:
        paths = paths or op.command.scope(tables, op.args)
        draft = op.command.decide(tables, op.args, WriteContext(op.id, op.by))
    except Rejected as no:
        draft = no
    if retained and (found := schema.incomplete(tables, domain.stream, paths or ())):
        raise WriteRefused("deferred", f"the first one is {found.start}")
    if not isinstance(draft, Draft):
        return NoChange(draft, Position(domain.stream, generation, seq))
    proposal = _propose(tables, domain, node, op, draft, (generation, seq))
    if retained and schema.meets_retained(tables, verdicts.footprint(proposal.record)):
        raise WriteRefused("deferred")
    if schema.deleted_at(tables, proposal.record.subject) is not None:
        raise WriteRefused("deleted")
    return proposal


def recall(tables: Tables, stream: str, op: Operation) -> Written | None:
    """Return the result of an operation whose record this copy has applied or retained, or None."""
    entry = schema.ledger(tables, op.id)
    if entry is not None and entry.verdict != "void":
        _check_not_superseded(tables, op, entry)
        return answer_of(entry, stream, op)
    if (offset := schema.retained_at(tables, scope.operation_path(op.id))) is not None:
        return Written(outcome="pending", position=Position(stream, *offset), op_id=op.id)
    return None


def is_voided(tables: Tables, op: Operation) -> bool:
    """Whether a void record has cancelled the attempts of this operation."""
    entry = schema.ledger(tables, op.id)
    return entry is not None and entry.verdict == "void"


def used_up(proposal: Proposal, stream: str) -> NoChange:
    """Reject an operation whose id was voided, because an earlier call with it had no effect."""
    message = (
        f"an earlier call with the operation id {proposal.record.op} was unchanged or rejected, "
        "and the state has changed since; nothing was written, so use a new id if you still want it"
    )
    return NoChange(Rejected("op_used", message), Position(stream, *proposal.record.seen))


def void(tables: Tables, domain: Domain, node: str, op: Operation) -> Proposal:
    """Return a record that keeps all earlier attempts of the operation from taking effect."""
    draft = Draft(kind=own_records.VOID, id="op", scope=(scope.operation_path(op.id),), body=Void())
    return _propose(tables, domain, node, op, draft, schema.head(tables)[:2])


def answer_of(entry: LedgerEntry, stream: str, op: Operation) -> Written:
    """Return the result that the ledger has for an operation.

    Raises Rejected if it was rejected then, and WriteRefused if its id was used for another write.
    """
    position = Position(stream, *entry.offset)
    if entry.request and entry.request != op.request:
        raise WriteRefused("op_reused", f"{op.id} names another write, at {position}")
    if entry.verdict == "rejected":
        _raise_rejection(entry.result)
    result = msgspec.json.decode(entry.result)
    return Written(outcome="applied", position=position, op_id=op.id, result=result)


def answer_unchanged(decision: NoChange, op: Operation) -> Written:
    """Return the outcome `unchanged`, or raise the rejection that the command decided on."""
    if isinstance(decision.answer, Rejected):
        raise decision.answer
    result = msgspec.json.decode(msgspec.json.encode(dict(decision.answer.result)))
    return Written(outcome="unchanged", position=decision.position, op_id=op.id, result=result)


def _raise_rejection(stored: bytes) -> NoReturn:
    reason, message, details = msgspec.json.decode(stored)
    rejection = Rejected(reason, message)
    rejection.details = details
    raise rejection


def _check_not_superseded(tables: Tables, op: Operation, entry: LedgerEntry) -> None:
    """Refuse the repeat of an eviction or readmission that a later one has reversed."""
    if op.command is EVICT and entry.request == op.request:
        for offset, node, evicted in schema.evictions(tables):
            if node == op.args.node and offset > entry.offset and evicted != op.args.evicted:
                act = "evicted" if evicted else "readmitted"
                raise WriteRefused("superseded", f"{node} was {act} at record {offset[1]}")


def _propose(
    tables: Tables, domain: Domain, node: str, op: Operation, draft: Draft, seen: Offset
) -> Proposal:
    """Wrap a draft into a record. `seen` is the position of the rows that it was decided from."""
    if not draft.scope or not all(map(scope.is_path, (*draft.scope, *draft.rests_on))):
        raise ValueError(f"{op.command.name} drafted a record with the invalid scope {draft.scope}")
    record = Envelope(
        v=draft.v,
        kind=draft.kind,
        subject=topics.state_record(domain.name, draft.kind, draft.id),
        scope=draft.scope,
        op=op.id,
        bases={path: schema.touched(tables, path) for path in draft.rests_on},
        gen=seen[0],
        node=node,
        by=op.by,
        body=Raw(msgspec.json.encode(draft.body)),
        seen=seen,
        request=op.request,
    )
    data = envelope.encode(record)
    if len(data) > domain.max_record_bytes:
        raise WriteRefused(
            "record_too_large",
            f"it has {len(data)} bytes, and the largest record of {domain.stream} has "
            f"{domain.max_record_bytes}",
        )
    if not record.bases:
        return Proposal(record, data, None)
    # A sequence of an earlier generation may be from another stream, or beyond this one's end.
    generation, last = schema.on_log(tables, record.subject)
    return Proposal(record, data, last if generation == record.gen else 0)
