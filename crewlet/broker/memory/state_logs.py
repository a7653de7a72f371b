"""State logs on the in-memory broker, with the operator actions and faults of a real server."""

import asyncio
import contextvars
import secrets
from bisect import bisect_left, bisect_right
from collections.abc import Callable
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from typing import Final

import structlog
from msgspec.structs import replace

from crewlet.broker.logs import (
    Appended,
    Heard,
    LogEntry,
    LogFull,
    LogMissing,
    LogRefused,
    LogSpec,
    LogState,
    LogUnreachable,
    NoQuorum,
    RecordTooLarge,
    WrongSequence,
    check_append,
)
from crewlet.broker.memory.log import DEDUPE_S
from crewlet.broker.subjects import matches

log = structlog.get_logger(__name__)

MAX_RECORDS_PER_CALL: Final = 4000
"""Most records that a follower reports in one call."""

CALL_S: Final = 5.0

_OVERHEAD_BYTES: Final = 30
"""What JetStream stores with each message besides its subject, headers and body."""

_1970: Final = datetime(1970, 1, 1, tzinfo=UTC)


class StoredLog:
    """The records of one log. No method waits."""

    def __init__(self, spec: LogSpec, identity: str) -> None:
        self.spec = spec
        self.identity = identity
        self.sealed = False
        self.last = 0
        self.bytes = 0
        self.entries: list[LogEntry] = []
        self.newest: dict[str, LogEntry] = {}
        self._ids: dict[str, LogEntry] = {}

    @property
    def state(self) -> LogState:
        return LogState(
            first=self.entries[0].seq if self.entries else self.last + 1,
            last=self.last,
            bytes=self.bytes,
            max_bytes=self.spec.max_bytes,
            identity=self.identity,
        )

    def append(
        self,
        subject: str,
        body: bytes,
        expect: int | None,
        message_id: str,
        now_us: int,
        duplicates_first: bool = False,
    ) -> Appended:
        """Add a record, unless `message_id` is that of a recent one.

        With `expect`, raise WrongSequence unless that is the subject's last sequence (0 for none).
        If both apply, `duplicates_first` says that the duplicate wins.
        """
        if not matches(self.spec.subjects, subject):
            raise ValueError(f"{subject} is not a subject of the log {self.spec.stream}")
        if len(body) > self.spec.max_record_bytes:
            raise RecordTooLarge.of(len(body), self.spec.max_record_bytes, "the log")
        self.check_unsealed()
        while self._ids and now_us - next(iter(self._ids.values())).at_us >= DEDUPE_S * 1e6:
            del self._ids[next(iter(self._ids))]
        last = self.newest[subject].seq if subject in self.newest else 0
        expected = expect is None or expect == last
        if message_id in self._ids and (expected or duplicates_first):
            return Appended(self._ids[message_id].seq, duplicate=True)
        if not expected:
            raise WrongSequence(last)
        entry = LogEntry(self.last + 1, subject, body, now_us, message_id)
        replaced = self.newest.get(subject) if self.spec.compacted else None
        growth = _size(entry) - (0 if replaced is None else _size(replaced))
        if self.bytes + growth > self.spec.max_bytes:
            raise LogFull(f"the log {self.spec.stream} is full")
        if replaced is not None:
            del self.entries[self.index_after(replaced.seq) - 1]
        self.last = entry.seq
        self.bytes += growth
        self.entries.append(entry)
        self.newest[subject] = entry
        if message_id:
            self._ids[message_id] = entry
        return Appended(entry.seq)

    def index_after(self, seq: int) -> int:
        """Return the index in `entries` of the first record after the sequence `seq`."""
        return bisect_right(self.entries, seq, key=lambda entry: entry.seq)

    def purge(self, below: int, subject: str) -> None:
        """Delete the records before the sequence `below`: those of `subject`, or all for ''."""
        self.check_unsealed()
        self.entries = [
            one for one in self.entries if one.seq >= below or subject not in ("", one.subject)
        ]
        self.newest = {one.subject: one for one in self.entries}
        self.bytes = sum(map(_size, self.entries))

    def restarted(self) -> None:
        """Keep only the ids of stored records, from which JetStream rebuilds its window."""
        self._ids = {one.message_id: one for one in self.entries if one.message_id}

    def check_unsealed(self) -> None:
        if self.sealed:
            raise LogRefused("invalid operation on sealed stream (10109)")


