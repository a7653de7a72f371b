"""`LogKeeper` periodically checks one node's copy of a state log, and reports its position.

Each such round is a heartbeat. The positions of all nodes decide how far the log may be trimmed;
the floor is the sequence below which records may be gone. If the copy can no longer follow the log,
the keeper replaces it by another node's snapshot, which is called adoption.

A check's `action` is `follow` (go on applying records), `adopt`, or `wrong_stream` (the log is not
the one that the copy was made from). Its `finding` names the cause, such as `trimmed`.
"""

import asyncio
import contextlib
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from actors.machines.retry_policy import Backoff
from actors.ports import Clock
from actors.tasks import cancel_and_wait
from crewlet.broker.coordination.store import Conflict
from crewlet.broker.logs import LogError, LogMissing
from crewlet.broker.port import CompanyBroker, Subscription
from crewlet.common.chores import Chore
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.identity import Verdict, after_finding, is_unused
from crewlet.storage.statelog.reads import Mode
from crewlet.storage.statelog.retention.adoption import Adoption
from crewlet.storage.statelog.retention.files import SnapshotFolder
from crewlet.storage.statelog.retention.inspection import Inspection, inspect_log
from crewlet.storage.statelog.retention.rows import RetentionRows, now_us
from crewlet.storage.statelog.retention.transfer import Offer, SnapshotServer, subject_of
from crewlet.storage.statelog.schema import Checkpoint
from crewlet.storage.statelog.trim import HEARTBEAT_S, NodePosition, floor_of

RETRY_S: Final = 2.0
CONFIRM_S: Final = 1.0
"""The pause before a new fault is checked again. A deposed leader reports an old end of the log."""

_MISSING: Final = Verdict("wrong_stream", "recreated", "the stream no longer exists")


