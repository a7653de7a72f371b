"""Stores a task's steps and waits, for its later attempts (docs/internals/adr/0043).

No row is ever changed, and its first writer wins. A turn's writes are fenced: the store refuses
them if this node has lost the seat meanwhile.

| key, after `HANDLE.TASK.SINCE.` | row                                                        |
|---------------------------------|------------------------------------------------------------|
| `NAME`                          | a finished step                                            |
| `NAME.raised-N`                 | its N-th error that the handler has gone past              |
| `NAME.forgotten-N`              | that error has left the handler, so the step runs again    |
| `NAME.begun-N`, `NAME.failed-N` | the N-th call of a step with `undo=`, and that it raised   |
| `NAME.undone`                   | its finished undo                                          |
| `NAME.ahead`                    | the racing waits that were still open when it began        |
| `NAME.waits`                    | the start of a wait with a time limit or with colleagues   |
| `NAME.slept`, `NAME.answer-N`   | the end of a sleep; the N-th colleague's answer            |
| `NAME.signal`                   | a signal, or the time-out of the wait for it               |
| `EVENT.event`                   | an event for which the handler must be called again        |
| `KEY.PART`                      | a part of the large value of `KEY`, written before that    |
| `begun`                         | fixes SINCE if steps have run, but none has finished       |

TASK, NAME, EVENT and PART are digests. SINCE is the time when the task was sent. A sender may reuse
a task's id after a week, and SINCE keeps the new task from finding the old one's steps.

A signal has 0 in that place, and its SINCE in the row. Its sender may know another copy of the
task, with a slightly different time, and both must arrive at one key.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from datetime import UTC, datetime, timedelta
from itertools import batched
from typing import Final

from msgspec import Raw, Struct, structs

from actors.fleet.lease import Fence
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import (
    OWNERSHIP,
    Bucket,
    Conflict,
    KeyListing,
    NewRows,
    Store,
)
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import report_lost
from crewlet.common.task_status import StepKind, StepStatus
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies.tasks import TaskRef
from crewlet.events.ids import is_named
from crewlet.turns.ledger.store import ledger_key

INLINE_BYTES: Final = 16 * 1024
"""A larger value has its own rows, so that a listing of steps does not read it."""

PART_BYTES: Final = 192 * 1024
"""Rows share a connection with lease renewals, which should not wait behind a large message."""

MAX_STEPS: Final = 10_000
"""The most steps and waits of one task."""

MAX_ROWS: Final = 100_000
"""The most keys that one request lists. MAX_STEPS values of 1 MiB each need 70,000 keys."""

SAME_TASK: Final = timedelta(days=6)
"""Two sends with one id are the same task if they are less than this apart.

An id may be reused after seven days. This is a day less, because the nodes' clocks may differ.
"""

MAX_CONCURRENT_READS: Final = 32
"""How many rows are read at a time."""

ROW_BYTES: Final = 700
"""About how much memory a row takes without its value."""

BEGUN: Final = "begun"

_LISTED: Final = frozenset({"", "raised", "undone", "slept", "answer", "signal"})
"""The sorts of rows that a task's status shows."""

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


class StepRow(Struct, frozen=True, omit_defaults=True):
    """A stored row.

    - `task` is the id of the task's event, and `at` is the time of the write.
    - `name`, `kind`, `turn_id` and `duration_s` are for the task's status.
    - `value` is the row's value as JSON, if that has at most INLINE_BYTES.
    - `parts` names, in order, the rows that hold a larger value.
    - `data` is set only in such a row, and is its piece of the JSON.
    - `number` counts the task's steps that had finished before this one. In a row `begun-N` it
      counts the task's rows, so that it also orders steps that have not finished.
    - `since` and `call` are set for a signal: its task's SINCE, and the id of its sender's call.
    - `root` is that of the turn that has written the row, as in the ledger.
    """

    task: str
    at: datetime
    name: str = ""
    turn_id: str = ""
    duration_s: float = 0.0
    value: Raw = Raw()
    parts: tuple[str, ...] = ()
    data: bytes = b""
    kind: StepKind = "step"
    number: int = 0
    since: int = 0
    call: str = ""
    root: str | None = None


class StoredStep(Struct, frozen=True):
    """A row and its whole value."""

    row: StepRow
    value: bytes = b""


STEPS: Final = StoreTable(
    Bucket("steps", log=OWNERSHIP),
    "{handle}.{task}.{since}.{name}",
    StepRow,
    erasure="delete",
    until="its task has ended, and has lost its own row",
)


def since_of(task: TaskRef) -> int:
    """Return the SINCE of the task's keys: when it was sent, in microseconds since 1970.

    It is 0 unless the sender has chosen the task's id, because no other id can be reused.
    """
    return (task.at - _EPOCH) // _MICROSECOND if is_named(task.id) else 0


def task_of(key: str, id: str, since: int = 0) -> TaskRef:
    """Return the task that the row `key` belongs to. `since` is that of the row, if it has one."""
    return TaskRef(id, _EPOCH + (since or int(key.split(".")[2])) * _MICROSECOND)


