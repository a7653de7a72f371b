"""The following half of a core node: identity check, heartbeat, applying and adoption."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import Final

from crewlet.broker.logs import LogEntry, LogError, LogState
from crewlet.errors import StoreUnavailable
from crewlet.storage.statelog import identity, trim
from crewlet.storage.statelog.fold import Outcome
from crewlet.storage.statelog.position import Mark
from crewlet.storage.statelog.progress import Progress
from crewlet.storage.statelog.reads import Health
from crewlet.storage.statelog.retention.rows import Hold, RetentionRows
from crewlet.testing.statelog.registers import NAME
from crewlet.testing.statelog.simulation.links import FaultyFollower
from crewlet.testing.statelog.simulation.machine import Machine
from crewlet.testing.statelog.simulation.model import STREAM, Copy
from crewlet.testing.statelog.simulation.steps import Parked, Steps
from crewlet.testing.statelog.simulation.world import BARRIER

HEARTBEAT_S: Final = 25.0
"""Longer than the product's, because heartbeats are a large part of a run's cost."""

RETRY_S: Final = 4.0
FAILURES: Final = (LogError, StoreUnavailable)


class CoreApplier:
    """The state of one process. `disk` lists the committed copies, and `peers` all processes."""

    def __init__(
        self,
        machine: Machine,
        steps: Steps,
        disk: list[Copy],
        peers: Callable[[], Iterable[CoreApplier]],
    ) -> None:
        self.life, self.version, self.node = machine.life, machine.version, machine.name
        self.progress = Progress(BARRIER)
        self.outcomes: dict[int, Outcome] = {}
        self.verdict = identity.Verdict("follow")
        self.own_last = 0
        self.rows = RetentionRows(machine.store)
        self._world, self._audit, self._logs = machine.world, machine.audit, machine.logs
        self._steps, self._disk, self._peers = steps, disk, peers
        self._parked: Parked = []
        self._follower: FaultyFollower | None = None
        self._floor: int | None = None
        self._truncated = self._halted = self._foreign = ""
        self._checked_first, self._floor_read_s = 0, 0.0
        self._applying = self._due = False
        self._beats: Parked = []
        self.install(disk[-1])
        steps.spawn(self._beat_forever(), self.life)

    @property
    def reached(self) -> Mark:
        return max(self.copy.mark, (self.copy.mark[0], self.progress.reached))

    def health(self) -> Health:
        verdict = self.verdict
        wrong = verdict.action == "wrong_stream" or verdict.finding == "re_anchored"
        return Health(
            position=self.copy.position,
            reached=self.reached[1],
            lag=self.progress.lag(self._steps.time()),
            following=self.progress.following,
            evicted=self.node in self.copy.evicted,
            floor=self._floor,
            below_floor=verdict.finding == "trimmed",
            wrong_stream=verdict.detail if wrong else self._foreign,
            truncated=self._truncated,
            halted=self._halted,
            retained=len(self.copy.retained),
        )

    async def until(self, ready: Callable[[], object], within_s: float) -> bool:
        return await self._steps.until(ready, self._parked, within_s)

    async def wait_for(self, mark: Mark, within_s: float) -> bool:
        """Ends early if the copy cannot go on, so no wait outlasts the copy that it began on."""
        await self.until(lambda: self.reached >= mark or self._is_blocked(), within_s)
        return self.reached >= mark

    def _is_blocked(self) -> bool:
        return bool(self._halted or self._foreign) or self.verdict.action != "follow"

    def changed(self) -> None:
        self._steps.wake(self._parked)

    def doubt(self) -> None:
        if self._follower is not None:
            self._follower.end()
        self.progress.restart(self.copy.mark[1])
        self._due = True
        self._steps.wake(self._beats)
        self.changed()

    def install(self, copy: Copy) -> None:
        """Start from a file or a snapshot, after applying the retained records that can be."""
        if copy.retained:
            copy = copy.clone()
            copy.retry_retained(self.version)
            self._world.note(
                "node.retained_again" if copy.retained else "node.caught_up", self.node
            )
        self.verdict, self._halted, self._foreign = identity.Verdict("follow"), "", ""
        self._commit(copy)
        self.doubt()

    def _commit(self, copy: Copy) -> None:
        self.copy = copy
        self._disk.append(copy)
        rows = None if copy.retained else copy.rows
        self._audit.committed(self.node, copy.mark, copy.at_us, copy.values, rows)
        self.changed()

    def _heard(self, entries: Sequence[LogEntry], pending: int) -> None:
        if not self.progress.hear(entries, pending, self._steps.time()):
            self.doubt()
            return
        self.changed()
        if (self.progress.waiting or self.progress.gaps) and not self._applying:
            self._applying = True
            self._steps.spawn(self._apply(), self.life)

    async def _apply(self) -> None:
        progress = self.progress
        while progress.waiting or progress.gaps:
            self._world.step(self.node)
            if not self.life.alive or self._world.disk_fails(self.node):
                await self._steps.sleep(RETRY_S)
            elif progress.gaps:
                await self._check_gaps()
            else:
                self._apply_batch()
        self._applying = False

    def _apply_batch(self) -> None:
        copy, taken, stop = self.copy.clone(), 0, ""
        for entry in self.progress.batch(100):
            outcome = copy.take(entry, self.version)
            if outcome.verdict in ("halt", "foreign", "retain"):
                self._world.note(f"node.{outcome.verdict}", self.node, outcome.mark)
            if outcome.verdict in ("halt", "foreign"):
                stop = outcome.verdict
                break
            self.outcomes[entry.seq], taken = outcome, taken + 1
        self.progress.commit(taken, 0.001)
        self._commit(copy)
        if stop:
            self._halted, self._foreign = (stop, "") if stop == "halt" else ("", stop)
            self.doubt()

    async def _check_gaps(self) -> None:
        progress = self.progress
        epoch, count, start = progress.epoch, len(progress.gaps), progress.gaps[0]
        try:
            first = (await self._logs.state(STREAM)).first
        except LogError:
            return
        if epoch == progress.epoch and first > max(start, self._checked_first):
            self.doubt()
        elif epoch == progress.epoch:
            progress.close_gaps(count)
            self.changed()

    async def _beat_forever(self) -> None:
        while True:
            self._due, pause_s = False, RETRY_S
            with suppress(*FAILURES):
                await self._beat()
                pause_s = HEARTBEAT_S
            await self._steps.until(lambda: self._due, self._beats, pause_s)

    async def _beat(self) -> None:
        if (found := await self._judge()) is not None:
            await self._act(*found)

    async def _judge(self) -> tuple[LogState, trim.Floor] | None:
        """Register, then read the facts in the order that `identity` demands. None if outdated."""
        copy, epoch = self.copy, self.progress.epoch
        try:
            await self._report()
            peers = [row for row in await self.rows.positions(NAME) if row.node != self.node]
            state = await self._logs.state(STREAM)
            record = await self._logs.at(STREAM, copy.mark[1]) if copy.mark[1] else None
            floor = trim.floor_of((await self.rows.floor(NAME))[0], state.identity)
        except StoreUnavailable:
            if self._steps.time() - self._floor_read_s > HEARTBEAT_S + trim.HEARTBEAT_S:
                self._floor = None
            raise
        self._floor_read_s = self._steps.time()
        if epoch != self.progress.epoch:
            return None
        own = identity.Checkpoint(
            identity=copy.identity, generation=copy.mark[0], seq=copy.mark[1], at_us=copy.at_us
        )
        log = identity.Observed(
            identity=state.identity,
            first=state.first,
            last=state.last,
            at_us=None if record is None else record.at_us,
        )
        earlier = self.verdict.detail if self.verdict.action == "wrong_stream" else ""
        verdict = identity.after_finding(earlier, identity.judge(own, log, floor), own.seq, floor)
        self._due = self._due or verdict.finding != self.verdict.finding
        self.verdict = verdict
        self.changed()
        self._floor = floor.seq
        self._truncated = identity.peer_ahead(own, log, peers, copy.evicted)
        return state, floor

    async def _act(self, state: LogState, floor: trim.Floor) -> None:
        if self.verdict.action != "follow":
            self._world.note(f"node.found.{self.verdict.finding}", self.node, self.verdict.detail)
            if self.progress.following:
                self.doubt()
            if self.verdict.action == "adopt":
                await self._adopt(floor)
        elif self.progress.following:
            self.progress.read_state(state, self._steps.time())
        elif not self._halted and not self._foreign:
            await self._follow(state)

    async def _follow(self, state: LogState) -> None:
        epoch, progress = self.progress.epoch, self.progress
        if not self.copy.mark[1]:
            self.copy = self.copy.clone()
            self.copy.identity = state.identity
        self._checked_first, self.own_last = state.first, min(self.own_last, state.last)
        follower = await self._logs.follow(STREAM, self.copy.mark[1], self._heard, self.doubt)
        follower.pause()
        self._follower = follower
        try:  # the broker may have been restored since the check
            unchanged = not self.copy.mark[1] or await self._is_log_unchanged()
        except FAILURES:
            follower.end()
            raise
        if epoch != progress.epoch or not unchanged:
            self.doubt()
            return
        follower.resume()
        progress.follow(state, self._steps.time())
        self.changed()

    async def _is_log_unchanged(self) -> bool:
        record = await self._logs.at(STREAM, self.copy.mark[1])
        if record is not None and record.at_us == self.copy.at_us:
            return True
        return await self._judge() is not None and self.verdict.action == "follow"

    async def _report(self) -> None:
        row = trim.NodePosition(
            node=self.node,
            identity=self.copy.identity,
            generation=self.copy.mark[0],
            seq=self.copy.mark[1],
            applied_through=self.copy.applied_through,
            finding=self.verdict.finding,
            evicted=tuple(sorted(self.copy.evicted)),
        )
        await self.rows.report(NAME, row)

    async def _adopt(self, floor: trim.Floor) -> None:
        until_us = self._world.stamp_us() + 60 * 10**6
        await self.rows.hold(NAME, Hold(node=self.node, until_us=until_us))
        offers = [
            peer.copy
            for peer in self._peers()
            if peer.life.alive
            and peer.verdict.action == "follow"
            and (peer.copy.identity, peer.copy.mark[0]) == (floor.identity, floor.generation)
            and peer.copy.mark[1] + 1 >= floor.seq
        ]
        await self._steps.sleep(self._world.random.random())
        if offers and self.verdict.action == "adopt":
            self._world.note("node.adopted", self.node)
            self.install(max(offers, key=lambda copy: copy.mark))
        await self.rows.release(NAME, self.node)
