"""One process's connection to the log and the coordination store, with the faults of a network."""

import contextlib
from bisect import bisect_left
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from actors.fleet.lease import Fence
from crewlet.broker import logs
from crewlet.broker.coordination.store import Bucket, Conflict, Entry, Heard, Watch
from crewlet.broker.logs import Appended, LogEntry, LogSpec, LogState, LogUnreachable, NoQuorum
from crewlet.broker.memory.state_logs import StoredLog
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.testing.statelog.simulation.audit import Audit
from crewlet.testing.statelog.simulation.steps import Incarnation
from crewlet.testing.statelog.simulation.world import World

LATE_S: Final = 8.0
"""The longest time that a request is on its way after its caller has given up."""

TIMEOUT_S: Final = 2.0


class Link:
    """The simulated network between the broker and one process (`incarnation`) of a node."""

    def __init__(self, world: World, node: str, incarnation: Incarnation) -> None:
        self.world = world
        self.node = node
        self.incarnation = incarnation

    def delay_s(self) -> float:
        """Return a random one-way delay, which is longer while the node is slow."""
        world = self.world
        slow = ("slow_node", self.node) in world.active
        return (0.3 if slow else 0.01) * world.random.random() ** 2

    @property
    def is_cut(self) -> bool:
        return not self.incarnation.alive or ("cut", self.node) in self.world.active

    async def call[T](
        self, act: Callable[[], T], timeout_error: type[CrewletError], within_s: float = TIMEOUT_S
    ) -> T:
        """Run `act` at the broker. If no answer arrives, raise `timeout_error` after `within_s`.

        `act` may have run even then: its answer can be lost (`lost_ack`), or the request can arrive
        late (`late_request`).
        """
        world = self.world
        sleep = self.world.runtime.sleep
        world.step(self.node)
        fault = "cut" if self.is_cut else self._draw_fault()
        if fault == "late_request":
            world.runtime.later(LATE_S * world.random.random(), lambda: _ignoring_errors(act))
        elif fault not in ("cut", "lost_request"):
            await sleep(self.delay_s())
            try:
                result = act()
            except NoQuorum, StoreUnavailable:
                await sleep(within_s)
                raise
            except CrewletError:
                if fault != "lost_ack":
                    await sleep(self.delay_s())
                    raise
            else:
                world.step(self.node)
                if fault != "lost_ack":
                    await sleep(within_s * world.random.random() if fault else self.delay_s())
                    if self.incarnation.alive:
                        return result
        await sleep(within_s)
        raise timeout_error(f"no answer within {within_s:g} s")

    def _draw_fault(self) -> str:
        """Draw the fault that hits one request. Return its name, or "" for no fault."""
        world = self.world
        roll = 1.0 if world.calm else world.random.random()  # `calm`: faults have ended
        for name, chance in world.plan.chances.items():
            if (roll := roll - chance) < 0:
                world.note(f"fault.{name}", self.node)
                return name
        return ""


def _ignoring_errors(act: Callable[[], object]) -> None:
    with contextlib.suppress(CrewletError):
        act()


class FaultyLogs:
    """`StateLogs` on the in-memory broker's `StoredLog`. The audit sees each append and purge."""

    def __init__(self, link: Link, audit: Audit) -> None:
        self._link = link
        self._world = link.world
        self._node = link.node
        self._audit = audit

    async def ensure(self, spec: LogSpec) -> LogState:
        return await self.state(spec.stream)

    async def append(
        self,
        stream: str,
        subject: str,
        body: bytes,
        *,
        expect: int | None = None,
        message_id: str = "",
        within_s: float = 5.0,
    ) -> Appended:
        world = self._world
        # In a `careless` plan, the broker ignores the sequence that a writer expects.
        expect = None if world.plan.careless else expect

        def store() -> Appended:
            log = self._leader()
            ack = log.append(subject, body, expect, message_id, world.stamp_us(), world.clustered)
            if ack.duplicate:
                world.note("broker.duplicate", self._node, ack.seq)
            else:
                self._audit.truth.stored(log.entries[-1], self._node)
                world.wake_feeds()
            return ack

        return await self._link.call(store, LogUnreachable, within_s)

    async def follow(
        self, stream: str, after: int, heard: logs.Heard, doubt: Callable[[], None]
    ) -> FaultyFollower:
        follower = FaultyFollower(self._link, after, heard, doubt)
        try:
            await self._link.call(self._leader, LogUnreachable)
        except BaseException:
            follower.end()
            raise
        follower.resume()
        return follower

    async def last(self, stream: str, subject: str) -> LogEntry | None:
        return await self._read(lambda log: log.newest.get(subject))

    async def at(self, stream: str, seq: int) -> LogEntry | None:
        def find(log: StoredLog) -> LogEntry | None:
            end = log.index_after(seq)
            return log.entries[end - 1] if end and log.entries[end - 1].seq == seq else None

        return await self._read(find)

    async def first_since(self, stream: str, at_us: int) -> int:
        def find(log: StoredLog) -> int:
            index = bisect_left(log.entries, at_us, key=lambda entry: entry.at_us)
            return log.entries[index].seq if index < len(log.entries) else log.last + 1

        return await self._read(find)

    async def state(self, stream: str) -> LogState:
        return await self._read(lambda log: log.state)

    async def purge(self, stream: str, *, below: int, subject: str = "") -> None:
        def purge() -> None:
            log = self._leader()
            self._audit.purges(below, subject)
            log.purge(below, subject)

        await self._link.call(purge, LogUnreachable)

    async def set_capacity(self, stream: str, max_bytes: int) -> None:
        raise NotImplementedError("the simulated log keeps its capacity")

    async def _read[T](self, find: Callable[[StoredLog], T]) -> T:
        def read() -> T:
            if (old := self._world.old_logs.get(self._node)) is None:
                return find(self._leader())
            self._world.note("fault.stale_log_read", self._node)
            return find(old)

        try:
            return await self._link.call(read, LogUnreachable)
        except logs.LogError:
            self._world.log_missed_at_s[self._node] = self._world.runtime.time()
            raise

    def _leader(self) -> StoredLog:
        """Return the current log. Raises NoQuorum if this node cannot reach a majority."""
        if ("quorum_loss", "") in self._world.active or self._node in self._world.old_logs:
            raise NoQuorum("the log has no majority of its servers")
        return self._world.log


