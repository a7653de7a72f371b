"""Asks a person to approve a tool call, if the tool needs that."""

import json
from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from crewlet.agents.calls.asked_calls import AskedCalls
from crewlet.agents.calls.request import CallRequest
from crewlet.agents.calls.write_rules import (
    call_digest,
)
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.rows import Begun, Result
from crewlet.agents.services import agents_of
from crewlet.turns.context import (
    fence_of,
)
from crewlet.turns.contract.decision import Approved, Parked, Refused
from crewlet.turns.contract.step import step_scope
from crewlet.turns.contract.tool import ToolResult
from crewlet.turns.contract.tool_source import SupportsPreview, SupportsScreening
from crewlet.turns.contract.turn import Turn


class CallApprovals:
    """The approvals of one attempt. `refused` has the ids of the calls that a person refused."""

    def __init__(self, turn: Turn, log: ConversationLog) -> None:
        self._turn = turn
        self._log = log
        self._agents = agents_of(turn)
        self.refused: set[str] = set()

    async def check(self, request: CallRequest) -> ToolResult | Parked | None:
        """Ask for approval if the call needs it. Returns None if the call may be made."""
        asked_calls = AskedCalls(self._log, self._turn.turn_id)
        digest = call_digest(request.tool.name, request.arguments)
        for write in self._log.state.writes.values() if request.by_code else ():
            if write.is_refused and write.digest == digest:
                return ToolResult(write.result, failed=True)
        if not (asked_calls.has(digest) or await self._needs_approval(request)):
            return None
        if self._agents is None or self._agents.approvals is None:
            return ToolResult("Not called: this node cannot ask for an approval.", failed=True)
        # The key stays the same in a rerun, until the next write is begun. So one approval releases
        # one call.
        key = f"{self._log.id}:{max(self._log.start, *self._log.state.writes, 0)}"
        shown: Mapping[str, Any] | ToolResult = request.arguments
        if isinstance(request.source, SupportsPreview):
            shown = await request.source.preview(self._turn, request.tool.name, request.arguments)
        if isinstance(shown, ToolResult):
            return shown
        call = replace(request.call, arguments=json.dumps(shown, ensure_ascii=False))
        fence = fence_of(self._turn)
        await asked_calls.asking(digest)
        match await self._agents.approvals.decide(self._turn, call, key, fence=fence):
            case Approved():
                await asked_calls.approved(digest)
                return None
            case Refused() as refusal:
                self.refused.add(request.call.id)
                if request.by_code:
                    await self._log_refusal(request, digest, refusal.text)
                await asked_calls.refused(digest)
                return ToolResult(refusal.text, failed=True)
            case Parked() as parked:
                return parked

    async def _log_refusal(self, request: CallRequest, digest: str, text: str) -> None:
        """Keep the refusal with the turn's writes, which last for as long as its task.

        A handler's code makes the call again after each wait, when the request may be long gone.
        """
        call = Begun(
            tool=request.tool.name,
            digest=digest,
            arguments=request.shown,
            key="",
            by_code=True,
            step=step_scope(),
            is_refused=True,
        )
        await self._log.stage(call)
        await self._log.write(Result(begun=self._log.last, status="failed", text=text))

    async def _needs_approval(self, request: CallRequest) -> bool:
        # A call that resumes an approval request must get that request's answer, even if the log
        # has no note of the request. Another turn may have used up the answer, and a request that
        # was stored earlier may lack the note.
        approvals = self._agents.approvals if self._agents else None
        call = replace(request.call, arguments=json.dumps(request.arguments))
        if approvals is not None and await approvals.has_resumed(self._turn, call):
            return True
        if request.tool.approve or not isinstance(request.source, SupportsScreening):
            return request.tool.approve
        return await request.source.needs_approval(self._turn, request.tool.name)
