"""Derived logs, whose records are computed from other data, and their copies in memory.

Usage figures and the vectors of the search are kept this way. Such a log keeps only the newest
record of each subject, and a lost record can be computed again. So it needs none of the care of
other state logs: no results of operations, no trimming and no snapshots. A copy reads the whole log
again whenever it may have missed something, so a log that was restored or deleted needs no
operator.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from typing import Final, NamedTuple, Protocol

from actors.ports import Clock
from actors.tasks import cancel_and_wait
from crewlet import topics
from crewlet.broker.logs import (
    LogEntry,
    LogError,
    LogFull,
    LogMissing,
    LogSpec,
    LogState,
    StateLogs,
)
from crewlet.common.chores import Chore, Chores
from crewlet.common.wording import argument
from crewlet.storage.event_store.rows import micros
from crewlet.storage.statelog.answers import Level
from crewlet.storage.statelog.refusals import BadParams, ReadRefused
from crewlet.storage.statelog.register import DomainSpec
from crewlet.storage.statelog.service import READ_CODES

MAX_BYTES: Final = 512 * 2**20
MAX_RECORD_BYTES: Final = 900_000
"""Below the 1 MiB that a NATS server takes by default."""

DELETIONS_KEPT: Final = timedelta(days=7)
PURGE_DELETIONS_EVERY_S: Final = 3600.0
REFOLLOW_S: Final = 0.25
REFOLLOW_AFTER_ERROR_S: Final = 2.0


class DerivedLog:
    """Reads and writes one derived log, and creates its stream if needed. May raise a LogError."""

    def __init__(
        self, domain: DomainSpec, logs: StateLogs, clock: Clock, max_bytes: int = MAX_BYTES
    ) -> None:
        if domain.no_barrier is None:
            raise ValueError(f"the derived log {domain.name} must declare NoBarrier")
        self.name = domain.name
        self.stream = domain.stream
        self.logs = logs
        self.clock = clock
        self._no_barrier = domain.no_barrier
        self._spec = LogSpec(
            stream=domain.stream,
            subjects=topics.state_subjects(domain.name),
            max_bytes=max_bytes,
            max_record_bytes=MAX_RECORD_BYTES,
            compacted=True,
        )
        self._exists = False

    def subject(self, *ids: str) -> str:
        return topics.derived_record(self.name, *ids)

    def check_level(self, level: Level | None) -> None:
        """Raise BadParams for a level that needs a barrier, or the position of a write."""
        if level in ("linearizable", "session"):
            raise BadParams(f"{self.name} cannot be read at {level}: {self._no_barrier.reason}")

    async def ensure(self) -> LogState:
        state = await self.logs.ensure(self._spec)
        self._exists = True
        return state

    async def get(self, subject: str) -> LogEntry | None:
        """Return the subject's current record, or None. The record of a deletion has no body."""
        if self._exists:
            with suppress(LogMissing):
                return await self.logs.last(self.stream, subject)
        await self.ensure()
        return await self.logs.last(self.stream, subject)

    async def put(self, subject: str, body: bytes, expect: int) -> int:
        """Replace the record at `expect` (0: none), and return the new one's sequence.

        An empty body deletes the row. Raises WrongSequence if the subject has another record, so a
        write that arrives late cannot undo a newer one."""
        if not self._exists:
            await self.ensure()
        try:
            return (await self.logs.append(self.stream, subject, body, expect=expect)).seq
        except LogFull as full:
            fix = f"run `crewlet retention set-capacity {argument(self.name)} SIZE`"
            raise LogFull(f"{full}; {fix}") from None

    async def purge_older(self, age: timedelta) -> None:
        since = micros(self.clock.now() - age)
        await self.logs.purge(self.stream, below=await self.logs.first_since(self.stream, since))


class Table(Protocol):
    """The rows of a copy, by subject. If `put` cannot read a body, it must drop the row."""

    def put(self, subject: str, body: bytes) -> None: ...

    def drop(self, subject: str) -> None: ...


class _NewestRecord(NamedTuple):
    """What a copy remembers of the newest record of a subject."""

    seq: int
    at_us: int
    deleted: bool


