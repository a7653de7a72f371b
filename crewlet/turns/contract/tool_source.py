"""The interface of everything that provides tools."""

from collections.abc import Mapping, Sequence
from typing import Any, Protocol, runtime_checkable

from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn


class ToolSource(Protocol):
    """Provides tools to turns. It makes calls; crewlet.agents decides whether they are allowed."""

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        """Return the seat's tools, sorted by name. Raises ToolsUnavailable."""

    async def call(
        self, turn: Turn, name: str, arguments: Mapping[str, Any]
    ) -> ToolResult | Parked:
        """Call one of `tools`. A failure of the tool is returned, not raised.

        After Parked the call waits for a person. The resumed turn continues it with an equal call.
        """


@runtime_checkable
class SupportsPreview(Protocol):
    """An optional part of `ToolSource`, for a call whose arguments do not show all that it does."""

    async def preview(
        self, turn: Turn, name: str, arguments: Mapping[str, Any]
    ) -> Mapping[str, Any] | ToolResult:
        """Return what a person approves in place of the arguments, or why the call must fail."""


@runtime_checkable
class SupportsPrepare(Protocol):
    """An optional part of `ToolSource`, for a writing call that first needs something set up."""

    async def prepare(self, turn: Turn, name: str) -> None:
        """Set up what the call needs, before the call is logged as begun.

        It may raise SeatBlocked. The call has not begun then, so a later attempt makes it.
        """


@runtime_checkable
class SupportsScreening(Protocol):
    """An optional part of `ToolSource`, for a tool of which only some calls need an approval."""

    async def needs_approval(self, turn: Turn, name: str) -> bool: ...
