"""Makes a tool call, so that no later attempt of the turn blindly repeats its effect.

A turn may be attempted several times, for example after a crash. So a call of a writing tool is
logged as `Begun` before it is made, and gets a `Result` row afterwards. If a later attempt makes
the same call, it gets the logged result, or is told that the outcome is unknown.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, Final

import structlog
from msgspec.structs import replace

from actors.failpoints import reached
from actors.fleet.lease import Fenced
from crewlet.agents.calls.approval import CallApprovals
from crewlet.agents.calls.masks import KEEP_SECRET
from crewlet.agents.calls.request import CallRequest
from crewlet.agents.calls.seat_tools import SeatTools
from crewlet.agents.calls.write_rules import (
    Make,
    OverLimit,
    Replay,
    ReportUnknown,
    call_digest,
    call_limit,
    decide_write,
    idempotency_key,
    in_scope,
)
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.log_state import (
    EXPOSED,
    TRUSTED_TOOLS,
    shortened,
)
from crewlet.agents.conversation.rows import (
    Begun,
    Note,
    Result,
    Status,
)
from crewlet.agents.services import agents_of
from crewlet.errors import StoreUnavailable, TurnStopped
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.turns.context import (
    confirm,
    node_context,
)
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.outcomes import raised
from crewlet.turns.contract.step import step_scope
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.tool_source import SupportsPrepare
from crewlet.turns.contract.turn import Turn, state_of

UNKNOWN: Final = (
    "Outcome unknown: this call was interrupted and may have taken effect. It was not repeated. "
    "Check with a reading tool, or ask a person, before you make it again."
)
TURN_OVER: Final = "Not called: the turn is over."

STORED_RESULT_CHARS: Final = 1_000_000

_PARKED_WRITE: Final = "parked_write"
"""Names the log's note that holds the key of a write that waits for a person's answer."""

log = structlog.get_logger(__name__)


class CallExecutor:
    """Makes the calls of one attempt.

    - `repeats_mask` says whether a model's arguments have `***` where a result has hidden a secret.
    - `told` has the positions of the writes whose outcome the caller has got.
    - `interrupted` has the ids of the calls whose outcome is unknown, and that left no text.
    """

    def __init__(
        self,
        turn: Turn,
        log: ConversationLog,
        tools: SeatTools,
        now: Callable[[], datetime],
        repeats_mask: Callable[[Mapping[str, Any]], bool],
    ) -> None:
        self._turn = turn
        self._log = log
        self._tools = tools
        self._now = now
        self._repeats_mask = repeats_mask
        self._context = node_context(turn)
        self._agents = agents_of(turn)
        self._writing = asyncio.Lock()
        self._reads: Counter[str] = Counter()
        self.approvals = CallApprovals(turn, log)
        self.told: set[int] = set()
        self.interrupted: set[str] = set()

    async def run(self, request: CallRequest) -> ToolResult | Parked:
        """Return the call's result, or `Parked` if it waits for a person."""
        if not request.tool.writes:
            return await self._read(request)
        # One at a time, because each write is decided from the outcomes of those before it.
        async with self._writing:
            return await self._write(request)

    def is_over(self) -> bool:
        has_ended = self._context is not None and self._context.over
        return has_ended or bool(state_of(self._turn).safety_stop)

    async def _read(self, request: CallRequest) -> ToolResult | Parked:
        """Call a tool that changes nothing, if its call limit and the checks allow it."""
        tool = request.tool
        if 0 < tool.max_calls <= self._reads[tool.name]:
            return ToolResult(f"Not called: {call_limit(tool)}.", failed=True)
        if (substitute := await self._refusal_or_wait(request)) is not None:
            return substitute
        self._reads[tool.name] += 1
        if self._log.state.trusted and tool.name not in TRUSTED_TOOLS:
            # Before the call, so that no crash leaves a stranger's text in a trusted log.
            await self._log.write(Note(key=EXPOSED, text="1"))
        result = await self._invoke(request, request.arguments)
        if isinstance(result, ToolResult) and result.unknown:
            # A read has no effect to be in doubt about, so the caller may simply repeat it.
            return replace(result, failed=True, unknown=False)
        return result

    async def _write(self, request: CallRequest) -> ToolResult | Parked:
        """Make a writing call, or return the logged outcome if it repeats an earlier write."""
        tool = request.tool
        writes = in_scope(self._log.state.writes.values(), step_scope(), by_code=request.by_code)
        digest = call_digest(tool.name, request.arguments)
        for write in (one for one in writes if one.status == "begun"):
            if write.digest == digest and self._log.note(_PARKED_WRITE) == write.key:
                await confirm(self._turn)
                # Cleared first: after a crash from here on, the outcome is unknown.
                await self._log.set_note(_PARKED_WRITE, "")
                return await self._finish(request, write.position, write.key)
        tools = self._tools.listed
        limit, by_code = request.max_writes, request.by_code
        match decide_write(tool, digest, writes, request.was_told, limit, tools, by_code=by_code):
            case Replay(write):
                self.told.add(write.position)
                if request.logged is not None and not write.result_position:
                    await self._record(request, write.position, ToolResult(write.result))
                return ToolResult(write.result, write.status == "failed", replayed=True)
            case ReportUnknown(write):
                return await self._record(
                    request, write.position, ToolResult(write.result, unknown=True)
                )
            case OverLimit(reason):
                return ToolResult(f"Not called: {reason}.", failed=True)
            case Make(key, repeats):
                # The `begun` row of a repeated call shows that it was approved.
                if not repeats and (substitute := await self._refusal_or_wait(request)) is not None:
                    return substitute
                return await self._make(request, digest, key)

    async def _make(self, request: CallRequest, digest: str, key: str) -> ToolResult | Parked:
        """Log the write as begun and make it. An empty `key` asks for a new idempotency key."""
        tool = request.tool
        if isinstance(request.source, SupportsPrepare):
            await request.source.prepare(self._turn, tool.name)
        await confirm(self._turn)
        if self.is_over():  # the call may have waited behind another write
            return ToolResult(TURN_OVER, failed=True)
        key = key or self._new_key(tool)
        reached("before_write_begun")
        # Stored before the call. A rerun that finds this row without a result knows that the call
        # may have taken effect.
        row = Begun(
            tool=tool.name, digest=digest, arguments=request.shown, key=key, by_code=request.by_code
        )
        # A retry of a handler's own code matches a call only with those of the same durable step.
        # A turn that a model runs has no steps, and `step=None` matches a call anywhere.
        has_steps = not (self._context and self._context.work and self._context.work.has_model)
        position = await self._log.write(replace(row, step=step_scope() if has_steps else None))
        reached("after_write_begun")
        return await self._finish(request, position, key)

    async def _finish(self, request: CallRequest, position: int, key: str) -> ToolResult | Parked:
        """Make the write that was begun at `position`, or continue it after its question."""
        tool = request.tool
        arguments = request.arguments
        if tool.key_argument:
            arguments = {**arguments, tool.key_argument: key}
        result = await self._invoke(request, arguments)
        if isinstance(result, Parked):
            await self._log.set_note(_PARKED_WRITE, key)
            return result
        reached("after_write_called")
        result = await self._record(request, position, result)
        reached("after_write_recorded")
        return result

    def _new_key(self, tool: Tool) -> str:
        """Return the idempotency key for a write that is about to be logged as begun.

        If the tool is an operation on a state log, the key includes the current time. A later
        attempt cannot compute that key again, so it reads the key from the `Begun` row.
        """
        key = idempotency_key(self._log.id, self._log.last + 1, tool.name)
        return derived_op_id(self._now(), key, step=tool.name) if tool.operation else key

    async def _record(self, request: CallRequest, begun: int, result: ToolResult) -> ToolResult:
        """Log the outcome of a write, and return it as the caller gets it."""
        status: Status = "unknown" if result.unknown else "failed" if result.failed else "succeeded"
        text = shortened(result.text, STORED_RESULT_CHARS)
        await self._log.write(
            Result(begun=begun, status=status, text=text, exit_code=result.exit_code)
        )
        self.told.add(begun)
        if not result.unknown:
            return result
        if not result.text.strip():
            self.interrupted.add(request.call.id)
        return replace(result, text=f"{UNKNOWN}\n{result.text}".strip(), failed=True)

    async def _invoke(
        self, request: CallRequest, arguments: Mapping[str, Any]
    ) -> ToolResult | Parked:
        if request.tool.exact_argument and request.by_code:
            arguments = {**arguments, request.tool.exact_argument: True}
        try:
            return await request.source.call(self._turn, request.tool.name, arguments)
        except Fenced, StoreUnavailable, TurnStopped:
            raise
        except Exception as error:
            reason = raised(error).reason
            log.warning("tool_source_raised", tool=request.tool.name, error=reason)
            # The source may have raised after its effect.
            return ToolResult(reason, failed=True, unknown=True)

    async def _refusal_or_wait(self, request: CallRequest) -> ToolResult | Parked | None:
        """Return None if the call may be made, else what its caller gets instead."""
        tool = request.tool
        may_save_a_mask = tool.server and tool.writes and not request.by_code
        if may_save_a_mask and self._repeats_mask(request.arguments):
            return ToolResult(KEEP_SECRET, failed=True)
        for check in self._agents.call_checks if self._agents and not request.by_code else ():
            if (substitute := await check(self._turn, request.call, request.context)) is not None:
                return substitute
        return await self.approvals.check(request)