class DerivedCopy:
    """Keeps `table` equal to a derived log. `error` is what prevents that now, if anything."""

    def __init__(self, source: DerivedLog, table: Table) -> None:
        self.error: LogError | None = None
        self._log = source
        self._table = table
        self._newest: dict[str, _NewestRecord] = {}
        self._unseen: set[str] | None = None
        """While the log is read from its start, the subjects that have not come again."""
        self._identity = ""
        self._first = 0
        self._seq = 0
        self._was_complete = False  # whether the table has ever had the whole log
        self._may_have_missed = asyncio.Event()  # set when the follower may have missed records
        self._progress = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self, chores: Chores) -> None:
        """Start following the log in the background. A second call does nothing."""
        if self._task is None:
            chore = Chore(
                f"copy {self._log.name}", self._try_follow, self._every_s, runs_until_cancelled=True
            )
            self._task = chores.create_task(chore)

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    def seq_of(self, subject: str) -> int:
        return self._newest[subject].seq if subject in self._newest else 0

    async def catch_up(self, within_s: float) -> bool:
        """Wait until the table has every record stored before this call. Return whether it has.

        After False, the table is usable but may be stale. If it has never had the whole log, raises
        ReadRefused instead.
        """
        error = None
        try:
            async with asyncio.timeout(within_s):
                await self._catch_up()
            return True
        except TimeoutError:
            error = self.error
        except LogError as failure:
            error = failure
        if self._was_complete:
            return False
        codes = (code for kind, code in READ_CODES.items() if isinstance(error, kind))
        raise ReadRefused(next(codes, "behind"), str(error or f"it is reading {self._log.name}"))

    async def _catch_up(self) -> None:
        logs = self._log.logs
        stream = self._log.stream
        state = await self._log.ensure()
        if self._identity not in ("", state.identity):
            self._on_possible_miss()
        while True:
            progress = self._progress
            if self._was_complete and self._unseen is None and not self._may_have_missed.is_set():
                if self._seq >= state.last:
                    break
                # A record that is gone never arrives. If it was replaced, a later one does.
                if await logs.at(stream, state.last) is None:
                    state, before = await logs.state(stream), state
                    if state.last == before.last:
                        break
                    continue
            await progress.wait()
        # A follower does not report purges, so drop the rows that the log no longer has.
        if state.first != self._first and state.identity == self._identity:
            self._first = state.first
            self._forget(
                [name for name, newest in self._newest.items() if newest.seq < state.first]
            )

    def _every_s(self) -> float:
        return REFOLLOW_S if self.error is None else REFOLLOW_AFTER_ERROR_S

    async def _try_follow(self) -> None:
        try:
            await self._follow()
        except LogError as error:
            self.error = error
            raise

    async def _follow(self) -> None:
        """Read the log from its start and keep following it, until records may have been missed."""
        self._unseen = set(self._newest)
        self._seq = 0
        self._may_have_missed.clear()
        self._identity = (await self._log.ensure()).identity
        follower = await self._log.logs.follow(
            self._log.stream, 0, self._on_records, self._on_possible_miss
        )
        self.error = None
        try:
            while not self._may_have_missed.is_set():
                with suppress(TimeoutError):
                    async with asyncio.timeout(PURGE_DELETIONS_EVERY_S):
                        await self._may_have_missed.wait()
                if not self._may_have_missed.is_set():
                    await self._purge_deletions()
        finally:
            await follower.close()

    def _on_possible_miss(self) -> None:
        self._may_have_missed.set()

    def _on_records(self, entries: Sequence[LogEntry], pending: int) -> None:
        for entry in entries:
            newest = _NewestRecord(entry.seq, entry.at_us, not entry.body)
            if self._newest.get(entry.subject) != newest:
                self._newest[entry.subject] = newest
                if entry.body:
                    self._table.put(entry.subject, entry.body)
                else:
                    self._table.drop(entry.subject)
            if self._unseen is not None:
                self._unseen.discard(entry.subject)
            self._seq = entry.seq
        if self._unseen is not None and not pending:
            self._forget(sorted(self._unseen))
            self._unseen = None
            self._was_complete = True
        progress = self._progress
        self._progress = asyncio.Event()
        progress.set()

    def _forget(self, subjects: Sequence[str]) -> None:
        for subject in subjects:
            del self._newest[subject]
            self._table.drop(subject)

    async def _purge_deletions(self) -> None:
        """Remove from the log the records of deletions that are older than DELETIONS_KEPT."""
        before = micros(self._log.clock.now() - DELETIONS_KEPT)
        for subject, newest in list(self._newest.items()):
            if newest.deleted and newest.at_us < before:
                await self._log.logs.purge(self._log.stream, below=newest.seq + 1, subject=subject)
                if self._newest.get(subject) == newest:
                    del self._newest[subject]