class LogKeeper:
    """Checks one replica. Build it before the replica starts, and start it afterwards.

    `folder` holds the replica's file; None for a replica in memory. Hold `lock` to keep the copy
    from being checked or replaced.
    """

    def __init__(
        self,
        replica: Replica,
        broker: CompanyBroker,
        *,
        clock: Clock,
        folder: Path | None = None,
        mode: Mode = "normal",
    ) -> None:
        self.replica = replica
        self.clock = clock
        self.rows = RetentionRows(broker.store)
        self.scratch = SnapshotFolder(folder, replica.domain.name)
        self.adoption = Adoption(replica, broker, self.scratch, clock, self._swap)
        self.lock = asyncio.Lock()
        self.verdict = Verdict("follow")
        self._broker = broker
        self._folder = folder
        self._domain = replica.domain.name
        self._server = SnapshotServer(self._offer, replica.snapshot, self.scratch)
        self._served: Subscription | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._beat_due = asyncio.Event()  # set to run a heartbeat at once
        self._needs_adoption = asyncio.Event()  # set while the copy needs an adoption
        self._flushed: Checkpoint | None = None
        self._floor_unreadable_since: float | None = None  # since when the floor could not be read
        self._problem = ""
        self._had_records = False  # this copy, or this node's last report, had a record
        self._purged = 0  # the sequence of the last record that deleted something for good
        replica.check = self._may_follow
        replica.set_floor(None)
        replica.set_mode(mode)

    async def start(self) -> None:
        self.scratch.clear()
        beat = Chore(
            f"heartbeat {self._domain}",
            self._try_heartbeat,
            self._heartbeat_every_s,
            wake=self._beat_due,
        )
        adopt = Chore(
            f"adoption {self._domain}", self._adopt_when_needed, 0, runs_until_cancelled=True
        )
        self._tasks = [self.replica.chores.create_task(chore) for chore in (beat, adopt)]

    async def stop(self) -> None:
        await cancel_and_wait(*self._tasks)
        if self._served is not None:
            await self._served.close()
        await self._server.stop()
        self.scratch.clear()

    async def beat(self) -> None:
        """Check the log and report this node's position. Raises one of FAILURES."""
        try:
            await self._check()
        except LogMissing:
            if self.replica.checkpoint.seq:
                self.verdict = _MISSING
                self.replica.set_floor(0)
                await self.replica.set_wrong_stream(_MISSING.detail)
        await self._report()

    def position(self) -> NodePosition:
        """Return the row that tells other nodes how far this copy is, and what is wrong with it."""
        at = self.replica.checkpoint
        health = self.replica.health()
        finding = self.verdict.finding
        error = self.verdict.detail
        if health.wrong_stream and not finding:  # from the file, or found by the applier
            finding = "other_record"
            error = health.wrong_stream
        if self.verdict.action == "adopt" and self.adoption.state:
            error = f"{error}; {self.adoption.state}"
        elif self.verdict.action == "wrong_stream":
            error += (
                "; bring the right broker back, or run "
                f"`crewlet retention re-anchor {self._domain}` on the node with the newest copy"
            )
        elif at.scope_unknown and not error:
            error = (
                "the envelope of a record cannot be read; upgrade this node, or, if no newer "
                f"version wrote it, give it up with `crewlet retention re-anchor {self._domain}`"
            )
        return NodePosition(
            node=self.replica.node_id,
            identity=at.identity,
            generation=at.generation,
            seq=at.seq,
            applied_through=at.applied_through,
            version=self.replica.domain.version,
            at_us=now_us(self.clock),
            lag=None if health.lag is None else health.lag.records,
            retained=at.retained,
            bytes=self.replica.size(),
            purged=self._purged,
            finding=finding,
            error=error or health.halted or health.problem or health.truncated or self._problem,
            mode=health.mode,
            evicted=tuple(sorted(at.evicted)),
        )

    async def _report(self) -> None:
        with contextlib.suppress(CrewletError):  # a closed copy must still report
            self._purged = await self.replica.last_purge()
        at = self.replica.checkpoint
        position = self.position()
        if at != self._flushed:
            # The trim relies on this position, so a power cut must not take the file back.
            await self.replica.flush()
            self._flushed = at
        await self.rows.report(self._domain, position)

    # -- the check ----------------------------------------------------------------------

    async def _may_follow(self) -> bool:
        await self._check()
        return self.verdict.action == "follow"

    async def _check(self) -> None:
        async with self.lock:
            try:
                at, found = await self._inspect()
                if self._is_new_fault(found):
                    await asyncio.sleep(CONFIRM_S)
                    at, found = await self._inspect()
            except StoreUnavailable:
                await self._on_floor_unreadable()
                raise
            self._floor_unreadable_since = None
            await self._apply_inspection(at, found)

    async def _inspect(self) -> tuple[Checkpoint, Inspection]:
        """Compare the copy with the log. Return the checkpoint that was used, and the result."""
        at = self.replica.checkpoint
        node = self.replica.node_id
        rows = await self.rows.positions(self._domain)
        own_row = next((row for row in rows if row.node == node), None)
        self._had_records |= bool(at.seq or (own_row and own_row.seq))
        if own_row is None or (own_row.generation, own_row.seq) > at.position.offset:
            # Report before the floor is read. The trim does the opposite, so either this node sees
            # the new floor, or the trim sees this node and keeps its records.
            await self._report()
        peers = [row for row in rows if row.node != node]
        inspection = await inspect_log(self.replica.logs, self.rows, self._domain, at, peers)
        if inspection.verdict.finding == "trimmed" and not self._had_records:
            # An empty copy cannot replay a log that lacks its start. But if no node ever had a
            # record, nothing is lost: an append that fails on a full disk also leaves a gap.
            stored, revision = await self.rows.floor(self._domain)
            if is_unused(floor := floor_of(stored, inspection.state.identity), peers):
                # As with purged barriers, the floor tells every later copy that the gap is no loss.
                floor = replace(
                    floor, barriers_below=max(floor.barriers_below, inspection.state.first)
                )
                with contextlib.suppress(Conflict):
                    await self.rows.publish(self._domain, floor, revision)
                inspection = await inspect_log(
                    self.replica.logs, self.rows, self._domain, at, peers
                )
        return at, inspection

    def _is_new_fault(self, found: Inspection) -> bool:
        """Whether the inspection found a wrong or truncated log that the replica is unaware of."""
        health = self.replica.health()
        if found.verdict.action == "wrong_stream":
            return not health.wrong_stream
        return bool(found.truncated) and not health.truncated

    async def _on_floor_unreadable(self) -> None:
        """Mark the floor as unknown once it has been unreadable for a whole heartbeat.

        The last known floor stays while the log is unreachable too. No records arrive then, so the
        copy stays a prefix of the log, which stale reads may use.
        """
        try:
            await self.replica.logs.state(self.replica.domain.stream)
        except LogError:
            self._floor_unreadable_since = None
            return
        if self._floor_unreadable_since is None:
            self._floor_unreadable_since = self.clock.monotonic()
        elif self.clock.monotonic() - self._floor_unreadable_since >= HEARTBEAT_S:
            self.replica.set_floor(None)

    async def _apply_inspection(self, at: Checkpoint, inspection: Inspection) -> None:
        """Pass an inspection's result to the replica, and start an adoption if it calls for one."""
        replica = self.replica
        verdict = inspection.verdict
        # An operator has made another node's copy the log's history, so these rows are outdated.
        overtaken = verdict.finding == "re_anchored" and at.seq > 0
        if verdict.action == "wrong_stream" or overtaken:
            await replica.set_wrong_stream(verdict.detail)
        elif verdict.proven or not at.seq:  # the copy is shown to fit the log, or is empty
            await replica.set_wrong_stream("")
        else:  # this check proves nothing, so what an earlier one found still counts
            verdict = after_finding(
                replica.checkpoint.wrong_stream, verdict, at.seq, inspection.floor
            )
        # A floor of another history must not make this copy delete its wakes.
        replica.set_floor(inspection.floor.seq if verdict.action == "follow" else 0)
        replica.set_below_floor(verdict.action == "adopt" and not overtaken)
        replica.set_log_state(inspection.state)
        replica.unsaved = inspection.floor.unsaved
        replica.set_truncated(inspection.truncated)
        if verdict.finding != self.verdict.finding:
            self._beat_due.set()
        self.verdict = verdict
        if verdict.action == "adopt":
            self._needs_adoption.set()

    async def _try_heartbeat(self) -> None:
        try:
            if self._served is None:
                subject = subject_of(self._domain, self.replica.node_id)
                self._served = await self._broker.serve(subject, self._server.answer)
            await self.beat()
        except Exception as error:
            self._problem = f"its last heartbeat failed: {error}"
            raise
        self._problem = ""

    def _heartbeat_every_s(self) -> float:
        return RETRY_S if self._problem else HEARTBEAT_S

    # -- adoption -----------------------------------------------------------------------

    async def _adopt_when_needed(self) -> None:
        """Wait until the copy needs a snapshot, then try to adopt one until it no longer does."""
        await self._needs_adoption.wait()
        for wait_s in Backoff(RETRY_S, HEARTBEAT_S).waits():
            if self.verdict.action != "adopt" or await self.adoption.attempt():
                break
            await asyncio.sleep(wait_s)
        self._needs_adoption.clear()

    async def _swap(self, path: Path) -> None:
        """Install the snapshot at `path`. First save the old copy, if it diverged from the log."""
        async with self.lock:
            if self.verdict.action != "adopt":  # an operator has re-anchored this copy meanwhile
                return
            at = self.replica.checkpoint
            overtaken = self.verdict.finding == "re_anchored"
            if (overtaken or at.wrong_stream) and at.seq and self._folder is not None:
                # These rows may hold work that the log has given up.
                suffix = "" if overtaken else f".record-{at.seq}"
                backup_name = f"{self._domain}.generation-{at.generation}{suffix}.db"
                await self.replica.snapshot(self._folder / backup_name)
            await self.install(path)

    async def install(self, path: Path) -> None:
        """Replace the copy by a snapshot that fits the log. The caller holds `lock`."""
        await self.replica.adopt(path)
        self.verdict = Verdict("follow")
        self._beat_due.set()
        await self._report()

    def _offer(self) -> Offer | None:
        """Describe the snapshot that this node can give. None if its copy is empty or unfit."""
        own = self.position()
        health = self.replica.health()
        if own.finding or health.closed or not own.seq:
            return None
        return Offer(
            node=own.node,
            identity=own.identity,
            generation=own.generation,
            seq=own.seq,
            version=own.version,
        )
