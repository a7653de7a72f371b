"""Actions that a handler has requested and that must be undone if it raises."""

from collections.abc import Coroutine
from typing import Any

from actors.system.actor_cell import ActorCell
from actors.system.running_cell import StagedAction


class StartEffect(StagedAction):
    """Start an effect. Undoing closes the coroutine without running it."""

    __slots__ = ("cell", "coroutine", "tag")

    def __init__(self, cell: ActorCell, coroutine: Coroutine[Any, Any, Any], tag: object) -> None:
        self.cell = cell
        self.coroutine = coroutine
        self.tag = tag

    def __call__(self) -> None:
        self.cell.begin_effect(self.coroutine, self.tag)

    def undo(self) -> None:
        self.coroutine.close()


class StartChild(StagedAction):
    """Start a child. Undoing marks its address, which was already handed out, as stopped."""

    __slots__ = ("cell",)

    def __init__(self, cell: ActorCell) -> None:
        self.cell = cell

    def __call__(self) -> None:
        self.cell.register()

    def undo(self) -> None:
        self.cell.parent = None  # the parent never adopted this child
        self.cell.reason = "never started"
        self.cell.finish_stop()
