"""The MCP socket of a command's turn. A command that does not use it loads and stores nothing."""

from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import structs

from crewlet.agents.mcp_server.listener import McpSocket
from crewlet.events import types
from crewlet.turns.contract.turn import Outcome, Turn, TurnEvent

if TYPE_CHECKING:
    from crewlet.agents.mcp_server.turn_tools import TurnTools

TOOL_RESULT: Final = "tool_result"
"""The type of the event that gives a command the result of a call that waited for a person."""


def answered_approvals(turn: Turn) -> list[str]:
    """The run ids of the approvals and questions whose answers are among the turn's events."""
    ends = (one for one in turn.events if one.type in (types.RUN_COMPLETED, types.RUN_FAILED))
    run_ids = (str(one.metadata.get("run_id")) for one in ends)
    return [run_id for run_id in run_ids if run_id.startswith(("approval-", "question-"))]


class TurnSocket:
    """Serves the turn's tools in `folder`. May raise OSError."""

    def __init__(self, turn: Turn, folder: Path) -> None:
        self._turn = turn
        self._tools: TurnTools | None = None
        self.listener = McpSocket(folder, self._served)

    async def with_results(self) -> Turn:
        """Make the calls that a person has now decided, and return the turn with their results.

        Each result is added as an event of the type TOOL_RESULT.
        """
        turn = self._turn
        if not (run_ids := answered_approvals(turn)):
            return turn
        results = [
            TurnEvent(
                id=one.call.id,
                type=TOOL_RESULT,
                timestamp=turn.events[-1].timestamp,
                subject=one.call.name,
                body=one.result.text,
                metadata={
                    "arguments": msgspec.json.decode(one.call.arguments),
                    "failed": one.result.failed,
                },
            )
            for one in await self._served().decided_calls(run_ids)
        ]
        return structs.replace(turn, events=(*turn.events, *results))

    def outcome(self) -> Outcome | None:
        """See `TurnTools.outcome`."""
        return None if self._tools is None else self._tools.outcome()

    def _served(self) -> TurnTools:
        if self._tools is None:
            from crewlet.agents.mcp_server.turn_tools import TurnTools

            self._tools = TurnTools(self._turn)
        return self._tools
