"""Decides which of its seat's tools a turn may call, and explains why it lacks the others.

Three things take tools away:

- The turn's `tool_limit` allows only some of the seat's tools.
- If an outsider has sent one of the turn's events, the tools for insiders are withheld
  (`crewlet.agents.trust.insiders`).
- If the turn's item has an outsider's text, `insiders_limit` gives name prefixes. A tool for
  insiders must then have one of them.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence

from msgspec.structs import replace

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.log_state import (
    shortened,
)
from crewlet.agents.conversation.rows import (
    Note,
)
from crewlet.agents.services import agents_of
from crewlet.agents.trust import withheld
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.tool_source import ToolSource
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.messages.outsiders import withheld_in


class SeatTools:
    """The tools of one attempt. They are listed once, on first use, under `lock`.

    `is_log_open` says whether the log accepts rows yet.
    """

    def __init__(
        self, turn: Turn, log: ConversationLog, lock: asyncio.Lock, is_log_open: Callable[[], bool]
    ) -> None:
        self._turn = turn
        self._log = log
        self._lock = lock
        self._is_log_open = is_log_open
        self._agents = agents_of(turn)
        self._tools: dict[str, tuple[Tool, ToolSource]] | None = None
        self._beyond_limit: set[str] = set()  # the seat's tools that `tool_limit` leaves out

    @property
    def listed(self) -> list[Tool]:
        """The tools within the turn's limit, if they have been listed."""
        return [tool for tool, _ in (self._tools or {}).values()]

    def find(self, name: str) -> Tool | None:
        tool, _ = (self._tools or {}).get(name, (None, None))
        return tool

    async def offered(self) -> list[Tool]:
        """Return the tools that the turn may call, as its caller sees them."""
        allowed = await self.allowed(self._log.state.insiders)
        await self._note_withheld(allowed)
        return [_without_key_argument(tool) for tool, _ in allowed.values()]

    async def allowed(self, insiders: bool) -> dict[str, tuple[Tool, ToolSource]]:
        """Return the tools that the turn may call, by name, each with the source that runs it."""
        async with self._lock:
            if self._tools is None:
                sources = self._agents.tool_sources if self._agents else ()
                listed = [(tool, one) for one in sources for tool in await one.tools(self._turn)]
                limit = state_of(self._turn).tool_limit
                self._beyond_limit = {
                    tool.name for tool, _ in listed if limit and not limit.allows(tool)
                }
                self._tools = {
                    tool.name: (tool, source)
                    for tool, source in listed
                    if tool.name not in self._beyond_limit
                }
        prefixes = await state_of(self._turn).insiders_limit()
        return {
            name: (tool, source)
            for name, (tool, source) in self._tools.items()
            if withheld.is_offered(tool, insiders=insiders, limit=prefixes)
        }

    async def _note_withheld(self, allowed: Collection[str]) -> None:
        """Record which tools the turn lacks because an outsider has sent one of its events.

        They are recorded in the attempt's state and in the log.
        """
        state = state_of(self._turn)
        tools = self.listed
        if len(tools) == len(allowed):
            return
        # Group the withheld tools by the key of the company file that would allow them.
        if (by_setting := withheld.by_setting(tools, allowed)) != state.withheld:
            state.withheld = by_setting
            if self._is_log_open():
                await self._log.stage(Note(key=withheld.WITHHELD, text=withheld_in(state)))

    def why_withheld(self, name: str) -> str:
        """Explain that the turn's limit or an outsider withholds one of the seat's tools.

        Returns '' if the tool is not withheld for these reasons.
        """
        if name in self._beyond_limit and (limit := state_of(self._turn).tool_limit):
            return f"There is no tool {name!r} in this turn, because {limit.reason}."
        tool = self.find(name)
        if tool is None or tool.setting not in state_of(self._turn).withheld or not tool.insiders:
            return ""
        return withheld.refusal(tool, insiders=self._log.state.insiders)

    async def refusal(self, name: str, allowed: Collection[str]) -> ToolResult:
        await self._note_withheld(await self.allowed(self._log.state.insiders))
        why = self.why_withheld(name) or _no_such_tool(name, sorted(allowed))
        return ToolResult(why, failed=True)


def _without_key_argument(tool: Tool) -> Tool:
    """Hide the argument that the session fills with an idempotency key."""
    if not tool.key_argument:
        return tool
    schema = dict(tool.parameters)
    if isinstance(properties := schema.get("properties"), Mapping):
        schema["properties"] = {k: v for k, v in properties.items() if k != tool.key_argument}
    if isinstance(required := schema.get("required"), list):
        schema["required"] = [name for name in required if name != tool.key_argument]
    return replace(tool, parameters=schema)


def _no_such_tool(name: str, names: Sequence[str]) -> str:
    known = f" The tools are: {shortened(', '.join(names), 1000)}." if names else ""
    return f"There is no tool {shortened(name, 80)!r} in this turn.{known}"
