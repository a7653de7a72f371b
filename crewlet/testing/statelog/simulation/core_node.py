"""A node that reads and writes by the product's pure decisions, without asyncio or SQLite."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from crewlet.broker.coordination.store import Entry
from crewlet.broker.logs import LogError, NoQuorum, WrongSequence
from crewlet.storage.statelog import (
    barrier,
    decisions,
    operation_id,
    own_records,
    reads,
    scope,
    writes,
)
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.decisions import NoChange, Operation, Proposal
from crewlet.storage.statelog.domain import Draft
from crewlet.storage.statelog.fold import Outcome
from crewlet.storage.statelog.position import NEVER, Mark, Position
from crewlet.storage.statelog.reads import Health, Refuse
from crewlet.storage.statelog.refusals import BadParams, ReadRefused, WriteRefused
from crewlet.storage.statelog.trim import Floor
from crewlet.storage.statelog.verdicts import DROPS
from crewlet.testing.statelog.registers import NAME
from crewlet.testing.statelog.simulation.audit import Audit
from crewlet.testing.statelog.simulation.core_applier import CoreApplier
from crewlet.testing.statelog.simulation.machine import Machine
from crewlet.testing.statelog.simulation.model import STREAM, Copy
from crewlet.testing.statelog.simulation.steps import Steps
from crewlet.testing.statelog.simulation.world import BARRIER, World

APPLY_S: Final = 5.0
DECISIONS: Final = 6
SENDS: Final = 3


class CoreNode(Machine):
    """Unlike the product it takes no lock for a subject, so that more decisions race."""

    def __init__(
        self, name: str, world: World, audit: Audit, steps: Steps, fleet: Mapping[str, CoreNode]
    ) -> None:
        super().__init__(name, world, audit)
        self._steps, self._fleet, self._disk = steps, fleet, [Copy()]

    def boot(self) -> None:
        self._flights: barrier.Flights[list[Mark | Refuse]] = barrier.Flights()
        self.applier: CoreApplier = CoreApplier(
            self, self._steps, self._disk, lambda: (one.applier for one in self._fleet.values())
        )

    def lose(self, *, everything: bool) -> None:
        del self._disk[
            1 if everything else max(1, len(self._disk) - self.world.random.randint(1, 9)) :
        ]

    def health(self) -> Health:
        return self.applier.health()

    async def read(self, key: str | None, freshness: Freshness) -> Answer[Any]:
        applier, floor = self.applier, freshness.min_position
        plan = reads.plan(freshness, self.health())
        if isinstance(plan, reads.Barrier | reads.Wait):
            target = plan.until if isinstance(plan, reads.Wait) else await self._barrier()
            if isinstance(target, Refuse):
                raise ReadRefused(target.code)
            needed = target if floor is None else max(target, floor.mark)
            reached = await applier.wait_for(needed, reads.WAIT_S)
            plan = reads.unfit(freshness, self.health()) or (plan if reached else Refuse("behind"))
        lag, copy = self.health().lag, applier.copy
        if refusal := plan if isinstance(plan, Refuse) else reads.too_stale(freshness, lag):
            raise ReadRefused(refusal.code)
        if key is not None and copy.retained_in([key]):
            raise ReadRefused("deferred")
        return Answer(
            value=copy.values if key is None else copy.values.get(key),
            level=freshness.level or "stale",
            position=copy.position,
            lag=lag,
            node=self.name,
            complete=key is not None or not copy.retained,
        )

    async def _barrier(self) -> Mark | Refuse:
        landed: list[Mark | Refuse] = []
        if self._flights.join(landed):
            self._steps.spawn(self._fly(), self.life)
        await self.applier.until(lambda: landed, 3 * barrier.DEADLINE_S)
        return landed[0]

    async def _fly(self) -> None:
        applier = self.applier
        while readers := self._flights.depart():
            epoch, reached, applied = applier.progress.epoch, applier.reached, applier.copy.mark
            try:
                ack = await self.logs.append(STREAM, BARRIER, b"{}", within_s=barrier.DEADLINE_S)
            except LogError as error:
                code = "no_quorum" if isinstance(error, NoQuorum) else "broker_unreachable"
                result: Mark | Refuse = Refuse(code)
            else:
                if ack.seq <= reached[1]:
                    applier.doubt()
                applier.progress.acknowledge(ack.seq, epoch)
                result = (applier.copy.mark[0], ack.seq)
                result = Refuse("wrong_stream") if ack.seq <= applied[1] else result
            for landed in readers:
                landed.append(result)
            applier.changed()

    async def write(self, op: Operation, *, fresh: bool) -> Written:
        applier, unsure = self.applier, set[str]()
        self._check_fit()
        if not await applier.until(
            lambda: applier.progress.following and applier.reached[1] >= applier.own_last,
            reads.WAIT_S,
        ):
            raise WriteRefused("behind")
        try:
            return await self._contend(op, unsure, fresh=fresh)
        except WriteRefused:
            if unsure:
                return Written(outcome="unknown", position=None, op_id=op.id)
            raise

    async def _contend(self, op: Operation, unsure: set[str], *, fresh: bool) -> Written:
        confirmed = caught_up = voided = used_up = False
        for _ in range(DECISIONS):
            self._check_fit()
            decision = self.applier.copy.decide(self.name, op)
            if isinstance(decision, Written):
                return decision
            used_up = used_up or (not voided and op.id in self.applier.copy.ledger)
            if used_up and isinstance(decision, Proposal):
                decision = decisions.used_up(decision, self.applier.copy.position.stream)
            age_us = operation_id.age(op.id, self.clock.now()).total_seconds() * 1e6
            if age_us > operation_id.MAX_AGE_US:
                raise BadParams("the operation id is too old")
            if not isinstance(decision, NoChange):
                outcome = await self._append(decision, unsure)
            elif confirmed:
                return decisions.answer_unchanged(decision, op)
            elif not caught_up:
                end = await self._barrier()
                if isinstance(end, Refuse):
                    break
                await self._wait_for(end[1])
                caught_up, confirmed = True, fresh and not unsure
                continue
            else:
                outcome = await self._append(self._void(op), unsure)
                if isinstance(outcome, Written):
                    return Written(outcome="unknown", position=None, op_id=op.id)
            if isinstance(outcome, Written):
                return outcome
            if outcome is not None and outcome.entry and outcome.entry.verdict == "void":
                unsure.clear()
                confirmed = voided = True
            elif outcome is not None and (known := self._settle(op, outcome)):
                return known
        raise WriteRefused("behind")

    def _void(self, op: Operation) -> Proposal:
        paths = (scope.operation_path(op.id),)
        draft = Draft(kind=own_records.VOID, id="op", scope=paths, body=own_records.Void())
        return self.applier.copy.propose(self.name, op, draft)

    def _settle(self, op: Operation, outcome: Outcome) -> Written | None:
        if outcome.entry is not None and outcome.verdict == "apply":
            return decisions.answer_of(outcome.entry, STREAM, op)
        if (known := self.applier.copy.recall(op)) is not None:
            return known
        if outcome.verdict == "expired":
            raise BadParams("the operation id is too old")
        if outcome.verdict in DROPS:
            raise WriteRefused(outcome.verdict)
        return None

    async def _append(self, proposal: Proposal, unsure: set[str]) -> Written | Outcome | None:
        """Return the record's verdict, the answer if there is none, or None to decide again."""
        applier, record = self.applier, proposal.record
        message_id = writes.message_id(record.op, proposal.data)
        seq = await self._send(proposal, message_id, unsure)
        if isinstance(seq, writes.DecideAfter):
            await self._wait_for(seq.seq)
            return None
        if seq is None:
            return Written(outcome="unknown", position=None, op_id=record.op)
        applier.own_last, mark = max(applier.own_last, seq), (record.gen, seq)
        await applier.wait_for(mark, APPLY_S)
        outcome = applier.outcomes.get(seq)
        if outcome is None or outcome.op != record.op or outcome.verdict == "retain":
            return Written(outcome="pending", position=Position(STREAM, *mark), op_id=record.op)
        unsure.discard(message_id)
        return outcome

    async def _send(
        self, proposal: Proposal, message_id: str, unsure: set[str]
    ) -> int | writes.DecideAfter | None:
        subject, expect = proposal.record.subject, proposal.expect
        for _ in range(SENDS):
            try:
                ack = await self.logs.append(
                    STREAM, subject, proposal.data, expect=expect, message_id=message_id, within_s=2
                )
            except WrongSequence as conflict:
                step = await self._after_conflict(expect or 0, conflict.last)
            except LogError:
                unsure.add(message_id)
                continue
            else:
                return ack.seq
            self.world.note(f"conflict.{type(step).__name__}", self.name, step)
            if isinstance(step, Refuse):
                self.applier.doubt()
                raise WriteRefused(step.code)
            if isinstance(step, writes.DecideAfter):
                return step
            expect = step.expect
        return None

    async def _after_conflict(self, expected: int, last: int) -> writes.Conflict:
        try:
            first = (await self.logs.state(STREAM)).first if last < expected else 0
        except LogError:
            raise WriteRefused("behind") from None
        start = self.applier.copy.generation_start
        return writes.after_conflict(
            expected=expected, last=last, generation_start=start, first=first
        )

    async def _wait_for(self, seq: int) -> None:
        if not await self.applier.wait_for((self.applier.copy.mark[0], seq), APPLY_S):
            raise WriteRefused("behind")

    def _check_fit(self) -> None:
        if (refusal := writes.unfit(self.health())) is not None:
            raise WriteRefused(refusal.code)

    async def reanchor(self) -> None:
        """Append the generation's record, apply it and publish its floor, all in one step."""
        world, truth, copy = self.world, self.audit.truth, self.applier.copy
        generation = truth.head.copy.mark[0] + 1
        abandons = world.random.choice(((), (copy.mark[0],)))
        body = own_records.Generation(generation, NEVER, abandons)
        op_id = operation_id.new_op_id(self.clock.now(), world.random)
        op = decisions.operation(decisions.EVICT, body, truth.anchor(copy.at_us), op_id)
        draft = Draft(kind=own_records.GENERATION, id="log", scope=("@generation",), body=body)
        proposal = copy.propose(self.name, op, draft)
        world.log.append(proposal.record.subject, proposal.data, None, "", world.stamp_us())
        truth.stored(entry := world.log.entries[-1], self.name)
        copy = copy.reanchored(entry)
        copy.identity = world.log.identity
        floor = Floor(identity=copy.identity, generation=generation, seq=entry.seq)
        key, row = f"floor.{NAME}", msgspec.json.encode(floor)
        world.revision += 1
        world.rows[key] = Entry(key, row, world.revision)
        self.audit.row_written(key, row)
        world.note("node.reanchored", self.name, copy.mark)
        self.applier.install(copy)
        world.wake_feeds()
