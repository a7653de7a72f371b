"""Follows one log and commits its records to the copy, through errors of broker and disk.

The copy is this node's SQLite database of that state log, and its checkpoint is the position of the
last record in it. A follower is a subscription that delivers the records after the checkpoint.
Whenever the follower may be wrong, it is dropped (`doubt`), the log is checked against the copy,
and a new one starts. `progress.epoch` changes each time, so that late results of the old follower
are recognised and ignored.

A position is an `Offset`: the log's generation, which rises when an operator recovers the log, and
a record's sequence. A read appends an empty record (a barrier) to find the log's end. Barriers are
never committed, so `reached` may be ahead of the checkpoint.
"""

import asyncio
import contextlib
import math
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import apsw
import structlog

from actors.machines.retry_policy import Backoff
from actors.ports import Clock
from actors.retry import is_brief
from actors.tasks import cancel_and_wait
from crewlet import topics
from crewlet.broker.logs import (
    Follower,
    LogEntry,
    LogError,
    LogMissing,
    LogSpec,
    LogState,
    StateLogs,
)
from crewlet.errors import CrewletError
from crewlet.storage.sqlite import is_corrupt
from crewlet.storage.statelog import schema
from crewlet.storage.statelog.copy import transaction
from crewlet.storage.statelog.copy.migration import Migration
from crewlet.storage.statelog.copy.transaction import Batch, Outcome
from crewlet.storage.statelog.copy.waiters import Waiters
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.position import Offset, Position
from crewlet.storage.statelog.progress import Progress
from crewlet.storage.statelog.reads import Health, Mode
from crewlet.storage.statelog.schema import Checkpoint, ReadTables, UnusableFile
from crewlet.storage.statelog.sqlite.store import Store

log = structlog.get_logger(__name__)

BATCH_RECORDS: Final = 4000
BATCH_S: Final = 0.25
SMALL_RECORDS: Final = 8
SMALL_BYTES: Final = 16 * 1024
SMALL_S: Final = 0.005
"""A batch within SMALL_RECORDS and SMALL_BYTES is applied on the event loop.

After this time, its remaining records are left for the next batch.
"""

MAX_WAITING: Final = 20_000
MAX_WAITING_BYTES: Final = 32 * 2**20
"""The follower is paused when this many records, or bytes, wait to be committed."""

FIRST_RETRY_S: Final = 0.25
LAST_RETRY_S: Final = 5.0
STALLED_S: Final = 60.0
"""How long a commit may take, or local errors may last, before the copy counts as stalled."""

MAX_QUICK_FOLLOWS: Final = 10
"""If this many followers are started within FIRST_RETRY_S, the last one waits that long."""

SILENCE_S: Final = 10.0
"""A follower that reports nothing for this long, while the log has more, is replaced."""