def task_prefix(handle: str, task: str) -> str:
    """The start of the keys of all tasks that have had this event id."""
    return f"{ledger_key(handle, task)}."


def signal_key(handle: str, task: str, name: str) -> str:
    return f"{task_prefix(handle, task)}0.{digest(name.encode())}.signal"


def is_same_task(since: int, other: int) -> bool:
    return abs(since - other) * _MICROSECOND < SAME_TASK


def digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]


async def find_row(store: Store, key: str) -> StoredStep | None:
    """Read a row with its value. Raises StoreUnavailable, or UnreadableRow if it is damaged."""
    if (row := await STEPS.get(store, key)) is None:
        return None
    if not row.parts:
        return StoredStep(row, bytes(row.value))
    parts = [await read_row(store, f"{key}.{part}") for part in row.parts]
    return StoredStep(row, b"".join(part.row.data for part in parts))


async def read_row(store: Store, key: str) -> StoredStep:
    """Like `find_row`, for a row that was written. Reads are never stale, so it must be there."""
    if (found := await find_row(store, key)) is None:
        raise report_lost(store, STEPS.bucket, STEPS.stored_key(key))
    return found


async def add_row(store: Store, key: str, new: StoredStep, fence: Fence | None) -> StoredStep:
    """Store a row unless `key` has one, and return the row that counts. Raises Fenced.

    A fenced write may replace a row that is older than two minutes. So use no `fence` for a key
    that another node may write.
    """
    row, value = new.row, new.value
    if len(value) > INLINE_BYTES:
        parts = [value[at : at + PART_BYTES] for at in range(0, len(value), PART_BYTES)]
        row = structs.replace(row, parts=tuple(map(digest, parts)))
        for name, data in dict(zip(row.parts, parts, strict=True)).items():
            part = StepRow(row.task, row.at, data=data, since=row.since)  # a sweep needs `since`
            await _create(store, f"{key}.{name}", part, fence)
    elif value:
        row = structs.replace(row, value=Raw(value))
    return new if await _create(store, key, row, fence) else await read_row(store, key)


async def add_signal(store: Store, key: str, new: StoredStep) -> StoredStep:
    """`add_row` for a signal. It replaces the signal of an earlier task with the same id."""
    first = await add_row(store, key, new, None)
    if is_same_task(first.row.since, new.row.since):
        return first
    await _discard_earlier(store, key, new.row.since)
    return await add_row(store, key, new, None)


async def _discard_earlier(store: Store, key: str, since: int) -> None:
    old = await STEPS.read(store, key)
    if old is not None and not is_same_task(old.value.since, since):
        await STEPS.discard(store, key, old.revision)


async def _create(store: Store, key: str, row: StepRow, fence: Fence | None) -> bool:
    stored_key = STEPS.stored_key(key)
    value = STEPS.codec.encode(row)
    try:
        if fence is None:
            await store.create(STEPS.bucket, stored_key, value)
        else:
            await store.record(STEPS.bucket, NewRows({stored_key: value}), fence)
    except Conflict:
        return False
    return True


async def for_each[A, T](call: Callable[[A], Awaitable[T]], items: Sequence[A]) -> list[T]:
    """Return the results of `call` for the items, MAX_CONCURRENT_READS at a time."""
    if len(items) == 1:  # common case: one call needs no task
        return [await call(items[0])]
    results: list[T] = []
    for some in batched(items, MAX_CONCURRENT_READS, strict=False):
        # Each call ends before an error is raised, so that none goes on beside a retry.
        for result in await asyncio.gather(*map(call, some), return_exceptions=True):
            if isinstance(result, BaseException):
                raise result
            results.append(result)
    return results


def sort_of(key: str) -> str:
    """Return a key's sort, such as `raised` or `signal`. It is '' for a finished step."""
    _, _, _, name, *rest = key.split(".")
    if name == BEGUN:
        return BEGUN
    return rest[-1].partition("-")[0] if rest else ""


