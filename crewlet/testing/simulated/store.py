"""The coordination store of one simulated process: each call crosses its connection.

`LinkedStore` is the process's end, which the code under test calls. `StoreSession` is the broker's
end. It runs each call that arrives, and writes leases and completions into the history that the
checkers read.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec
from msgspec import Struct, field

from actors.fleet.lease import Fence, Fenced
from actors.simulation.history import History
from actors.simulation.host import Host
from crewlet.broker.coordination.store import LEASES, LEDGER, Bucket, Conflict, Entry, Heard, Watch
from crewlet.broker.memory.store import MemoryStore, MemoryWatch
from crewlet.errors import StoreUnavailable

TRIES_S: Final = (2.0, 3.0)
"""Deadlines of a write and of its retry under the same id, as in the real client."""

Peek = Callable[[Bucket, str], Entry | None]
Present = Callable[[Bucket], Sequence[Entry]]


class Row(Struct):
    """The fields of a stored lease that the history records."""

    owner: str
    epoch: int
    session: int
    released: bool = False
    about: Mapping[str, str] = field(default_factory=dict)


class _LedgerRowEvent(Struct):
    """The field of a ledger row that the history records."""

    event_id: str


class StoreSession:
    """The broker's end of one process's store calls. It runs them and notes them in the history.

    `real` is the store. `peek` reads a key and `present` a bucket, both without faults. `old`
    returns the stale rows of a deposed leader, if there is one. The next read of each key in
    `unanswered` times out.

    The completions of a seat in `others` go to its callback and not to the history. The callback
    gets the seat, the rows that passed the fence, and whether they were written.
    """

    def __init__(
        self, host: Host, real: MemoryStore, peek: Peek, present: Present, history: History
    ) -> None:
        self.host = host
        self.name = host.name
        self.inc = host.inc
        self.process = host.id
        self.real = real
        self.peek = peek
        self.present = present
        self.history = history
        self.old: Callable[[], Mapping[str, dict[str, Entry]] | None] = lambda: None
        self.watches: list[tuple[MemoryWatch, Callable[[], Sequence[Entry]]]] = []
        self.others: Mapping[str, Callable[[str, Mapping[str, bytes], bool], None]] = {}
        self.unanswered: set[str] = set()
        self._decided: dict[int, Any] = {}  # the result or refusal of each write, by its number

    async def once[T](self, number: int, serve: Callable[[], Awaitable[T]]) -> T:
        """Apply a write once, and repeat its result for a retry."""
        if number not in self._decided:
            try:
                self._decided[number] = await serve()
            except (Conflict, Fenced) as refused:
                self._decided[number] = refused
        decided = self._decided[number]
        if isinstance(decided, Exception):
            raise decided
        return decided  # type: ignore[no-any-return]

    # -- leases ---------------------------------------------------------------------------

    async def write(
        self, bucket: Bucket, key: str, value: bytes, revision: int, sent: float
    ) -> int:
        """Create a key if `revision` is 0, else update it. `sent` is when the process sent this."""
        before = self.peek(bucket, key)
        try:
            if revision:
                written = await self.real.update(bucket, key, value, revision)
            else:
                written = await self.real.create(bucket, key, value)
        except Conflict:
            if bucket is LEASES and key.startswith("seat."):
                self.add("note", seat=key[5:], code="claim_lost")
            raise
        if bucket is LEASES:
            self._note_lease(key, value, before, written, sent)
        elif bucket is LEDGER:  # a completion without a fence
            about = msgspec.json.decode(value, type=_LedgerRowEvent)
            seat = key.partition(".")[0]
            if seat in self.others:
                self.others[seat](seat, {key: value}, True)
            else:
                self.add("complete_ok", seat=seat, msg=about.event_id)
        return written

    def _note_lease(
        self, key: str, value: bytes, before: Entry | None, revision: int, sent: float
    ) -> None:
        """Note a written lease: a node's session, or the grant or release of a seat."""
        kind, _, name = key.partition(".")
        row = msgspec.json.decode(value, type=Row)
        if kind == "node":
            self._note_session(name, row, before, sent)
        elif kind == "seat" and row.released:
            self.add("release", seat=name, fence=revision, dc=row.epoch)
        elif kind == "seat":
            self.add("grant", seat=name, fence=revision, dc=row.epoch, pos=row.session)

    def _note_session(self, name: str, row: Row, before: Entry | None, sent: float) -> None:
        """Note a node's session.

        The code is `heir` if it replaces the unreleased session of another process with the same
        seal, and so the same data folder. Such a process knows that its predecessor is dead.
        """
        if row.released:
            code = "self" if row.owner == self.process else "peer"
            self.history.add("session_over", node=name, dc=row.epoch, code=code)
            return
        previous = None if before is None else msgspec.json.decode(before.value, type=Row)
        seal = row.about.get("seal", "")
        is_takeover = previous is not None and previous.owner != row.owner and not previous.released
        code = (
            "heir"
            if is_takeover and previous and seal and previous.about.get("seal") == seal
            else ""
        )
        self.add("session", dc=row.epoch, sent=sent, code=code)

    # -- completions ----------------------------------------------------------------------

    async def record(self, rows: Mapping[str, bytes], fence: Fence) -> None:
        seat = fence.resource.partition(":")[2]
        if seat in self.others:
            await self._record_other(seat, rows, fence)
            return
        msgs = {
            key: msgspec.json.decode(row, type=_LedgerRowEvent).event_id
            for key, row in rows.items()
        }
        try:
            await self.real.record(LEDGER, rows, fence)
        except Fenced:
            for key in rows:
                self._note_completion("complete_rejected", seat, msgs.get(key, ""), fence)
            raise
        except Conflict as conflict:
            for key in conflict.keys:
                self._note_completion("complete_dup", seat, msgs.get(key, ""), fence)
            raise
        for key in rows:
            self._note_completion("complete_ok", seat, msgs.get(key, ""), fence)

    async def _record_other(self, seat: str, rows: Mapping[str, bytes], fence: Fence) -> None:
        try:
            await self.real.record(LEDGER, rows, fence)
        except Conflict:
            self.others[seat](seat, rows, False)
            raise
        self.others[seat](seat, rows, True)

    def _note_completion(self, kind: str, seat: str, msg: str, fence: Fence) -> None:
        self.add(kind, seat=seat, msg=msg, fence=fence.revision)

    def add(self, kind: str, **fields: object) -> None:
        self.history.add(kind, node=self.name, inc=self.inc, **fields)

    # -- watches --------------------------------------------------------------------------

    def mended(self) -> None:
        """Send all rows to the watches again, because they may have missed changes."""
        for watch, entries in self.watches:
            if watch.open:
                watch.again(entries())


