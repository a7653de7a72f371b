"""Effects: coroutines that run concurrently with an actor's handlers, each in its own task."""

import asyncio
from collections.abc import Coroutine
from typing import Any

from actors.system.messages import EffectEnded
from actors.system.pending import Owner, PendingMessage


class Effect(PendingMessage):
    """A running coroutine that belongs to one incarnation."""

    __slots__ = ("_task", "cancelled", "coroutine", "error", "tag", "value")

    def __init__(self, cell: Owner, coroutine: Coroutine[Any, Any, object], tag: object) -> None:
        super().__init__(cell)
        self.coroutine = coroutine
        self.tag = tag
        self.cancelled = False
        self.value: object = None
        self.error: BaseException | None = None
        self._task: asyncio.Task[object] | None = None

    def begin(self) -> None:
        base = self.cell.base
        # A copy, so that the effect's context variables reach no handler and no other effect.
        self._task = base.loop.create_task(self.coroutine, context=base.context.copy())
        self._task.add_done_callback(self._report, context=base.context)

    def cancel(self) -> None:
        self.cancelled = True
        if self._task is not None:
            self._task.cancel()

    def ended(self) -> None:
        """Drop the task. The reference cycle through it would keep the exception alive."""
        self._task = None

    def unwrap(self) -> object:
        return EffectEnded(self.tag, self.value, self.error)

    def _report(self, task: asyncio.Task[object]) -> None:
        if task.cancelled():
            self.error = asyncio.CancelledError()
        elif (error := task.exception()) is not None:
            self.error = error
        else:
            self.value = task.result()
        self.ended()
        self.cell.base.called_by_loop(self.cell.effect_ended, self)