class FaultyFollower:
    """Reports records late and in pieces, and nothing while its node cannot reach the leader."""

    def __init__(
        self, link: Link, after: int, heard: logs.Heard, doubt: Callable[[], None]
    ) -> None:
        self.node = link.node
        self._link = link
        self._world = link.world
        self._after = after
        self._heard = heard
        self._doubt = doubt
        self._open = self._paused = self._new = True
        self._due = False
        link.world.feeds.append(self)
        link.incarnation.at_end.append(self.end)

    def pause(self) -> None:
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        self.wake()

    async def close(self) -> None:
        self.end()

    def end(self) -> None:
        if self._open:
            self._open = False
            self._world.feeds.remove(self)

    def interrupt(self) -> None:
        self.end()
        self._doubt()

    def wake(self) -> None:
        if not self._due:
            self._due = True
            self._world.runtime.later(10 * self._link.delay_s(), self._report)

    def _report(self) -> None:
        world = self._world
        self._due = False
        if not self._open or self._paused or self._link.is_cut or self.node in world.old_logs:
            return
        start = world.log.index_after(self._after)
        most = 0 if self._new else world.random.choice((1, 3, 100, 100))
        entries = world.log.entries[start : start + most]
        pending = len(world.log.entries) - start - len(entries)
        if pending:
            self.wake()
        if entries or self._new:
            self._new = False
            self._after = entries[-1].seq if entries else self._after
            self._heard(entries, pending)


class FaultyStore:
    """The part of the coordination store that the trim and the wake cursor use."""

    def __init__(self, link: Link, audit: Audit) -> None:
        self._link = link
        self._world = link.world
        self._node = link.node
        self._audit = audit

    async def get(self, bucket: Bucket, key: str) -> Entry | None:
        return await self._link.call(lambda: self._readable().get(key), StoreUnavailable)

    async def list(self, bucket: Bucket, prefix: str = "") -> Sequence[Entry]:
        def find() -> Sequence[Entry]:
            return [row for key, row in sorted(self._readable().items()) if key.startswith(prefix)]

        return await self._link.call(find, StoreUnavailable)

    async def create(self, bucket: Bucket, key: str, value: bytes) -> int:
        return await self._write(key, value, 0)

    async def update(self, bucket: Bucket, key: str, value: bytes, revision: int) -> int:
        return await self._write(key, value, revision)

    async def put(self, bucket: Bucket, key: str, value: bytes) -> int:
        return await self._write(key, value, None)

    async def delete(self, bucket: Bucket, key: str) -> None:
        await self._write(key, None, None)

    async def watch(self, bucket: Bucket, prefix: str, heard: Heard) -> Watch:
        raise NotImplementedError("the simulated store has no watches")

    async def record(self, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence) -> None:
        raise NotImplementedError("the simulated store has no leases")

    def _readable(self) -> dict[str, Entry]:
        """Return the rows as this node sees them, which during a fault is an old copy."""
        world = self._world
        if ("store_outage", self._node) in world.active:
            raise StoreUnavailable("the store does not answer")
        if self._node in world.old_rows:
            world.note("fault.stale_store_read", self._node)
        return world.old_rows.get(self._node, world.rows)

    async def _write(self, key: str, value: bytes | None, expected: int | None) -> int:
        """Write a row, or delete it if `value` is None. Return the new revision.

        `expected` is the revision that the row must have: 0 for no row, None for any.
        """
        world = self._world

        def write() -> int:
            if self._readable() is not world.rows:
                raise StoreUnavailable("the store's leader has no majority")
            if expected not in (None, world.rows[key].revision if key in world.rows else 0):
                raise Conflict(f"{key} has changed")
            world.revision += 1
            if value is None:
                world.rows.pop(key, None)
            else:
                world.rows[key] = Entry(key, value, world.revision)
            self._audit.row_written(key, value)
            return world.revision

        return await self._link.call(write, StoreUnavailable)
