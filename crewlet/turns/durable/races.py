"""Gives a race between steps and waits the same winner in each attempt.

In `asyncio.wait(FIRST_COMPLETED)` the loser goes on, and may end later. A later attempt would find
both values at once, and could take the other branch as well. Two rules prevent that:

1. Racers get their values and errors one at a time, the earliest end first. That also holds in the
   attempt that stores them, whose writes may end in another order, or all at once.
2. If the handler begins a step while a racing wait is open, the row `NAME.ahead` says so. In later
   attempts that wait returns only after the handler has come to the step again. Times cannot
   replace this: a signal has its sender's clock, and no attempt sees one that comes while it runs.

A `gather` or a `TaskGroup` awaits all its branches, so their order decides nothing.
"""

import asyncio
import heapq
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final

import msgspec

from crewlet.turns.contract.step import HANDLER_TASK, current_step
from crewlet.turns.durable.journal import Journal
from crewlet.turns.durable.passed import PassedErrors
from crewlet.turns.durable.pausing import PauseTracker
from crewlet.turns.durable.rows import TaskSteps, for_each
from crewlet.turns.durable.subtasks import Subtask, may_be_left_behind

YIELDS_TO_WINNER: Final = 12
"""After so many `sleep(0)`, the end of a racer has reached the task that awaits the race."""

NOT_ENDED: Final = datetime.max.replace(tzinfo=UTC)
"""The end of a step that has yet to run."""


def is_racer() -> bool:
    """Whether the handler may go on without the calling subtask."""
    root, subtask = HANDLER_TASK.get(), asyncio.current_task()
    if root is None or subtask is None or current_step() is not None:
        return False
    return may_be_left_behind(subtask, root)


class Races:
    """The races of one attempt. Methods raise the failures of the `journal`."""

    def __init__(self, journal: Journal, errors: PassedErrors, pausing: PauseTracker) -> None:
        self._journal = journal
        self._errors = errors
        self._pausing = pausing
        self._open: dict[str, Subtask] = {}  # the waits that have not returned, by name
        self._reached: set[str] = set()  # the keys of the steps and waits so far
        self._ahead: dict[str, set[str]] | None = None  # by a wait's name, the keys that it follows
        self._held: dict[asyncio.Future[None], set[str]] = {}  # with the keys not yet reached
        self._ready: list[tuple[datetime, str, asyncio.Future[None]]] = []  # a heap
        self._storing: dict[str, asyncio.Event] = {}  # by the key of a step that has just ended
        self._last_end = datetime.min.replace(tzinfo=UTC)
        self._releasing: asyncio.Task[None] | None = None

    @contextmanager
    def waiting(self, name: str) -> Iterator[None]:
        subtask = asyncio.current_task()
        assert subtask is not None
        self._open[name] = subtask
        try:
            yield
        finally:
            del self._open[name]

    def reach(self, key: str) -> None:
        """Note that the handler has come to the step or wait with this key."""
        self._reached.add(key)
        for released, keys in self._held.items():
            keys.discard(key)
            if not keys and not released.done():
                released.set_result(None)

    async def go_ahead(self, steps: TaskSteps, name: str) -> None:
        """Store which racing waits are still open as the step or wait `name` begins."""
        root, key = HANDLER_TASK.get(), f"{steps.key_of(name)}.ahead"
        if root is None or current_step() is not None or key in steps.keys:
            return
        behind = [
            wait
            for wait, subtask in self._open.items()
            if wait != name and not subtask.cancelling() and may_be_left_behind(subtask, root)
        ]
        if behind:
            row = self._journal.row(steps, name)
            await self._journal.add(steps, key, row, msgspec.json.encode(behind))

    async def stay_behind(self, steps: TaskSteps, name: str) -> None:
        """Return once the handler has come to each step that began while this wait was open."""
        if self._ahead is None:
            self._ahead = await self._read_ahead(steps)
        if keys := self._ahead.get(name, set()) - self._reached:
            released = asyncio.get_running_loop().create_future()
            self._held[released] = keys
            try:
                with self._errors.not_reading():
                    await self._pausing.hold(released)
            finally:
                del self._held[released]

    async def _read_ahead(self, steps: TaskSteps) -> dict[str, set[str]]:
        keys = sorted(key for key in steps.keys if key.endswith(".ahead"))
        if unread := [key for key in keys if steps.known(key) is None]:
            await self._journal.retried(partial(for_each, steps.read, unread))
        ahead: dict[str, set[str]] = {}
        for key in keys:
            for wait in msgspec.json.decode((await steps.read(key)).value, type=list[str]):
                ahead.setdefault(wait, set()).add(key.removesuffix(".ahead"))
        return ahead

    async def take_turn(self, key: str, ended_at: datetime) -> None:
        """Return once each racer that has ended earlier has its value."""
        if ended_at != NOT_ENDED:  # it may be from a clock that is ahead of this node's
            self._last_end = max(self._last_end, ended_at)
        with self._errors.not_reading():
            await self._enqueue(key, ended_at)

    @asynccontextmanager
    async def ending(self, key: str) -> AsyncIterator[datetime]:
        """Yield the time to store with a racing step that ends now, and then wait for its turn.

        No two steps get the same time. A racer that ends later waits for the block.
        """
        at = max(self._journal.clock.now(), self._last_end + timedelta(microseconds=1))
        self._last_end = at
        self._storing[key] = asyncio.Event()
        released = self._enqueue(key, at)
        try:
            yield at
        finally:
            self._storing.pop(key).set()
        await released

    def _enqueue(self, key: str, ended_at: datetime) -> asyncio.Future[None]:
        released = asyncio.get_running_loop().create_future()
        heapq.heappush(self._ready, (ended_at, key, released))
        if self._releasing is None or self._releasing.done():
            self._releasing = asyncio.create_task(self._release())
        return released

    async def _release(self) -> None:
        while self._ready:
            await self._errors.let_others_replay()
            _, key, released = heapq.heappop(self._ready)
            if key in self._storing:
                await self._storing[key].wait()
            if not released.done():
                released.set_result(None)
                for _ in range(YIELDS_TO_WINNER):
                    await asyncio.sleep(0)
