"""Makes one write to a state log: builds its record, appends it, and waits for its result.

This node's copy decides which record to append, if any. The result is known once the copy has
applied that record. A write that loses a race is decided again.

An append that got no answer may still be stored later. So before a caller is told that its
operation changed nothing, a `Void` record may be needed, which makes the log ignore late records of
that operation.
"""

import asyncio
import contextlib
from collections.abc import Callable
from datetime import timedelta
from typing import Final, NoReturn

from actors.machines.retry_policy import Backoff
from actors.ports import Clock
from crewlet.broker.logs import LogError, StateLogs, WrongSequence
from crewlet.storage.statelog import operation_id, reads, writes
from crewlet.storage.statelog.answers import Written
from crewlet.storage.statelog.copy import decisions
from crewlet.storage.statelog.copy.appender import Appender
from crewlet.storage.statelog.copy.applier import Applier
from crewlet.storage.statelog.copy.decisions import Decision, NoChange, Operation, Proposal
from crewlet.storage.statelog.copy.path_locks import PathLocks
from crewlet.storage.statelog.copy.transaction import FAULTS, Outcome
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.reads import Refuse
from crewlet.storage.statelog.refusals import TWINS, BadParams, WriteRefused
from crewlet.storage.statelog.schema import ReadTables
from crewlet.storage.statelog.sqlite.store import Store
from crewlet.storage.statelog.verdicts import DROPS
from crewlet.storage.statelog.writes import DecideAfter, Resend

CONFLICT_TIMEOUT_S: Final = 10.0
"""How long a write waits for its lock and decides again after lost races."""
SEND_S: Final = 5.0
"""How long one record is sent again while the broker does not answer."""

ATTEMPT_S: Final = 2.0
"""How long one such attempt waits for the broker's answer."""

PAUSE_S: Final = 0.1
APPLY_S: Final = 5.0
"""How long a write waits for this node's copy to apply a record."""

_MAX_AGE: Final = timedelta(microseconds=operation_id.MAX_AGE_US)


class _Call:
    """The state of one call of `write`.

    - `fresh`: the operation id has never been sent before this call.
    - `outcomes` collects what the applier did with records of this operation, from any node.
    - `locked` is the path whose lock the call holds.
    - `unsure` has the message ids that were sent without an answer. While one of them could still
      take effect, the call must not be refused.
    - `caught_up`: the copy has reached the log's end during this call.
    - `confirmed`: a decision to change nothing may be returned to the caller.
    - `used_up`: the copy shows that another call has voided the operation.
    - `own_voids` are the outcomes of the void records that this call has appended.
    """

    def __init__(self, op: Operation, outcomes: list[Outcome], *, fresh: bool) -> None:
        self.op = op
        self.outcomes = outcomes
        self.fresh = fresh
        self.locked: str | None = None
        self.unsure: set[str] = set()
        self.confirmed = False
        self.caught_up = self.used_up = False
        self.own_voids: list[Outcome] = []

    @property
    def was_voided_meanwhile(self) -> bool:
        """Whether another call with this operation id has appended a void during this call.

        Its caller may have been told that the operation had no effect.
        """
        voids = (one for one in self.outcomes if one.entry and one.entry.verdict == "void")
        return any(one not in self.own_voids for one in voids)

    @property
    def unknown(self) -> Written:
        return Written(outcome="unknown", position=None, op_id=self.op.id)


