"""`Replica`: one node's copy of one domain, with its reads and writes.

A domain is one kind of data on a state log, such as the tracker. Each data node applies the log's
records to its own SQLite copy.

This class joins the parts: the `Applier` follows the log, the `Reader` and the `Writer` serve
callers, and the `Appender` finds the log's end for them. The copy's checkpoint is its last record.

Old records are trimmed from the log, below a published floor. A `LogKeeper` compares the copy with
the log and that floor, and reports what it finds through the `set_` methods.
"""

from collections.abc import Awaitable, Callable
from pathlib import Path
from random import SystemRandom
from typing import Final

from msgspec import Struct

from actors.ports import Clock
from crewlet import topics
from crewlet.broker.logs import LogEntry, LogSpec, LogState, StateLogs
from crewlet.common.chores import Chores
from crewlet.storage.statelog import identity, operation_id, schema
from crewlet.storage.statelog.answers import Answer, Freshness, Written
from crewlet.storage.statelog.copy import decisions
from crewlet.storage.statelog.copy.appender import Appender
from crewlet.storage.statelog.copy.applier import Applier
from crewlet.storage.statelog.copy.reader import Reader
from crewlet.storage.statelog.copy.writer import Writer
from crewlet.storage.statelog.domain import Command, Domain, Question, Tables
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.operation_id import RandomBits
from crewlet.storage.statelog.own_records import Eviction
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.reads import Health, Mode
from crewlet.storage.statelog.refusals import BadParams
from crewlet.storage.statelog.schema import Checkpoint, WakePage
from crewlet.storage.statelog.search.index import SearchIndex
from crewlet.storage.statelog.search.indexer import Indexer
from crewlet.storage.statelog.sqlite.store import MemoryFile, Store
from crewlet.storage.statelog.trim import Floor
from crewlet.storage.statelog.writes import ceiling

MAX_BYTES: Final = 2**30
START_S: Final = 10.0

_SYSTEM: Final = Author(name="crewlet", role=SYSTEM)