class MemoryLogs:
    """The logs that all clients of one in-memory broker share: `MemoryBroker.logs`.

    While `quorum` is False, every call waits for its deadline and raises NoQuorum without effect.
    With `duplicates_first`, the message id is checked before the sequence, as in a cluster.
    A simulation replaces `new_identity` to be repeatable."""

    def __init__(self, now: Callable[[], datetime]) -> None:
        self.quorum = True
        self.duplicates_first = False
        self.new_identity: Callable[[], str] = lambda: secrets.token_hex(16)
        self.followers: list[MemoryFollower] = []
        self._now = now
        self._logs: dict[str, StoredLog] = {}

    def now_us(self) -> int:
        return (self._now() - _1970) // timedelta(microseconds=1)

    def ensure(self, spec: LogSpec) -> StoredLog:
        if spec.stream not in self._logs:
            self._logs[spec.stream] = StoredLog(spec, self.new_identity())
        stored = self._logs[spec.stream]
        largest = max(spec.max_record_bytes, stored.spec.max_record_bytes)
        stored.spec = replace(stored.spec, max_record_bytes=largest)
        return stored

    def get(self, stream: str) -> StoredLog:
        if stream not in self._logs:
            raise LogMissing(f"the stream {stream} does not exist")
        return self._logs[stream]

    def seal(self, stream: str) -> None:
        """Refuse appends and purges from now on, as `nats stream seal` does."""
        self.get(stream).sealed = True

    def copy(self, stream: str) -> StoredLog:
        """Take a backup for `restore`."""
        return deepcopy(self.get(stream))

    def restore(self, copy: StoredLog) -> None:
        """Replace a log by a backup, with the backup's identity, and interrupt its followers."""
        self._logs[copy.spec.stream] = restored = deepcopy(copy)
        restored.restarted()
        self.interrupt(copy.spec.stream)

    def delete(self, stream: str) -> None:
        """Delete a log. The next `ensure` creates an empty one with another identity."""
        self._logs.pop(stream, None)
        self.interrupt(stream)

    def interrupt(self, stream: str = "") -> None:
        """End the followers of one log, or of all, as a lost delivery would. Each calls `doubt`."""
        for follower in self.followers:
            if stream in ("", follower.stream):
                follower.interrupt()

    def restarted(self) -> None:
        for stored in self._logs.values():
            stored.restarted()


class MemoryFollower:
    """Implements `crewlet.broker.logs.Follower`.

    It calls `listener` in a later iteration of the loop than the one that stored the records. The
    first call has no records, and only gives the number that are pending.
    """

    def __init__(
        self, logs: MemoryLogs, stream: str, after: int, listener: Heard, doubt: Callable[[], None]
    ) -> None:
        self.stream = stream
        self.open = True
        self._logs = logs
        self._after = after
        self._listener = listener
        self._doubt = doubt
        self._loop = asyncio.get_running_loop()
        self._paused = False
        self._in_doubt = False
        self._due = False
        self._has_begun = False
        logs.followers.append(self)
        self.wake()

    def pause(self) -> None:
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        self.wake()

    async def close(self) -> None:
        self.end()

    def end(self) -> None:
        if self.open:
            self.open = False
            self._logs.followers.remove(self)

    def interrupt(self) -> None:
        self._in_doubt = True
        self.wake()

    def wake(self) -> None:
        if not self._due:
            self._due = True
            self._loop.call_soon(self._report, context=contextvars.Context())

    def _report(self) -> None:
        self._due = False
        if self.open and self._in_doubt:
            self.end()
            self._doubt()
        if not self.open or (self._paused and self._has_begun):
            return
        stored = self._logs.get(self.stream)
        start = stored.index_after(self._after)
        entries = stored.entries[start : start + MAX_RECORDS_PER_CALL] if self._has_begun else []
        if entries:
            self._after = entries[-1].seq
        elif self._has_begun:
            return
        self._has_begun = True
        pending = len(stored.entries) - start - len(entries)
        if pending:
            self.wake()
        try:
            self._listener(entries, pending)
        except Exception:
            log.exception("state_log_listener_failed", stream=self.stream)
            self.interrupt()