class Writer:
    def __init__(
        self,
        domain: Domain,
        logs: StateLogs,
        store: Store,
        applier: Applier,
        appender: Appender,
        *,
        node_id: str,
        clock: Clock,
    ) -> None:
        self._domain = domain
        self._logs = logs
        self._node_id = node_id
        self._clock = clock
        self._store = store
        self._applier = applier
        self._appender = appender
        self._locks = PathLocks()

    async def write(self, op: Operation, *, fresh: bool) -> Written:
        """Run an operation and return its outcome. Raises WriteRefused if it cannot be written.

        `fresh` says that the operation id has never been sent, through any node. If an earlier send
        of this call may still take effect, the outcome is `unknown` in place of most refusals.
        """
        with self._applier.watching(op.id) as outcomes:
            call = _Call(op, outcomes, fresh=fresh)
            try:
                self._check_writable()
                if not self._applier.has_own_writes():
                    await self._wait_for_own_writes()
                return await self._decide_and_append(call)
            except WriteRefused as refusal:
                if call.unsure and refusal.reason not in ("op_reused", "superseded"):
                    return call.unknown
                raise
            finally:
                self._unlock(call)

    def _unlock(self, call: _Call) -> None:
        if call.locked is not None:
            self._locks.release(call.locked)
            call.locked = None

    async def _wait_for_own_writes(self) -> None:
        is_ready = await self._applier.wait_for_own_writes(reads.WAIT_S)
        self._check_writable()
        if not is_ready:
            health = self._applier.health()
            own_write_missing = (
                f"its own write, record {self._applier.own_last}, is not applied yet"
            )
            not_following = f"it does not follow the log: {health.problem or 'not connected'}"
            self._refuse(Refuse("behind", own_write_missing if health.following else not_following))

    async def _decide_and_append(self, call: _Call) -> Written:
        """Decide and append until the write has an outcome, or CONFLICT_TIMEOUT_S has passed.

        Each round has one of three decisions:

        - `Written`: an earlier attempt took effect, and this is its result.
        - `NoChange`: there is nothing to append. That is returned only after `_confirm`.
        - `Proposal`: a record to append. If it loses a race, the next round decides again.
        """
        op = call.op
        deadline = self._clock.monotonic() + CONFLICT_TIMEOUT_S
        path, first_decision = self._read(lambda tables: self._begin(tables, call))
        if first_decision is None and await self._locks.wait(path, CONFLICT_TIMEOUT_S):
            call.locked = path
        while self._clock.monotonic() < deadline or call.confirmed:
            decision = first_decision or self._decide_anew(call)
            first_decision = None
            if isinstance(decision, Written):
                return decision
            if operation_id.age(op.id, self._clock.now()) > _MAX_AGE:
                raise BadParams(_too_old(op))
            if isinstance(decision, NoChange) and call.confirmed:
                return decisions.answer_unchanged(decision, op)
            if isinstance(decision, NoChange) or decision.expect is None:
                self._unlock(call)  # it cannot race
            if isinstance(decision, NoChange):
                written = await self._confirm(call)
            elif call.was_voided_meanwhile:
                return call.unknown
            else:
                written = await self._append(call, decision)
                if self._clock.monotonic() >= deadline:
                    call.confirmed = False  # or the loop would go on past its deadline
            if written is not None:
                return written
        raise WriteRefused(
            "behind", f"other writes kept this one waiting for {CONFLICT_TIMEOUT_S:g} s"
        )

    def _begin(self, tables: ReadTables, call: _Call) -> tuple[str, Decision | None]:
        """Return the path to lock. If it is free, take it and decide in the same transaction."""
        paths = decisions.scope_of(tables, call.op)
        path = decisions.lock_of(tables, call.op, paths)
        if not self._locks.take(path):
            return path, None
        call.locked = path
        return path, self._decide(tables, call, paths)

    def _decide_anew(self, call: _Call) -> Decision:
        self._check_writable()
        return self._read(lambda tables: self._decide(tables, call, None))

    def _decide(self, tables: ReadTables, call: _Call, paths: tuple[str, ...] | None) -> Decision:
        """Decide the write from the copy's rows.

        Once another call has voided the operation, its id is used up and changes nothing more.
        Otherwise a request that arrives late could undo newer work.
        """
        decision = decisions.decide(tables, self._domain, self._node_id, call.op, paths)
        if not (call.own_voids or call.used_up or isinstance(decision, Written)):
            call.used_up = decisions.is_voided(tables, call.op)
        if call.used_up and isinstance(decision, Proposal):
            return decisions.used_up(decision, self._domain.stream)
        return decision

    async def _confirm(self, call: _Call) -> Written | None:
        """Take one step to confirm that the write changes nothing. Return None to decide again.

        The first call brings the copy to the log's end, because the decision may rest on old rows.
        If another attempt may be on its way, a second call appends a void record, which keeps that
        attempt from taking effect. The void comes second because it uses up the operation id.
        """
        if not call.caught_up:
            end = await self._appender.barrier()
            if isinstance(end, Refuse):
                # A barrier is refused with a read's code, which only sometimes fits a write.
                self._refuse(end if end.code in TWINS else Refuse("behind", end.detail))
            await self._wait_for(end[1])
            call.caught_up = True
            call.confirmed = call.fresh and not call.unsure
            return None
        void = self._read(lambda t: decisions.void(t, self._domain, self._node_id, call.op))
        written = await self._append(call, void)
        # The void itself is pending, which says nothing about the operation.
        return call.unknown if written and written.outcome == "pending" else written

    async def _append(self, call: _Call, proposal: Proposal) -> Written | None:
        """Append a record and wait until the copy has handled it. Return None to decide again."""
        if call.op.command is not decisions.EVICT:
            full = await self._appender.lack_of_room(proposal.record.subject, proposal.data)
            if full is not None:
                self._refuse(full)
        message_id = writes.message_id(call.op.id, proposal.data)
        seq = await self._send(call, proposal, message_id)
        if seq is None:
            return call.unknown
        if isinstance(seq, DecideAfter):
            await self._wait_for(seq.seq)
            return None
        self._applier.own_last = max(self._applier.own_last, seq)
        offset = (proposal.record.gen, seq)
        await self._applier.wait_for(offset, APPLY_S)
        outcome = next((one for one in call.outcomes if one.offset[1] == seq), None)
        if outcome is None or outcome.verdict == "retain":
            if self._applier.health().wrong_stream:
                return call.unknown
            position = Position(self._domain.stream, *offset)
            return Written(outcome="pending", position=position, op_id=call.op.id)
        call.unsure.discard(message_id)  # a late copy of these bytes has no effect either
        return self._answer_from(call, outcome)

    def _answer_from(self, call: _Call, outcome: Outcome) -> Written | None:
        """Turn the outcome of an appended record into the answer. Return None to decide again."""
        op = call.op
        stream = self._domain.stream
        if outcome.entry is not None and outcome.entry.verdict == "void":
            call.own_voids.append(outcome)
            call.unsure.clear()
            call.confirmed = True
            return None
        if outcome.entry is not None and outcome.verdict == "apply":
            return decisions.answer_of(outcome.entry, stream, op)
        # An earlier attempt may have taken effect before a gate dropped this one.
        if (
            earlier_result := self._read(lambda tables: decisions.recall(tables, stream, op))
        ) is not None:
            return earlier_result
        if outcome.verdict == "expired":
            raise BadParams(_too_old(op))
        if outcome.verdict in DROPS:
            dropped = f"its record {Position(stream, *outcome.offset)} was dropped"
            self._refuse(Refuse(outcome.verdict, dropped))
        return None

    async def _send(
        self, call: _Call, proposal: Proposal, message_id: str
    ) -> int | DecideAfter | None:
        """Send the same bytes until the broker answers, and return their sequence in the log.

        Return DecideAfter if another record won the race, and None if the result is unknown. The
        broker stores the record only if its subject's last sequence is `expect`.
        """
        subject = proposal.record.subject
        expect = proposal.expect
        deadline = self._clock.monotonic() + SEND_S
        waits = Backoff(PAUSE_S, SEND_S).waits()
        while (left_s := deadline - self._clock.monotonic()) > PAUSE_S / 2:
            reached = self._applier.reached[1]
            outcomes_before = len(call.outcomes)
            step = None
            try:
                ack = await self._logs.append(
                    self._domain.stream,
                    subject,
                    proposal.data,
                    expect=expect,
                    message_id=message_id,
                    within_s=min(ATTEMPT_S, left_s),
                )
            except WrongSequence as conflict:
                step = await self._after_conflict(expect or 0, conflict.last)
                if isinstance(step, Refuse) and not await self._cannot_arrive_later():
                    call.unsure.add(message_id)
                # The copy has meanwhile handled a record of this operation, so one was stored.
                if isinstance(step, Refuse) and len(call.outcomes) > outcomes_before:
                    return call.outcomes[-1].offset[1]
            except LogError as error:
                if (step := self._appender.refusal_of(error)) is None:
                    call.unsure.add(message_id)
            else:
                if ack.duplicate or ack.seq > reached:
                    return ack.seq
                self._applier.doubt()  # the log is shorter than this copy knew it
                return None
            if message_id in call.unsure and (
                seq := await self._find_unanswered(subject, message_id)
            ):
                return seq
            if isinstance(step, Refuse):
                self._refuse(step)
            if isinstance(step, DecideAfter):
                return step
            if isinstance(step, Resend):
                expect = step.expect
            else:
                await asyncio.sleep(min(next(waits), max(0, deadline - self._clock.monotonic())))
        return None

    async def _after_conflict(self, expected: int, last: int) -> writes.Conflict:
        """Choose the next step after the subject's last sequence was `last`, not `expected`."""
        at = self._applier.checkpoint
        first = 0
        if last < expected:
            try:
                state = await self._logs.state(self._domain.stream)
            except LogError as error:
                return Refuse("behind", f"it could not check the log: {error}")
            if state.identity != at.identity:
                self._applier.doubt()
                return Refuse("wrong_stream", "the stream was created anew")
            first = state.first
        step = writes.after_conflict(
            expected=expected, last=last, generation_start=at.generation_start, first=first
        )
        if isinstance(step, Refuse):
            self._applier.doubt()
        return step

    async def _cannot_arrive_later(self) -> bool:
        """Whether a refused append is known not to be on its way into this copy.

        That holds once the copy has reached the log's end, or if the log is another one. A deposed
        leader receives an append too, and may refuse it by its old state while the new leader
        stores it.
        """
        end = await self._appender.barrier()
        if isinstance(end, Refuse):
            return end.code == "wrong_stream"
        reached = await self._applier.wait_for(end, APPLY_S)
        return reached or bool(self._applier.health().wrong_stream)

    async def _find_unanswered(self, subject: str, message_id: str) -> int | None:
        """The sequence of an unanswered append, if it is the subject's last record."""
        with contextlib.suppress(LogError, TimeoutError):
            async with asyncio.timeout(ATTEMPT_S / 2):
                last = await self._logs.last(self._domain.stream, subject)
            if last is not None and last.message_id == message_id:
                return last.seq
        return None

    async def _wait_for(self, seq: int) -> None:
        offset = (self._applier.checkpoint.generation, seq)
        if not await self._applier.wait_for(offset, APPLY_S):
            self._check_writable()
            self._refuse(Refuse("behind", f"it has not applied record {seq} yet"))

    def _read[T](self, job: Callable[[ReadTables], T]) -> T:
        try:
            return self._store.read_now(job)
        except FAULTS as error:
            self._applier.read_failed(error)
            raise WriteRefused("eviction_unknown", f"its file cannot be read: {error}") from error

    def _check_writable(self) -> None:
        """Raise WriteRefused if the state of this node's copy does not allow writes."""
        if (refusal := writes.unfit(self._applier.health())) is not None:
            self._refuse(refusal)

    def _refuse(self, refusal: Refuse) -> NoReturn:
        raise WriteRefused(refusal.code, refusal.detail, self._applier.health().drain_s)


def _too_old(op: Operation) -> str:
    return (
        f"the operation id {op.id} is more than {_MAX_AGE.days} days old, so the log cannot tell "
        "whether it took effect; check that, and use a new id"
    )
