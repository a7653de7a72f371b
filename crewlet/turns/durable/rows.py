"""Stores the results of a task's `turn.step` calls, for its retries (docs/internals/adr/0043).

Each write is fenced: the store refuses it if this node has lost the seat meanwhile.

| key, after `HANDLE.TASK.SINCE.` | row                                                  |
|---------------------------------|------------------------------------------------------|
| `NAME`                          | a finished step, with its value or its list of parts |
| `NAME.PART`                     | a part of a large value, written before its step     |
| `begun`                         | fixes SINCE if steps have run, but none has finished |

TASK, NAME and PART are digests. SINCE is the time when the task was sent. A sender may reuse a
task's id after a week, and SINCE keeps the new task from finding the old one's steps.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Collection, Iterable
from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec import Raw, Struct, structs

from actors.fleet.lease import Fence
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import (
    OWNERSHIP,
    Bucket,
    Conflict,
    KeyListing,
    Store,
    Unwritten,
)
from crewlet.broker.coordination.table import StoreTable
from crewlet.common.task_status import StepStatus
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies.tasks import TaskRef
from crewlet.events.ids import is_named
from crewlet.turns.ledger.store import ledger_key

INLINE_BYTES: Final = 16 * 1024
"""A larger value has its own rows, so that a listing of steps does not read it."""

PART_BYTES: Final = 192 * 1024
"""Rows share a connection with lease renewals, which should not wait behind a large message."""

MAX_STEPS: Final = 10_000
"""The most steps of one task."""

MAX_ROWS: Final = 100_000
"""The most keys that one request lists. MAX_STEPS values of 1 MiB each need 70,000 keys."""

SAME_TASK: Final = timedelta(days=6)
"""Two sends with one id are the same task if they are less than this apart.

An id may be reused after seven days. This is a day less, because the nodes' clocks may differ.
"""

AT_ONCE: Final = 32
"""How many rows a listing reads at a time."""

BEGUN: Final = "begun"

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND: Final = timedelta(microseconds=1)


class StepRow(Struct, frozen=True, omit_defaults=True):
    """A stored row: a finished step, a part of a large value, or the row `begun`.

    - `task` is the id of the task's event, and `at` is the time of the write.
    - `name`, `turn_id` and `duration_s` are set only for a finished step.
    - `value` is the step's result as JSON, if that has at most INLINE_BYTES.
    - `parts` names, in order, the rows that hold a larger result.
    - `data` is set only in such a row, and is its piece of the JSON.
    """

    task: str
    at: datetime
    name: str = ""
    turn_id: str = ""
    duration_s: float = 0.0
    value: Raw = Raw()
    parts: tuple[str, ...] = ()
    data: bytes = b""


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


def task_of(key: str, id: str) -> TaskRef:
    """Return the task that the row `key` belongs to: the event `id`, with the key's SINCE."""
    return TaskRef(id, _EPOCH + int(key.split(".")[2]) * _MICROSECOND)


def task_prefix(handle: str, task: str) -> str:
    """The start of the keys of all tasks that have had this event id."""
    return f"{ledger_key(handle, task)}."


class TaskSteps:
    """The stored steps of one task. Each method raises StoreUnavailable, and may be repeated."""

    def __init__(self, store: Store, handle: str, task: TaskRef, keys: Collection[str]) -> None:
        """`keys` are the stored keys that begin with the task's `task_prefix`.

        If a send is interrupted and repeated, the inbox may have two copies of the task, with
        different times. They must share their steps. So if `keys` has a SINCE near this copy's
        time, that one is used.
        """
        self._store = store
        self._task = task.id
        self.since = _nearest(since_of(task), {int(key.split(".")[2]) for key in keys})
        self._prefix = f"{task_prefix(handle, task.id)}{self.since}."
        endings = [key.removeprefix(self._prefix) for key in keys if key.startswith(self._prefix)]
        self.has_rows = bool(endings)
        # The digests of the finished steps' names. An ending with a dot is a part of a value.
        self._finished = {one for one in endings if one != BEGUN and "." not in one}

    @property
    def count(self) -> int:
        return len(self._finished)

    def has(self, name: str) -> bool:
        return _digest(name.encode()) in self._finished

    async def value_of(self, name: str) -> bytes:
        """The JSON of a finished step."""
        key = _digest(name.encode())
        row = await self._row(key)
        if not row.parts:
            return bytes(row.value)
        return b"".join([(await self._row(f"{key}.{part}")).data for part in row.parts])

    async def add(self, step: StepRow, value: bytes, fence: Fence | None) -> bytes:
        """Store a step with its JSON `value`, and return the value that is stored. Raises Fenced.

        If the step already has a row, that row stays, and its value is returned.
        """
        key = _digest(step.name.encode())
        if len(value) <= INLINE_BYTES:
            step = structs.replace(step, value=Raw(value))
        else:
            parts = [value[at : at + PART_BYTES] for at in range(0, len(value), PART_BYTES)]
            step = structs.replace(step, parts=tuple(map(_digest, parts)))
            for digest, data in dict(zip(step.parts, parts, strict=True)).items():
                await self._create(
                    f"{key}.{digest}", StepRow(self._task, step.at, data=data), fence
                )
        is_new = await self._create(key, step, fence)
        self._finished.add(key)
        return value if is_new else await self.value_of(step.name)

    async def mark_begun(self, at: datetime, fence: Fence | None) -> None:
        """Write the row `begun`, so that other copies of the task use this SINCE. Raises Fenced."""
        await self._create(BEGUN, StepRow(self._task, at), fence)

    async def listed(self) -> tuple[StepStatus, ...]:
        """The finished steps without their values, the earliest start first."""
        keys = sorted(self._finished)
        rows: list[StepRow | None] = []
        for at in range(0, len(keys), AT_ONCE):
            reads = (STEPS.get(self._store, self._prefix + key) for key in keys[at : at + AT_ONCE])
            rows += await asyncio.gather(*reads)
        return _in_order(_status(row) for row in rows if row is not None)

    async def _row(self, key: str) -> StepRow:
        if (row := await STEPS.get(self._store, self._prefix + key)) is None:
            raise StoreUnavailable("a server that is behind the others lacks a finished step")
        return row

    async def _create(self, key: str, row: StepRow, fence: Fence | None) -> bool:
        """Write the row and return True, or return False if `key` already has a row."""
        stored_key = STEPS.stored_key(self._prefix + key)
        value = STEPS.codec.encode(row)
        is_new = True
        try:
            if fence is None:
                await self._store.create(STEPS.bucket, stored_key, value)
            else:
                await self._store.record(STEPS.bucket, Unwritten({stored_key: value}), fence)
        except Conflict:
            is_new = False
        self.has_rows = True
        return is_new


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
    near = (one for one in stored if abs(one - since) * _MICROSECOND < SAME_TASK)
    return min(near, default=since)


def _status(row: StepRow) -> StepStatus:
    return StepStatus(
        name=row.name,
        started_at=row.at - timedelta(seconds=row.duration_s),
        duration_s=row.duration_s,
        turn_id=row.turn_id,
    )


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]