class LinkedStore:
    """`crewlet.coordination.Store` of one process. `unread` counts reads that timed out."""

    def __init__(self, host: Host, office: StoreSession) -> None:
        self._host = host
        self._connection = host.connection
        self._office = office
        self._numbers = 0
        self.unread = 0

    async def get(self, bucket: Bucket, key: str) -> Entry | None:
        async def serve() -> Entry | None:
            old = self._old(bucket)
            return old.get(key) if old is not None else await self._office.real.get(bucket, key)

        if key in self._office.unanswered:
            self._office.unanswered.remove(key)
            await asyncio.sleep(sum(TRIES_S))
            raise _timed_out()
        return await self._read(serve)

    async def list(self, bucket: Bucket, prefix: str = "") -> Sequence[Entry]:
        async def serve() -> Sequence[Entry]:
            old = self._old(bucket)
            if old is None:
                return await self._office.real.list(bucket, prefix)
            return [old[key] for key in sorted(old) if key.startswith(prefix)]

        return await self._read(serve)

    async def keys(self, bucket: Bucket, prefix: str, fence: Fence, most: int) -> set[str] | None:
        async def serve() -> set[str] | None:
            old = self._old(bucket)
            leases = self._old(LEASES)
            if old is None or leases is None:
                return await self._office.real.keys(bucket, prefix, fence, most)
            if all(one.revision < fence.revision for one in leases.values()):  # older than it
                return None
            return {key for key in old if key.startswith(prefix)}

        return await self._connection.ask(serve, _timed_out, read=True)

    def _old(self, bucket: Bucket) -> dict[str, Entry] | None:
        """Return the bucket's stale rows if this process reads from a deposed leader, else None."""
        old = self._office.old()
        return None if old is None or not self._connection.line.mute else old.get(bucket.name, {})

    async def _read[T](self, serve: Callable[[], Coroutine[Any, Any, T]]) -> T:
        try:
            return await self._connection.ask(serve, _timed_out, read=True)
        except StoreUnavailable:
            self.unread += 1
            raise

    async def create(self, bucket: Bucket, key: str, value: bytes) -> int:
        return await self._cas(bucket, key, value, 0)

    async def update(self, bucket: Bucket, key: str, value: bytes, revision: int) -> int:
        return await self._cas(bucket, key, value, revision)

    async def _cas(self, bucket: Bucket, key: str, value: bytes, revision: int) -> int:
        is_lease = bucket is LEASES
        if is_lease:
            await self._crash_point("before_lease_cas")
        sent = self._connection.world.now
        write = partial(self._office.write, bucket, key, value, revision, sent)
        written = await self._write_with_retry(write)
        if is_lease:
            await self._crash_point("after_lease_cas")
            if key.startswith("node.") and key[5:] == self._office.name:
                self._office.add("confirmed", sent=sent)
        return written

    async def put(self, bucket: Bucket, key: str, value: bytes) -> int:
        return await self._write_with_retry(partial(self._office.real.put, bucket, key, value))

    async def delete(self, bucket: Bucket, key: str) -> None:
        await self._write_with_retry(partial(self._office.real.delete, bucket, key))

    async def record(self, bucket: Bucket, rows: Mapping[str, bytes], fence: Fence) -> None:
        await self._crash_point("before_complete")
        write = (
            self._office.record if bucket is LEDGER else partial(self._office.real.record, bucket)
        )
        await self._write_with_retry(partial(write, dict(rows), fence))
        await self._crash_point("after_complete_before_ack")

    async def _write_with_retry[T](self, serve: Callable[[], Awaitable[T]]) -> T:
        """Send a write, and once more after a timeout. The office applies it only once."""
        self._numbers += 1
        once = partial(self._office.once, self._numbers, serve)
        try:
            return await self._connection.ask(once, _timed_out, TRIES_S[0])
        except StoreUnavailable:
            return await self._connection.ask(once, _timed_out, TRIES_S[1])

    async def watch(self, bucket: Bucket, prefix: str, heard: Heard) -> Watch:
        """Updates have their own ordered channel. The call returns after the initial rows."""
        listening = FaultyWatch(self._host, heard)

        async def serve() -> None:
            try:
                watch = await self._office.real.watch(bucket, prefix, listening.on_entry)
            except StoreUnavailable:
                return  # no reply, so the caller times out
            self._office.watches.append((watch, partial(self._office.present, bucket)))
            listening.begun = True
            self._connection.push(listening.ready)

        self._connection.send(lambda: self._connection.world.create_task(serve()))
        try:
            async with asyncio.timeout(sum(TRIES_S)):
                await listening.initial_rows
        except TimeoutError:
            listening.open = False
            raise _timed_out() from None
        return listening

    async def _crash_point(self, name: str) -> None:
        """Pass a named crash point. If the process is to end there, never return."""
        if self._host.point(name):
            await self._connection.process.create_future()


class FaultyWatch:
    """A watch in its process, with the host's watch faults applied."""

    def __init__(self, host: Host, heard: Heard) -> None:
        self._host = host
        self._connection = host.connection
        self._heard = heard
        self.open = True
        self.begun = False  # the existing rows are sent
        self.initial_rows: asyncio.Future[None] = host.connection.process.create_future()

    def on_entry(self, entry: Entry) -> None:
        """Send an entry from the broker's end to the process: late, twice or not at all."""
        faults = self._host.watch
        if not self.open or (self.begun and faults.gap):
            return
        late_s = faults.late_s * self._connection.line.random.random()
        for _ in range(2 if faults.twice else 1):
            self._connection.push(self._hear, entry, late_s=late_s)

    def _hear(self, entry: Entry) -> None:
        if self.open:
            self._heard(entry)

    def ready(self) -> None:
        if not self.initial_rows.done():
            self.initial_rows.set_result(None)

    async def close(self) -> None:
        self.open = False


def _timed_out() -> StoreUnavailable:
    return StoreUnavailable("the coordination store did not answer in time")
