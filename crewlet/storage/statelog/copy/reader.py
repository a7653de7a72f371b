"""Answers questions from one copy, once it is as fresh as they demand, or refuses them.

A copy is one node's SQLite database of a state log, and may lag behind the log.
"""

from collections.abc import Callable
from typing import NoReturn

from msgspec import Struct

from crewlet.storage.statelog import reads, schema
from crewlet.storage.statelog.answers import Answer, Freshness
from crewlet.storage.statelog.copy import questions
from crewlet.storage.statelog.copy.appender import Appender
from crewlet.storage.statelog.copy.applier import Applier
from crewlet.storage.statelog.copy.transaction import FAULTS
from crewlet.storage.statelog.domain import Question
from crewlet.storage.statelog.position import Offset, Position
from crewlet.storage.statelog.reads import Barrier, Health, Refuse, Serve, Wait
from crewlet.storage.statelog.refusals import BadParams, ReadRefused
from crewlet.storage.statelog.schema import ReadTables
from crewlet.storage.statelog.sqlite.store import Store


class Reader:
    def __init__(
        self, stream: str, node_id: str, store: Store, applier: Applier, appender: Appender
    ) -> None:
        self._stream = stream
        self._node_id = node_id
        self._store = store
        self._applier = applier
        self._appender = appender

    async def read[A: Struct, R](
        self, question: Question[A, R], args: A, freshness: Freshness
    ) -> Answer[R]:
        """Wait until the copy is fresh enough, and run the question. Raises ReadRefused."""
        if freshness.level is None:
            raise BadParams("a read of a replica needs a level")
        if fault := reads.fault_of(freshness, self._stream):
            raise BadParams(fault)
        health = self._applier.health()
        plan = reads.plan(freshness, health)
        if isinstance(plan, Refuse):
            _refuse(plan, health)
        if not isinstance(plan, Serve):
            # A question about one object is refused if a record that this copy cannot apply touches
            # it. No wait changes that, so `coverage` is run first, only to raise the refusal.
            if health.retained and question.point:
                await self.run(
                    lambda tables: questions.coverage(tables, self._stream, question, args),
                    light=question.light,
                )
            health = await self._wait(plan, freshness)
        if (stale := reads.too_stale(freshness, health.lag)) is not None:
            _refuse(stale, health)
        value, position, missing = await self.run(
            lambda tables: questions.ask(tables, self._stream, question, args), light=question.light
        )
        # The transaction may see a commit that the applier has not reported yet.
        if position != health.position and await self.run(self._is_evicted, light=True):
            raise ReadRefused("evicted")
        return Answer(
            value=value,
            level=freshness.level,
            position=position,
            lag=None if freshness.level == "consistent_prefix" else health.lag,
            node=self._node_id,
            complete=missing is None,
            incomplete=missing,
        )

    def _is_evicted(self, tables: ReadTables) -> bool:
        return self._node_id in schema.checkpoint(tables).evicted

    async def run[T](self, job: Callable[[ReadTables], T], *, light: bool) -> T:
        """Run a job in one read transaction. An error of the disk is the refusal `stalled`.

        A `light` job runs on the event loop, and any other in a thread.
        """
        try:
            return self._store.read_now(job) if light else await self._store.read(job)
        except FAULTS as error:
            self._applier.read_failed(error)
            raise ReadRefused("stalled", f"its file cannot be read: {error}") from error

    async def _wait(self, plan: Barrier | Wait, freshness: Freshness) -> Health:
        """Wait for the read's position, and return the health after the wait."""
        target: Offset | Refuse = (
            plan.until if isinstance(plan, Wait) else await self._appender.barrier()
        )
        if isinstance(target, Refuse):
            _refuse(target, self._applier.health())
        if freshness.min_position is not None:
            target = max(target, freshness.min_position.offset)
        reached = await self._applier.wait_for(target, reads.WAIT_S)
        health = self._applier.health()
        if (refusal := reads.unfit(freshness, health)) is not None:
            _refuse(refusal, health)
        if not reached:
            needed = Position(self._stream, *target)
            _refuse(Refuse("behind", f"it is at {health.position} and needs {needed}"), health)
        return health


def _refuse(refusal: Refuse, health: Health) -> NoReturn:
    raise ReadRefused(refusal.code, refusal.detail, health.drain_s)