class Applier:
    """The state of one copy, and the background task that applies new records to it.

    `check` is awaited before each follower starts. It returns whether the log is still the one that
    this copy was built from, so that following it is safe.
    """

    def __init__(
        self,
        domain: Domain,
        logs: StateLogs,
        store: Store,
        *,
        spec: LogSpec,
        node_id: str,
        clock: Clock,
        check: Callable[[], Awaitable[bool]],
    ) -> None:
        self.checkpoint = Checkpoint(stream=domain.stream)
        self.progress = Progress(topics.state_barrier(domain.name))
        self.listeners: list[Callable[[], None]] = []
        self.check = check
        self.floor: int | None = 0  # the log may be trimmed below this sequence; None if unknown
        self.below_floor = False  # the record after the checkpoint is gone from the log
        self.truncated = ""  # why the log is taken to have lost records that another node has
        self.mode: Mode = "normal"
        self.own_last = 0
        """The sequence of this node's last write."""
        self._migration: Migration | None = None
        self._domain = domain
        self._logs = logs
        self._store = store
        self._spec = spec
        self._node_id = node_id
        self._clock = clock
        self._position = self.checkpoint.position
        self._end: transaction.End | None = None  # saves the next batch from reading it again
        # Small writes share one commit (the store's `group`). If it fails, the copy is back here.
        self._before_group = self.checkpoint
        store.on_undone = self._on_group_undone
        self._waiters = Waiters()
        self._watched: dict[str, list[list[Outcome]]] = {}
        self._work = asyncio.Event()
        self._committing = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None
        self._follower: Follower | None = None
        self._paused = self._loaded = self._has_tried_once = self._stopped = False
        # Where the log began at the last check, and below which sequence the stored notifications
        # for seats (wakes) are deleted.
        self._checked_first = self._wakes_floor = 0
        # Each is empty, or says why the copy cannot go on.
        # `_wrong_stream`: the broker's log is not the one that the copy was built from.
        # `_halted`: a record that decides whether later ones count cannot be read.
        # `_foreign`: the log continues another node's copy.
        # `_problem`: the last error, which is retried. `_corrupt`: the file must be replaced.
        self._wrong_stream = self._halted = self._foreign = self._problem = self._corrupt = ""
        self._logged_problem = ""
        self._failing_since: float | None = None
        self._busy_since: float | None = None
        self._silent_since: float | None = None
        self._follow_start_times: deque[float] = deque(maxlen=MAX_QUICK_FOLLOWS)

    async def start(self, within_s: float) -> None:
        """Return after the first attempt to open the file and follow the log."""
        self._task = asyncio.create_task(self._run(), name=f"applier of {self._domain.name}")
        await self._waiters.until(lambda: self._has_tried_once, within_s)

    async def stop(self) -> None:
        if self._stopped:
            return
        self._stopped = True
        await cancel_and_wait(self._task)
        self._loaded = False
        self.doubt()
        self._problem = "the node is stopping"
        try:
            await self._unfollow()
        finally:
            await self._store.close()

    # -- what readers and writers ask ---------------------------------------------------

    @property
    def reached(self) -> Offset:
        return (self.checkpoint.generation, max(self.checkpoint.seq, self.progress.reached))

    def health(self) -> Health:
        now = self._clock.monotonic()
        at = self.checkpoint
        since = self._busy_since if self._failing_since is None else self._failing_since
        stalled = since is not None and now - since >= STALLED_S
        return Health(
            position=self._position,
            reached=self.reached[1],
            lag=self.progress.lag(now),
            following=self.progress.following,
            evicted=self._node_id in at.evicted,
            floor=self.floor,
            below_floor=self.below_floor,
            wrong_stream=self._wrong_stream or self._foreign,
            truncated=self.truncated,
            halted=self._halted,
            stalled=(self._problem or "a commit does not end") if stalled else "",
            closed=not self._loaded,
            problem=self._problem,
            retained=at.retained,
            scope_unknown=at.scope_unknown,
            mode=self.mode,
        )

    async def wait_for(self, offset: Offset, within_s: float) -> bool:
        """Whether the copy reaches a position in time. Ends early if it no longer can."""
        if self.reached >= offset:
            return True
        await self._waiters.until(lambda: self.reached >= offset or self._is_blocked(), within_s)
        return self.reached >= offset

    def has_own_writes(self, last: float = math.inf) -> bool:
        """Whether the copy is following the log and has applied all of this node's writes.

        With `last`, writes after that sequence are not required.
        """
        return self.progress.following and self.reached[1] >= min(last, self.own_last)

    async def wait_for_own_writes(self, within_s: float) -> bool:
        """Wait until the copy has what this node has written so far. Return whether it has."""
        last = self.own_last
        await self._waiters.until(lambda: self.has_own_writes(last) or self._is_blocked(), within_s)
        return self.has_own_writes(last)

    @contextlib.contextmanager
    def watching(self, op_id: str) -> Iterator[list[Outcome]]:
        """Collect the outcomes of an operation's records, which may precede the broker's answer."""
        outcomes: list[Outcome] = []
        self._watched.setdefault(op_id, []).append(outcomes)
        try:
            yield outcomes
        finally:
            if others := [one for one in self._watched.pop(op_id) if one is not outcomes]:
                self._watched[op_id] = others

    # -- what they, and the heartbeat, report ---------------------------------------------

    def changed(self) -> None:
        """Wake the waiting callers and the background task, to look at the state again."""
        self._waiters.check()
        self._work.set()

    def doubt(self) -> None:
        """Drop the follower. The next one starts at the checkpoint, after the check."""
        self.progress.restart(self.checkpoint.seq)
        self.changed()

    def acknowledge_barrier(self, seq: int, epoch: int) -> None:
        self.progress.acknowledge(seq, epoch)
        self._waiters.check()

    def read_failed(self, error: BaseException) -> None:
        """Note the error of a read. If it shows that the file is corrupt, the file is replaced."""
        if is_corrupt(error) and self._loaded:
            self._corrupt = str(error)
            self.doubt()

    def set_log_state(self, state: LogState) -> None:
        """Note the log's current extent, and drop a follower that has fallen silent."""
        now = self._clock.monotonic()
        self.progress.read_state(state, now)
        if self._paused or not self.progress.following or not self.progress.unheard():
            self._silent_since = None
        elif self._silent_since is None:
            self._silent_since = now
        elif now - self._silent_since >= SILENCE_S:
            self.doubt()

    async def set_wrong_stream(self, detail: str) -> None:
        """Store why the broker's log is not this copy's log. An empty `detail` clears that."""
        if detail == self._wrong_stream:
            return
        self._wrong_stream = detail
        self.doubt()
        if detail:
            log.error("state_log_wrong_stream", domain=self._domain.name, problem=detail)
        with contextlib.suppress(*transaction.FAULTS):  # `_follow` writes it again
            await self._save(self.checkpoint.identity)

    async def adopt(self, path: Path) -> Checkpoint:
        """Replace the copy by the snapshot at `path`, and return the snapshot's checkpoint."""
        async with self._committing:
            try:
                await self._open()
                await self._store.replace_by(path)
                await self._load()
            except UnusableFile:
                raise
            except BaseException:
                self._loaded = False  # the file may have changed
                self.doubt()
                raise
            self.below_floor = False
            self._wrong_stream = ""
            self._wakes_floor = 0
            self.doubt()
        return self.checkpoint

    # -- the task ---------------------------------------------------------------------

    def _is_blocked(self) -> bool:
        """Whether the copy cannot advance for now, so that waiting for it is pointless."""
        stuck = self._halted or self._foreign or self._wrong_stream
        return bool(stuck) or self.below_floor or self._stopped

    async def _run(self) -> None:
        backoff = Backoff(FIRST_RETRY_S, LAST_RETRY_S)
        waits = backoff.waits()
        while True:
            self._work.clear()
            try:
                has_finished = await self._step()
                self._failing_since = None
            except Exception as error:
                self._note_failure(error)
                has_finished = False
            if not self._has_tried_once:
                self._has_tried_once = True
                self._waiters.check()
            if has_finished:
                waits = backoff.waits()
                self._problem = ""
                await self._work.wait()
                continue
            # A new epoch, as after an adoption or a cleared `wrong_stream`, cuts the delay short.
            epoch = self.progress.epoch
            delay = next(waits)
            await self._waiters.until(lambda: self.progress.epoch != epoch, delay)  # noqa: B023

    async def _step(self) -> bool:
        """Do all that can be done now. Return False if it must be tried again later."""
        if self._corrupt or not self._loaded:
            async with self._committing:
                await self._open()
                await self._load()
        if not self.progress.following:
            await self._unfollow()
            if self._halted or self._foreign:
                return True
            if not await self._follow():
                return False
        while self.progress.gaps or self.progress.waiting:
            await (self._check_gaps() if self.progress.gaps else self._commit())
        if (floor := self.floor or 0) > self._wakes_floor:
            await self._store.write(lambda db: schema.delete_wakes(db, floor))
            self._wakes_floor = floor
        if self._migration is not None:
            await self._migrate()
        return True

    async def _migrate(self) -> None:
        """Run one step of the domain's migration. New records are committed between the steps."""
        async with self._committing:
            if self._migration is not None and await self._store.write(self._migration.step):
                self._migration = None
        self._work.set()

    def _note_failure(self, error: Exception) -> None:
        """Log a new problem once. An error that a peer caused does not count towards `stalled`."""
        problem = str(error) or type(error).__name__
        is_peers_fault = isinstance(error, CrewletError) and error.blame == "peer"
        if not self._problem:
            self._logged_problem = ""
        if problem != self._logged_problem and not is_brief(error):
            self._logged_problem = problem
            expected = isinstance(error, (CrewletError, *transaction.FAULTS))
            name = self._domain.name
            log.warning("state_log_retrying", domain=name, problem=problem, exc_info=not expected)
        self._problem = problem
        if is_corrupt(error):
            self._corrupt = problem
        elif self._failing_since is None and not is_peers_fault:
            self._failing_since = self._clock.monotonic()

    async def _open(self) -> None:
        """Open the file. A corrupt one is set aside, and an empty copy takes its place."""
        if not self._corrupt:
            try:
                await self._store.open()
            except transaction.FAULTS as error:
                if not is_corrupt(error):
                    raise
                self._corrupt = str(error)
            else:
                return
        log.error("state_log_file_corrupt", domain=self._domain.name, problem=self._corrupt)
        self._loaded = False
        self.doubt()
        await self._store.set_aside()
        self._corrupt = ""
        await self._store.open()

    async def _load(self) -> None:
        """Start from the file's checkpoint.

        First apply the retained records (stored, but not applied) that this version can now apply.
        """
        batch = await self._store.write(lambda db: transaction.apply_retained(db, self._domain))
        self._wrong_stream = self._wrong_stream or batch.checkpoint.wrong_stream
        self._loaded = True
        self._migration = Migration(self._domain) if self._domain.migrate else None
        self.progress.restart(batch.checkpoint.seq)
        self._publish(batch)

    async def _save(self, identity: str) -> None:
        """Store the log's identity and `wrong_stream` in the file, if either has changed."""

        def save(db: apsw.Connection) -> Checkpoint:
            db.execute("UPDATE log_checkpoint SET identity = ?, wrong_stream = ?", values)
            return schema.checkpoint(ReadTables(db))

        async with self._committing:
            # An adoption may have ended meanwhile, and a copy with records keeps its identity.
            at = self.checkpoint
            values = (at.identity if at.seq else identity, self._wrong_stream)
            if self._loaded and values != (at.identity, at.wrong_stream):
                self.checkpoint = await self._store.write(save)

    async def _follow(self) -> bool:
        """Check the log and start a follower. Return False if a retry should wait for a backoff."""
        now = self._clock.monotonic()
        self._follow_start_times.append(now)
        if (
            len(self._follow_start_times) == MAX_QUICK_FOLLOWS
            and now - self._follow_start_times[0] < FIRST_RETRY_S
        ):
            await asyncio.sleep(FIRST_RETRY_S)
        epoch = self.progress.epoch
        try:
            # A copy with records does not create a missing log: it would be another one.
            if self.checkpoint.seq:
                state = await self._logs.state(self._domain.stream)
            else:
                state = await self._logs.ensure(self._spec)
        except LogMissing:
            if not self.checkpoint.seq:
                raise
            await self.set_wrong_stream("the stream no longer exists")
            return False
        may_follow = await self.check()
        await self._save(state.identity)
        if not may_follow or self._is_blocked():
            return False
        if epoch != self.progress.epoch:
            self._work.set()  # the check was about an earlier state
            return True
        self._checked_first = state.first
        self._paused = False
        self._silent_since = None
        self.own_last = min(self.own_last, state.last)
        self.progress.follow(state, self._clock.monotonic())
        try:
            self._follower = await self._logs.follow(
                self._domain.stream,
                self.checkpoint.seq,
                lambda entries, pending: self._on_records(epoch, entries, pending),
                lambda: self.doubt() if epoch == self.progress.epoch else None,
            )
            unchanged = await self._is_log_unchanged()
        except BaseException:
            self.progress.restart(self.checkpoint.seq)
            raise
        if not unchanged:
            self.doubt()
        self._waiters.check()
        return unchanged

    async def _is_log_unchanged(self) -> bool:
        """Whether the log still has the record at the checkpoint, or passes `check` again.

        A running follower reports a restore of the broker from a backup. It would miss a restore
        between the first check and its own start. No record is applied before this has returned.
        """
        at = self.checkpoint
        if not at.seq:
            return True
        record = await self._logs.at(at.stream, at.seq)
        return (record is not None and record.at_us == at.at_us) or await self.check()

    async def _unfollow(self) -> None:
        follower = self._follower
        self._follower = None
        if follower is not None:
            with contextlib.suppress(LogError):
                await follower.close()

    def _on_records(self, epoch: int, entries: Sequence[LogEntry], pending: int) -> None:
        """Queue the records that the follower of `epoch` delivered, unless it was dropped."""
        if epoch != self.progress.epoch:
            return
        self._silent_since = None
        if not self.progress.hear(entries, pending, self._clock.monotonic()):
            self.doubt()
            return
        self._apply_backpressure()
        self._waiters.check()
        if self.progress.waiting or self.progress.gaps:
            self._work.set()

    def _apply_backpressure(self) -> None:
        """Pause the follower when the queue is full, and resume it when the queue is half empty."""
        load = max(
            len(self.progress.waiting) / MAX_WAITING,
            self.progress.waiting_bytes / MAX_WAITING_BYTES,
        )
        if self._follower is not None and (load < 0.5 if self._paused else load >= 1):
            self._paused = not self._paused
            (self._follower.pause if self._paused else self._follower.resume)()

    async def _check_gaps(self) -> None:
        """Find out why the follower skipped sequences, and go on if no record was lost.

        A barrier is a record that changes no data, and old ones are purged from the log, so their
        gaps are harmless. But if the log now begins after a gap, a trim may have removed real
        records.
        """
        epoch = self.progress.epoch
        count = len(self.progress.gaps)
        start = self.progress.gaps[0]
        try:
            first = (await self._logs.state(self._domain.stream)).first
        except LogMissing:
            self.doubt()
            return
        if epoch != self.progress.epoch:
            return
        if first > max(start, self._checked_first):
            self.doubt()
            return
        self.progress.close_gaps(count)
        self._waiters.check()
        await self._commit()  # before the next gaps, or a steady stream of them would starve it

    async def _commit(self) -> None:
        """Apply the next batch of waiting records in one write."""
        async with self._committing:
            epoch = self.progress.epoch
            entries = self.progress.batch(BATCH_RECORDS)
            if not entries:
                return
            monotonic = self._clock.monotonic
            began = self._busy_since = monotonic()
            write = self._store.write
            limit_s = BATCH_S
            if len(entries) <= SMALL_RECORDS and self.progress.waiting_bytes <= SMALL_BYTES:
                write = self._store.write_small
                limit_s = SMALL_S
            if not self._store.group.is_open:
                self._before_group = self.checkpoint
            try:
                batch = await write(
                    lambda db: transaction.apply_batch(
                        db, self._domain, entries, lambda: monotonic() - began > limit_s, self._end
                    )
                )
            finally:
                self._busy_since = None
            self._problem = ""
            self._failing_since = None
            if epoch == self.progress.epoch and not batch.halted and not batch.foreign:
                self.progress.commit(batch.records, monotonic() - began)
                self._apply_backpressure()
            else:
                self.progress.restart(batch.checkpoint.seq)
                self._work.set()
            self._publish(batch)

    def _on_group_undone(self, error: Exception) -> None:
        """Go back to the checkpoint before a group of writes whose shared commit failed.

        The next follower delivers their records again.
        """
        self._note_failure(error)
        self.progress.restart(self._before_group.seq)
        self._publish(Batch(checkpoint=self._before_group))
        self._work.set()

    def _publish(self, batch: Batch) -> None:
        """Take over the batch's checkpoint, and tell the watchers, waiters and listeners."""
        before = self.checkpoint
        self.checkpoint = batch.checkpoint
        self._position = batch.checkpoint.position
        self._end = batch.end
        self._halted = batch.halted
        self._foreign = batch.foreign
        self._report(batch, before)
        if self._watched:
            for outcome in batch.outcomes:
                for outcomes in self._watched.get(outcome.op, ()):
                    outcomes.append(outcome)
        self._waiters.check()
        for listener in list(self.listeners):
            try:
                listener()
            except Exception:
                log.exception("state_log_listener_failed", domain=self._domain.name)

    def _report(self, batch: Batch, before: Checkpoint) -> None:
        name = self._domain.name
        at = batch.checkpoint
        for offset, error in batch.failures.items():
            position = str(Position(at.stream, *offset))
            log.error("state_log_apply_failed", domain=name, position=position, exc_info=error)
        if batch.strays:
            position = str(Position(at.stream, *batch.strays[0]))
            count = len(batch.strays)
            log.warning("state_log_stray_skipped", domain=name, position=position, count=count)
        if at.retained and not before.retained:
            first = str(at.first_retained)
            reason = at.retained_because
            log.warning("state_log_record_retained", domain=name, position=first, reason=reason)
        if batch.halted or batch.foreign:
            log.error("state_log_halted", domain=name, problem=batch.halted or batch.foreign)