class MemoryStateLogs:
    """One client's `crewlet.broker.logs.StateLogs`."""

    def __init__(self, logs: MemoryLogs, connected: Callable[[], bool]) -> None:
        self._logs = logs
        self._connected = connected
        self._followers: list[MemoryFollower] = []

    def end(self) -> None:
        """End the followers, because the client has stopped."""
        for follower in self._followers:
            follower.end()

    async def ensure(self, spec: LogSpec) -> LogState:
        await self._reach()
        return self._logs.ensure(spec).state

    async def append(
        self,
        stream: str,
        subject: str,
        body: bytes,
        *,
        expect: int | None = None,
        message_id: str = "",
        within_s: float = CALL_S,
    ) -> Appended:
        check_append(subject, message_id)
        await self._reach(within_s)
        stored = self._logs.get(stream)
        appended = stored.append(
            subject,
            bytes(body),
            expect,
            message_id,
            self._logs.now_us(),
            self._logs.duplicates_first,
        )
        for follower in self._logs.followers:
            if follower.stream == stream:
                follower.wake()
        return appended

    async def follow(
        self, stream: str, after: int, heard: Heard, doubt: Callable[[], None]
    ) -> MemoryFollower:
        await self._read(stream)
        follower = MemoryFollower(self._logs, stream, after, heard, doubt)
        self._followers = [one for one in self._followers if one.open] + [follower]
        return follower

    async def last(self, stream: str, subject: str) -> LogEntry | None:
        return (await self._read(stream)).newest.get(subject)

    async def at(self, stream: str, seq: int) -> LogEntry | None:
        stored = await self._read(stream)
        end = stored.index_after(seq)
        return stored.entries[end - 1] if end and stored.entries[end - 1].seq == seq else None

    async def first_since(self, stream: str, at_us: int) -> int:
        stored = await self._read(stream)
        index = bisect_left(stored.entries, at_us, key=lambda entry: entry.at_us)
        return stored.entries[index].seq if index < len(stored.entries) else stored.last + 1

    async def state(self, stream: str) -> LogState:
        return (await self._read(stream)).state

    async def purge(self, stream: str, *, below: int, subject: str = "") -> None:
        (await self._read(stream)).purge(below, subject)

    async def set_capacity(self, stream: str, max_bytes: int) -> None:
        stored = await self._read(stream)
        stored.check_unsealed()
        stored.state.check_capacity(max_bytes)
        stored.spec = replace(stored.spec, max_bytes=max_bytes)

    async def _read(self, stream: str) -> StoredLog:
        await self._reach()
        return self._logs.get(stream)

    async def _reach(self, within_s: float = CALL_S) -> None:
        """Stand in for a request: yield once, and raise if the broker cannot serve it."""
        await asyncio.sleep(0)
        if not self._connected():
            raise LogUnreachable("the broker does not answer")
        if not self._logs.quorum:
            await asyncio.sleep(within_s)
            raise NoQuorum("the broker answers, but the log has no majority of its servers")


def _size(entry: LogEntry) -> int:
    return _OVERHEAD_BYTES + len(entry.subject) + len(entry.message_id) + len(entry.body)
