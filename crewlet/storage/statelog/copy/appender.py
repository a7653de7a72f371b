"""Appends the empty records (barriers) by which a read finds the end of a state log.

It also refuses ordinary writes when the log is almost full. The remaining space is reserved for
the records that repair it, such as the eviction of a node.
"""

import asyncio
import contextlib
from typing import Final

import structlog

from actors.tasks import cancel_and_wait
from crewlet import topics
from crewlet.broker.logs import (
    LogError,
    LogFull,
    LogMissing,
    LogRefused,
    NoQuorum,
    RecordTooLarge,
    StateLogs,
)
from crewlet.storage.statelog import barrier, writes
from crewlet.storage.statelog.copy.applier import Applier
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.progress import size_of
from crewlet.storage.statelog.reads import Refuse

log = structlog.get_logger(__name__)

BARRIER_BODY: Final = b"{}"


class Appender:
    """Appends barriers, one at a time. Reads that arrive while one is in flight share the next."""

    def __init__(self, domain: Domain, logs: StateLogs, applier: Applier) -> None:
        self._domain = domain
        self._logs = logs
        self._applier = applier
        self._subject = topics.state_barrier(domain.name)
        self._barriers: barrier.BarrierQueue[asyncio.Future[Offset | Refuse]] = (
            barrier.BarrierQueue()
        )
        self._in_flight: list[asyncio.Future[Offset | Refuse]] = []
        self._task: asyncio.Task[None] | None = None

    async def stop(self) -> None:
        await cancel_and_wait(self._task)
        while self._in_flight or (waiting := self._barriers.depart()):
            self._answer(self._in_flight or waiting, Refuse("stalled", "the node is stopping"))

    async def barrier(self) -> Offset | Refuse:
        """Return a position at or after each record that was stored before this call."""
        reader: asyncio.Future[Offset | Refuse] = asyncio.get_running_loop().create_future()
        if self._barriers.join(reader):
            self._task = asyncio.create_task(
                self._append_for_waiting_readers(), name=f"barriers of {self._domain.name}"
            )
        return await reader

    async def lack_of_room(self, subject: str, body: bytes) -> Refuse | None:
        """Return a refusal if this record would use the space reserved for repairs, else None."""
        if self._refusal_by_known_size(subject, body) is None:
            return None
        with contextlib.suppress(LogError):  # a trim or a new capacity may have made room
            self._applier.set_log_state(await self._logs.state(self._domain.stream))
        return self._refusal_by_known_size(subject, body)

    def refusal_of(self, error: LogError) -> Refuse | None:
        """The refusal for an error that proves that nothing was stored; None for any other."""
        if isinstance(error, LogFull):
            return Refuse("log_full", str(error))
        if isinstance(error, RecordTooLarge):
            return Refuse("record_too_large", str(error))
        if isinstance(error, LogMissing) and self._applier.checkpoint.identity:
            self._applier.doubt()  # makes the copy check whether it still matches the log
            return Refuse("wrong_stream", str(error))
        return Refuse("broker_refused", str(error)) if isinstance(error, LogRefused) else None

    def _refusal_by_known_size(self, subject: str, body: bytes) -> Refuse | None:
        progress = self._applier.progress
        if progress.log is None:
            return None
        ceiling = writes.ceiling(progress.log.max_bytes, self._domain.max_record_bytes)
        if progress.log_bytes + size_of(subject, body) <= ceiling:
            return None
        return Refuse("log_full", f"it holds {progress.log_bytes} bytes and takes {ceiling}")

    async def _append_for_waiting_readers(self) -> None:
        """Append a barrier for each group of waiting readers, until none waits."""
        while readers := self._barriers.depart():
            self._in_flight = readers
            try:
                result = await self._append_barrier()
            except Exception as error:
                log.exception("state_log_barrier_failed", domain=self._domain.name)
                result = Refuse("broker_unreachable", str(error))
            self._answer(readers, result)
            await asyncio.sleep(0)  # readers that were just released may join the next one

    def _answer(
        self, readers: list[asyncio.Future[Offset | Refuse]], result: Offset | Refuse
    ) -> None:
        self._in_flight = []
        for reader in readers:
            if not reader.done():
                reader.set_result(result)

    async def _append_barrier(self) -> Offset | Refuse:
        if (full := await self.lack_of_room(self._subject, BARRIER_BODY)) is not None:
            return full
        applier = self._applier
        epoch = applier.progress.epoch
        _generation, reached_seq = applier.reached
        applied_seq = applier.checkpoint.seq
        try:
            ack = await self._logs.append(
                self._domain.stream, self._subject, BARRIER_BODY, within_s=barrier.DEADLINE_S
            )
        except RecordTooLarge as error:
            return Refuse("broker_refused", str(error))
        except LogError as error:
            refusal_code = "no_quorum" if isinstance(error, NoQuorum) else "broker_unreachable"
            return self.refusal_of(error) or Refuse(refusal_code, str(error))
        if ack.duplicate:
            return Refuse("broker_refused", "it took the barrier for a duplicate")
        if ack.seq <= reached_seq:
            # This copy has already seen that sequence, so the log has lost records or was replaced.
            applier.doubt()
            code = "wrong_stream" if ack.seq <= applied_seq else "behind"
            return Refuse(code, f"the log ends at {ack.seq}, and this copy was at {reached_seq}")
        applier.acknowledge_barrier(ack.seq, epoch)
        return (applier.checkpoint.generation, ack.seq)