class TaskSteps:
    """The stored rows of one task. Each method raises StoreUnavailable, and may be repeated.

    It keeps each row that it has read or written, and `size` is about the bytes that they take.
    `keys` are those that were listed or seen since. Another node may have added a signal or an
    answer, so `find` asks the store for those.
    """

    def __init__(self, store: Store, handle: str, task: TaskRef, keys: Collection[str]) -> None:
        """`keys` are the stored keys that begin with the task's `task_prefix`.

        If a send is interrupted and repeated, the inbox may have two copies of the task, with
        different times. They must share their steps. So if `keys` has a SINCE near this copy's
        time, that one is used.
        """
        self.store = store
        self.handle = handle
        self.task = task.id
        self.since = _nearest(since_of(task), {int(key.split(".")[2]) for key in keys})
        self._prefix = f"{task_prefix(handle, task.id)}{self.since}."
        self._signals = [key for key in keys if key.endswith(".signal")]
        self.keys = {key for key in keys if key.startswith(self._prefix)}
        self.count = sum(sort_of(key) in ("", "waits") for key in self.keys)
        self.size = ROW_BYTES
        self._known: dict[str, StoredStep] = {}

    @property
    def signals(self) -> int:
        return len(self._signals)

    @property
    def sent_at(self) -> datetime | None:
        """The time in the task's keys, or None if that is 0."""
        return _EPOCH + self.since * _MICROSECOND if self.since else None

    def key_of(self, name: str) -> str:
        """The key of a finished step. The keys of its other rows begin with it."""
        return self._prefix + digest(name.encode())

    def tries(self, key: str, sort: str) -> int:
        """Return how many rows `KEY.SORT-N` there are."""
        count = 0
        while f"{key}.{sort}-{count}" in self.keys:
            count += 1
        return count

    def known(self, key: str) -> StoredStep | None:
        return self._known.get(key)

    def remember(self, key: str, stored: StoredStep) -> StoredStep:
        if key not in self._known:
            self.size += ROW_BYTES + len(stored.value)
        if key not in self.keys:
            self.keys.add(key)
            self.count += sort_of(key) in ("", "waits")
        self._known[key] = stored
        return stored

    async def read(self, key: str) -> StoredStep:
        """Return the row of one of `keys`. Raises UnreadableRow if it is lost or damaged."""
        return self.known(key) or self.remember(key, await read_row(self.store, key))

    async def find(self, key: str) -> StoredStep | None:
        """Return a row that any node may have written, or None."""
        if key in self._known:
            return self._known[key]
        is_listed = key in self.keys or key in self._signals
        found = await (read_row if is_listed else find_row)(self.store, key)
        if found is not None and not is_same_task(found.row.since or self.since, self.since):
            # It is an earlier task's. If it stayed, it would wake this one again and again.
            await _discard_earlier(self.store, key, self.since)
            self._signals = [one for one in self._signals if one != key]
            return None
        return None if found is None else self.remember(key, found)

    async def add(self, key: str, new: StoredStep, fence: Fence | None) -> StoredStep:
        """Store a row unless `key` has one, and return the row that counts. Raises Fenced."""
        return self.remember(key, await add_row(self.store, key, new, fence))

    async def mark_begun(self, at: datetime, fence: Fence | None) -> None:
        """Write the row `begun`, so that other copies of the task use this SINCE. Raises Fenced."""
        await self.add(self._prefix + BEGUN, StoredStep(StepRow(self.task, at)), fence)

    async def listed(self) -> tuple[StepStatus, ...]:
        """The finished steps and waits without their values, the earliest start first."""
        keys = [key for key in {*self.keys, *self._signals} if self._is_listed(key)]
        rows = await for_each(self._readable, sorted(keys))
        own = (row for row in rows if row and is_same_task(row.since or self.since, self.since))
        return _in_order(map(_status, own))

    def _is_listed(self, key: str) -> bool:
        is_forgotten = ".raised-" in key and key.replace(".raised-", ".forgotten-") in self.keys
        return sort_of(key) in _LISTED and not is_forgotten

    async def _readable(self, key: str) -> StepRow | None:
        entry = await self.store.get(STEPS.bucket, STEPS.stored_key(key))
        row = entry and STEPS.if_readable(self.store, entry)
        return row.value if row else None


async def read_steps(store: Store, handle: str, task: TaskRef, fence: Fence | None) -> TaskSteps:
    """List a task's stored steps. Raises StoreUnavailable.

    With the seat's lease as `fence`, the list is sure to have all that the seat's earlier owners
    have written. Without, it may come from a server that lags.
    """
    prefix = task_prefix(handle, task.id)
    if fence is None or not isinstance(store, KeyListing):
        return TaskSteps(store, handle, task, await archive_of(store).names(STEPS.bucket, prefix))
    if (keys := await store.keys(STEPS.bucket, prefix, fence, MAX_ROWS)) is None:
        raise StoreUnavailable("the server that listed the task's steps is behind the others")
    return TaskSteps(store, handle, task, keys)


async def list_steps(store: Store, handle: str, tasks: Iterable[TaskRef]) -> tuple[StepStatus, ...]:
    """The finished steps of these tasks, the earliest start first. Raises StoreUnavailable."""
    found: list[StepStatus] = []
    for task in tasks:
        found += await (await read_steps(store, handle, task, None)).listed()
    return _in_order(found)


def _in_order(steps: Iterable[StepStatus]) -> tuple[StepStatus, ...]:
    return tuple(sorted(steps, key=lambda step: (step.started_at, step.name)))


def _nearest(since: int, stored: Iterable[int]) -> int:
    """Return the earliest stored SINCE within SAME_TASK of `since`, or else `since` itself."""
    return min((one for one in stored if is_same_task(one, since)), default=since)


def _status(row: StepRow) -> StepStatus:
    return StepStatus(
        name=row.name,
        started_at=row.at - timedelta(seconds=row.duration_s),
        duration_s=row.duration_s,
        turn_id=row.turn_id,
        kind=row.kind,
    )
