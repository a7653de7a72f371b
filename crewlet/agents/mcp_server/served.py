"""The interface between an MCP socket and its tools."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, Protocol

from crewlet.turns.contract.tool import Tool, ToolResult

MAX_LINE_BYTES: Final = 8 * 1024 * 1024
"""The longest request. A longer one ends the connection."""


class ServedTools(Protocol):
    """The tools behind a socket."""

    async def tools(self) -> Sequence[Tool]: ...

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult: ...