class Replica:
    """Keeps a copy up to date with its log, and reads and writes it. It can be started once.

    `path` is its SQLite file; None or a MemoryFile needs no disk and no thread. `max_bytes` is the
    capacity of the log, if this replica has to create it.

    `check` is awaited before each subscription to the log, and says whether the log is still the
    one that this copy was built from. To use another check, replace it before `start`.
    """

    def __init__(
        self,
        domain: Domain,
        logs: StateLogs,
        *,
        node_id: str,
        clock: Clock,
        path: Path | MemoryFile | None = None,
        max_bytes: int = MAX_BYTES,
        random: RandomBits | None = None,
        threads: bool = True,
        chores: Chores | None = None,
    ) -> None:
        self.domain = domain
        self.logs = logs
        self.node_id = node_id
        self.check: Callable[[], Awaitable[bool]] = self._is_own_log
        self.unsaved = False
        """Whether some trimmed records are in only one copy, and in no backup."""
        self.chores = chores or Chores(clock)
        self._clock = clock
        self._random = random or SystemRandom()
        self.spec = spec = LogSpec(
            stream=domain.stream,
            subjects=topics.state_subjects(domain.name),
            max_bytes=max_bytes,
            max_record_bytes=domain.max_record_bytes,
        )
        self._store = store = Store(domain, path or MemoryFile(), clock, threads=threads)
        self._applier = applier = Applier(
            domain, logs, store, spec=spec, node_id=node_id, clock=clock, check=self._checked
        )
        self._appender = appender = Appender(domain, logs, applier)
        self._reader = Reader(domain.stream, node_id, store, applier, appender)
        self._writer = Writer(domain, logs, store, applier, appender, node_id=node_id, clock=clock)
        self.indexer: Indexer | None = None
        if domain.corpus is not None:
            file = path.with_suffix(".search") if isinstance(path, Path) else None
            index = SearchIndex(domain.corpus, file)
            self.indexer = Indexer(domain.name, index, store, lambda: self.checkpoint.retained)
            self.add_listener(self.indexer.changed)

    async def start(self) -> None:
        """Open the file and follow the log. What fails is retried, and shown in `health`."""
        await self._applier.start(START_S)
        if self.indexer is not None:
            self.indexer.start(self.chores)

    async def stop(self) -> None:
        try:
            await self._applier.stop()
        finally:
            await self._appender.stop()
            if self.indexer is not None:
                await self.indexer.stop()

    async def read[A: Struct, R](
        self, question: Question[A, R], args: A, freshness: Freshness
    ) -> Answer[R]:
        """Answer a question from a copy that is as current as `freshness` asks.

        Raises ReadRefused, BadParams, and the question's Rejected.
        """
        if self.indexer is None or question.search is None:
            return await self._reader.read(question, args, freshness)
        return await self.indexer.read(
            question, args, lambda q: self._reader.read(q, args, freshness)
        )

    async def write[A: Struct](
        self,
        command: Command[A],
        args: A,
        *,
        by: Author,
        op_id: str | None = None,
        fresh: bool = False,
    ) -> Written:
        """Run a command through the log. Raises WriteRefused, BadParams and the domain's Rejected.

        `fresh` promises that `op_id` was never sent before. A rejected write then need not append a
        void record, which would cancel earlier attempts.
        """
        try:
            if op_id is None:
                op_id = operation_id.new_op_id(self._clock.now(), self._random)
                fresh = True
            else:
                operation_id.parse(op_id)
            op = decisions.operation(command, args, by, op_id)
        except ValueError as error:
            raise BadParams(str(error)) from None
        return await self._writer.write(op, fresh=fresh)

    async def evict(self, node: str, *, by: Author = _SYSTEM, op_id: str | None = None) -> Written:
        """Append a record after which those of `node` are dropped. Even a full log takes it."""
        return await self.write(decisions.EVICT, Eviction(node, True), by=by, op_id=op_id)

    async def readmit(
        self, node: str, *, by: Author = _SYSTEM, op_id: str | None = None
    ) -> Written:
        return await self.write(decisions.EVICT, Eviction(node, False), by=by, op_id=op_id)

    @property
    def checkpoint(self) -> Checkpoint:
        return self._applier.checkpoint

    def health(self) -> Health:
        return self._applier.health()

    def usage(self) -> tuple[int, int]:
        """The log's estimated size and its ceiling for ordinary appends, in bytes; 0 if unknown."""
        progress = self._applier.progress
        if progress.log is None:
            return 0, 0
        return progress.log_bytes, ceiling(progress.log.max_bytes, self.domain.max_record_bytes)

    def size(self) -> int | None:
        """The bytes of the copy on disk; None if it is in memory."""
        return self._store.size()

    def digest(self) -> str:
        """A digest of the replicated rows. It reads them all on the event loop."""
        return self._store.read_now(lambda tables: schema.digest(tables.db))

    def add_listener(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Call a function on the event loop after each commit. Return one that ends the calls."""
        listeners = self._applier.listeners
        listeners.append(listener)
        return lambda: listeners.remove(listener) if listener in listeners else None

    async def wakes(self, after: Offset, limit: int) -> WakePage:
        """The notifications for seats of at most `limit` records. Raises ReadRefused."""
        return await self._reader.run(
            lambda tables: schema.wakes(tables, after, limit), light=limit <= 100
        )

    async def look_up[R](self, job: Callable[[Tables], R]) -> R:
        """Run a short job on this copy's rows as they are. Raises ReadRefused."""
        return await self._reader.run(job, light=True)

    async def last_purge(self) -> int:
        """The sequence of the last record that deleted a subject, or 0. Raises ReadRefused."""
        sql = "SELECT coalesce(max(seq), 0) FROM log_deleted WHERE generation = ?"
        values = (self.checkpoint.generation,)
        return int(await self._reader.run(lambda tables: tables.all(sql, values)[0][0], light=True))

    async def unreadable(self) -> list[LogEntry]:
        """The records that were kept aside because their envelope cannot be read."""
        return await self._store.read(schema.unreadable)

    def set_floor(self, floor: int | None) -> None:
        """The published trim floor, or None if it could not be read. Wakes below it are deleted."""
        self._applier.floor = floor
        self._applier.changed()

    def set_below_floor(self, below: bool) -> None:
        """Whether the record after the checkpoint is gone. If so, the copy stops following."""
        if below != self._applier.below_floor:
            self._applier.below_floor = below
            self._applier.doubt()

    def set_log_state(self, state: LogState) -> None:
        """The heartbeat's reading of the log. It keeps lag and size known."""
        self._applier.set_log_state(state)

    def set_truncated(self, detail: str) -> None:
        """Refuse writes with `log_truncated`, or no longer if `detail` is empty."""
        self._applier.truncated = detail

    def set_mode(self, mode: Mode) -> None:
        self._applier.mode = mode

    async def set_wrong_stream(self, detail: str) -> None:
        """Stop following and refuse everything, also after a restart. An empty text ends that."""
        await self._applier.set_wrong_stream(detail)

    async def flush(self) -> None:
        """Make the present checkpoint survive a power cut."""
        await self._store.flush()

    async def snapshot(self, path: Path) -> Checkpoint:
        """Copy the database into a file. Return the checkpoint inside that file."""
        return await self._store.snapshot(path)

    async def adopt(self, path: Path) -> Checkpoint:
        """Replace all rows by a snapshot's and follow from there. Raises UnusableFile."""
        try:
            return await self._applier.adopt(path)
        finally:
            if self.indexer is not None:
                self.indexer.replaced()

    async def _checked(self) -> bool:
        """Call whichever function is `check` now, since it may be replaced after `__init__`."""
        return await self.check()

    async def _is_own_log(self) -> bool:
        """The default `check`. It reads no published floor, but uses that of `set_floor`."""
        at = self.checkpoint
        stream = self.domain.stream
        record = await self.logs.at(stream, at.seq) if at.seq else None
        state = await self.logs.state(stream)
        verdict = identity.judge(
            identity.Checkpoint(
                identity=at.identity, generation=at.generation, seq=at.seq, at_us=at.at_us
            ),
            identity.ObservedLog(
                identity=state.identity,
                first=state.first,
                last=state.last,
                at_us=None if record is None else record.at_us,
            ),
            Floor(
                seq=max(self._applier.floor or 0, state.first if at.seq else 0),
                barriers_below=state.first,
            ),
        )
        self.set_below_floor(verdict.action == "adopt")
        if verdict.action == "wrong_stream" or verdict.proven:
            await self.set_wrong_stream(verdict.detail)
        return verdict.action == "follow" and self._applier.floor is not None
