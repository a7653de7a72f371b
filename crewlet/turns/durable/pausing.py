"""Decides when a wait ends its attempt: once no other subtask of the handler can go on.

In `gather(turn.wait("manager"), notify())`, the signal may depend on a step of `notify`. If the
wait ended the attempt at once, that step would never run.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NoReturn

from crewlet.turns.contract.step import HANDLER_TASK
from crewlet.turns.contract.waits import Waiting
from crewlet.turns.durable.subtasks import YIELDS_TO_FIRST_STEP, Subtask, is_any_at_work

SUBTASK_GRACE_S: Final = 5.0
"""How long a subtask may work outside steps. One that never ends must not keep the task's slot."""

MIN_POLL_S: Final = 0.001


class PauseTracker:
    """Counts an attempt's steps that are under way, and the subtasks that wait."""

    def __init__(self) -> None:
        self.is_suspending = False  # it never becomes false again
        self._running_steps = 0
        self._step_changes = 0
        self._changed = asyncio.Event()
        self._released = asyncio.Event()
        self._waiting: set[Subtask] = set()
        self._held: list[asyncio.Future[None]] = []
        self._watcher: asyncio.Task[None] | None = None

    def enter(self) -> None:
        self._running_steps += 1
        self._step_changes += 1

    def leave(self) -> None:
        self._running_steps -= 1
        self._step_changes += 1
        self._changed.set()

    @contextmanager
    def busy(self) -> Iterator[None]:
        self.enter()
        try:
            yield
        finally:
            self.leave()

    async def wait(self) -> NoReturn:
        """Raise Waiting once the other subtasks wait too, or have ended."""
        with self._as_waiting():
            await self._released.wait()
        raise _waiting()

    async def hold(self, released: asyncio.Future[None]) -> None:
        """Await `released` in a step that is under way. Raises Waiting if the attempt ends first.

        It returns earlier if nothing else can go on, because changed code may never release it.
        """
        if not self._released.is_set():
            self._held.append(released)
            self.leave()
            try:
                with self._as_waiting():
                    await released
            finally:
                self._held.remove(released)
                self.enter()
        if self._released.is_set():
            raise _waiting()

    @contextmanager
    def _as_waiting(self) -> Iterator[None]:
        subtask = asyncio.current_task()
        assert subtask is not None
        self._waiting.add(subtask)
        if not self._released.is_set() and (self._watcher is None or self._watcher.done()):
            self._watcher = asyncio.create_task(self._watch(HANDLER_TASK.get()))
        try:
            yield
        finally:
            self._waiting.discard(subtask)

    def begin(self) -> None:
        """Begin to end the attempt."""
        self.is_suspending = True
        self._release_all()

    def close(self) -> None:
        """Call it when the handler has ended. A wait that it has left behind suspends nothing."""
        if self._watcher is not None:
            self._watcher.cancel()
        self._release_all()

    def _release_all(self) -> None:
        self._released.set()
        for released in self._held:
            if not released.done():
                released.set_result(None)

    async def _watch(self, root: Subtask | None) -> None:
        """Release the waits once no step runs, and no other subtask may still begin one.

        `root` is the handler's own asyncio task. A subtask that is busy outside a step reports
        nothing, so it is polled at growing intervals, for at most SUBTASK_GRACE_S.
        """
        idle_s = 0.0  # since the last step began or ended
        while self._waiting:
            changes_before = self._step_changes
            # Let a subtask that was just created reach its first step.
            for _ in range(0 if self._running_steps else YIELDS_TO_FIRST_STEP):
                await asyncio.sleep(0)
            self._changed.clear()
            if self._running_steps:
                await self._changed.wait()
            elif changes_before != self._step_changes:
                pass  # a step has just ended, and its subtask may begin another: look again
            elif root and idle_s < SUBTASK_GRACE_S and is_any_at_work(root, self._waiting):
                pause_s = min(max(idle_s, MIN_POLL_S), SUBTASK_GRACE_S / 20)
                idle_s += pause_s
                with suppress(TimeoutError):
                    async with asyncio.timeout(pause_s):
                        await self._changed.wait()
            elif self._held:
                if not any(released.done() for released in self._held):
                    self._held[0].set_result(None)
            elif self._waiting:
                self.begin()
                break
            if changes_before != self._step_changes:
                idle_s = 0.0


def _waiting() -> Waiting:
    """No code awaits the loser of a race, so asyncio would log its `Waiting` as a lost error."""
    if (subtask := asyncio.current_task()) is not None:
        subtask.add_done_callback(_retrieve_waiting)
    return Waiting()


def _retrieve_waiting(subtask: Subtask) -> None:
    if isinstance(getattr(subtask, "_exception", None), Waiting):
        subtask.exception()
