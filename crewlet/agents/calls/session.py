"""`AgentSession`: the conversation log and the tools of one attempt of a turn.

Every tool call of a turn goes through its session. `seat_tools` decides which tools the turn may
use, `execution` makes each call, and `event_rows` writes the turn's events into the log.

A retry of a turn may make a writing call that an earlier attempt has made already. Whether it gets
the logged result or a new call depends on whether the caller had seen that result. `told` tracks
this. The caller is the model loop, an agent program through MCP, or a user's code.
"""

import asyncio
import json
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from functools import cached_property, partial
from typing import Any, Final

from msgspec.structs import replace

from crewlet.agents.calls.event_rows import EventRows, sent_times
from crewlet.agents.calls.execution import TURN_OVER, CallExecutor
from crewlet.agents.calls.long_results import READ_MORE, LongResults, name_of
from crewlet.agents.calls.masks import MaskedLines
from crewlet.agents.calls.request import CallRequest
from crewlet.agents.calls.seat_tools import SeatTools
from crewlet.agents.calls.write_rules import (
    max_writes_for,
)
from crewlet.agents.conversation import copies
from crewlet.agents.conversation.memory.background import rows_before
from crewlet.agents.conversation.memory.carry_over import expiry, next_start
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.dialogue import QUESTIONS, own_call
from crewlet.agents.conversation.memory.handover import first_row
from crewlet.agents.conversation.memory.history import metadata_of
from crewlet.agents.conversation.memory.kept import CONVERSATION, gap_in
from crewlet.agents.conversation.memory.log_state import (
    OpenCall,
    tool_message,
)
from crewlet.agents.conversation.memory.recall import stored_text
from crewlet.agents.conversation.memory.room import affordable_bytes
from crewlet.agents.conversation.origins import Origin, origin_of, save_origin
from crewlet.agents.conversation.rows import (
    Message,
)
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.models.reply import Call, decoded
from crewlet.agents.posting import is_agent_or_program
from crewlet.agents.prompt import input_text
from crewlet.agents.services import agents_of
from crewlet.turns.context import (
    node_context,
    runs_model,
    using_tool,
)
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.tool_source import ToolSource
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.messages.cancelled import has_cancelled

REPLAYED: Final = (
    "[Not made again: an earlier attempt of this turn made this call. The text above is its "
    "result from then.]"
)


class AgentSession:
    """One attempt of a turn. Get it from `agent_session`."""

    def __init__(self, turn: Turn, *, stored: bool = True) -> None:
        self._turn = turn
        self._context = node_context(turn)
        self._agents = agents_of(turn)
        self._store = self._agents.store if stored and self._agents else None
        self._origin = Origin("")
        self._opened = False
        self._has_model = runs_model(turn) or (
            self._agents is not None and is_agent_or_program(self._agents.company(), turn)
        )
        self.log = ConversationLog(for_model=self._has_model, accepted=self._accepted)
        self._runs_program = self._has_model and not runs_model(turn)
        self._with_new_events: Turn | None = None
        """The turn with only the events that this attempt has added to the log."""
        self._opening = asyncio.Lock()
        self._noting = asyncio.Lock()
        self._long_results = LongResults()

    @cached_property
    def _tools(self) -> SeatTools:
        return SeatTools(self._turn, self.log, self._opening, lambda: self._opened)

    @cached_property
    def _executor(self) -> CallExecutor:
        return CallExecutor(self._turn, self.log, self._tools, self._now, self._repeats_mask)

    @property
    def event_ids(self) -> tuple[str, ...]:
        return tuple(event.id for event in self._turn.events)

    @property
    def conversation(self) -> str:
        """The name of the stored log, which all turns of a conversation or a task share, or ''."""
        return self._origin.conversation

    @property
    def insiders(self) -> bool:
        """Whether insiders sent all events of this turn, in all its attempts."""
        return self.log.state.insiders

    @property
    def exposed(self) -> bool:
        """Whether the conversation may have read text that no person of the company wrote."""
        return not self.log.state.trusted

    @property
    def tool_names(self) -> tuple[str, ...]:
        """The seat's tools, if this attempt has listed them."""
        return tuple(sorted(tool.name for tool in self._tools.listed))

    @property
    def wrote(self) -> bool:
        """Whether a writing call of this turn has taken effect, or may have."""
        return any(write.status != "failed" for write in self.log.state.writes.values())

    @property
    def told(self) -> frozenset[int]:
        """The log positions of the writes whose outcome this attempt has returned to a caller."""
        return frozenset(self._executor.told)

    def start_over(self) -> None:
        """Forget which outcomes were returned, because the next caller has not seen them."""
        self._executor.told.clear()

    def written(self, name: str) -> bool:
        """Like `wrote`, for one tool."""
        writes = self.log.state.writes.values()
        return any(write.tool == name and write.status != "failed" for write in writes)

    async def serve_model(self) -> None:
        """Prepare the log for a model, if the session did not know that one reads it.

        That happens if a user's code runs a model, which the company file does not show.
        """
        if self._has_model:
            return
        self._has_model = True
        await self._drop_expired(self._now())
        if self._with_new_events is not None and self._agents is not None:
            # A hook has opened the log already, without the background that a model needs.
            for row in await rows_before(
                self._with_new_events, self.log.state, "", self._agents.threads
            ):
                await self.log.stage(row)

    async def open(self, render: Callable[[Turn], str], *, flush: bool = True) -> None:
        """Read the log and add the turn's events that are not in it. Later calls do nothing.

        `render` turns the new events into the text of a user message. Without `flush`, the events
        are not stored now, but together with the log's next row.
        """
        async with self._opening:
            if self._opened:
                return
            turn = self._turn
            state = self.log.state
            now = self._now()
            stored_log = None  # these three stay None if the log is only in memory
            first_of_new_log = None
            cancelled = None
            start_row = partial(next_start, for_model=self._has_model)
            if self._store is not None and (context := self._context) and self._agents:
                with self.log.guarded():
                    # The origin names the log that this turn continues. A user's code may have
                    # asked a colleague without opening a log, and then has stored none. The reply
                    # counts as an insider's, unless the reply itself is marked as an outsider's.
                    self._origin = await origin_of(self._store, turn, insiders=not self._has_model)
                    name = self._origin.conversation
                    logs = logs_of(self._agents)
                    stored_log = await logs.open(
                        turn.seat.handle, name, context.fence, self.event_ids
                    )
                affordable = await affordable_bytes(self._agents.company(), turn.seat.handle)
                first_of_new_log = partial(first_row, logs, turn, name, now, affordable)
                start_row = partial(start_row, retention=logs.retention, affordable=affordable)
                cancelled = partial(has_cancelled, self._store, turn.seat.handle)
            ids, sent_at = self.event_ids, sent_times(turn)
            await self.log.open(
                stored_log, turn.turn_id, ids, now, first_of_new_log, start_row, cancelled, sent_at
            )
            await self._drop_expired(now)
            new = tuple(event for event in turn.events if event.id not in state.event_ids)
            if new:
                self._with_new_events = replace(turn, events=new)
                events = EventRows(turn, self.log, self._origin, for_model=self._has_model)
                await events.stage(self._with_new_events, render)
            if flush:
                await self.log.flush()
            self._opened = True

    async def _accepted(self) -> None:
        """Record that the turn's task has begun, so that it can no longer expire."""
        if self._context is not None and (accepted := self._context.state.accepted):
            await accepted()

    async def _drop_expired(self, now: datetime) -> None:
        """Remove messages that are past the logs' retention from what the model reads.

        Not for an agent program: it has its own copy, and refers to the log's messages by index.
        """
        if self._agents is None or not self._has_model or self._runs_program:
            return
        if row := expiry(self.log.state, now, logs_of(self._agents).retention):
            await self.log.stage(row)

    async def expect(self, cause: str) -> None:
        """Store that a later turn must continue this log.

        `cause` is the id of a question's channel, whose reply starts that turn, or the id of a
        suspended turn.
        """
        if self._store is not None:
            await self.open(events_text)
            origin = Origin(self._origin.conversation, self.insiders)
            with self.log.guarded():
                await save_origin(self._store, self._turn.seat.handle, cause, origin, self._now())

    async def tools(self, *, read_more: bool = True) -> Sequence[Tool]:
        """The tools that this turn may call, sorted by name. Raises ToolsUnavailable."""
        tools = await self._tools.offered()
        # `read_more` serves long results, and the part of a conversation that a program lacks.
        if read_more and (tools or (self._runs_program and gap_in(self.log.messages))):
            tools.append(READ_MORE)
        # A provider's cache serves a request only if the tools come in the same order.
        return sorted(tools, key=lambda tool: tool.name)

    def why_withheld(self, name: str) -> str:
        """Explain why the turn lacks one of the seat's tools. Returns '' if it does not."""
        return self._tools.why_withheld(name)

    async def call(
        self,
        call: Call,
        *,
        source: ToolSource | None = None,
        whole: bool = False,
        told: frozenset[int] | None = None,
        context: Sequence[Message] | None = None,
    ) -> ToolResult | Parked:
        """Make a call if the rules allow it. A refusal or a failure is returned as a result.

        If the model's message with this call is in the log, the result is appended there too.

        - `source`: provides a tool that is not offered to models and is exempt from the turn's
          limit.
        - `whole`: leave a long result uncut.
        - `told`: for a call that has waited, the value of `self.told` when the call was chosen. An
          outcome that was returned since then cannot have been the reason for this call.
        - `context`: the messages of a calling model, if they are not the log's.

        Raises ToolsUnavailable and TurnStopped, and the errors of the log.
        """
        self._turn.checkpoint()
        if self._executor.is_over():
            return ToolResult(TURN_OVER, failed=True)
        logged = self.log.state.open_call(call.id) if call.id else None
        loop = asyncio.get_running_loop()
        started = loop.time()
        told = self.told if told is None else told
        context = context if logged is None else self.log.state.messages
        with self.log.guarded(), using_tool(self._turn, call.name):
            result = await self._dispatch(call, logged, source, told, context)
        if isinstance(result, Parked):
            return result
        if (phase := state_of(self._turn).current_phase()) is not None and not result.withheld:
            phase.add_tool_call(call.name, ms=(loop.time() - started) * 1000, failed=result.failed)
        if result.masked and self._has_model and call.id:
            result = self._masked_lines.note(result)
        if result.uncut:
            self._long_results.keep(name_of(result.uncut), result.uncut)
        if not (whole or result.whole) and call.name != READ_MORE.name:
            result = replace(result, text=self._long_results.first_page(result.text))
        spoken = self._is_spoken(call, result)
        if logged is not None:
            text = "\n".join([result.text, *remarks_on(result)])
            message = tool_message(
                call,
                text,
                result.images,
                failed=result.failed,
                withheld=result.withheld,
                spoken=spoken,
                interrupted=result.unknown and call.id in self._executor.interrupted,
                masked=bool(result.masked),
            )
            await self.log.append(message)
        elif spoken and self._runs_program and call.id and context is None and not result.replayed:
            # A program keeps its own messages, so the log would otherwise not show this call.
            await self.log.append(own_call(call, failed=result.failed))
        if not self._runs_program:
            return replace(result, text=copies.untagged(result.text))
        await self.note_copies(result.text)
        return result

    async def note_copies(self, text: str) -> None:
        """Log whose lessons and episodes a program gets, because its session keeps them."""
        if ids := copies.ids_in(text):
            async with self._noting:
                note = copies.noted(self.log.note(copies.PROGRAM_COPIES), ids)
                await self.log.set_note(copies.PROGRAM_COPIES, note)

    @cached_property
    def _masked_lines(self) -> MaskedLines:
        """The masked lines that the turn's model has seen, starting with those of earlier attempts.

        It must first be read before this attempt logs a masked result.
        """
        own = self.log.messages[self.log.turn_index :]
        return MaskedLines(one["content"] for one in own if metadata_of(one).masked)

    def _repeats_mask(self, arguments: Mapping[str, Any]) -> bool:
        return self._has_model and self._masked_lines.are_repeated_in(arguments)

    def _is_spoken(self, call: Call, result: ToolResult) -> bool:
        """Whether later turns should remember the call, because others have or may have seen it.

        That is so for a question, for a write that is not private or whose outcome is unknown, and
        for a call that a person has refused.
        """
        if result.failed or result.withheld:
            return result.unknown or call.id in self._executor.approvals.refused
        tool = self._tools.find(call.name)
        return call.name in QUESTIONS or (tool is not None and tool.writes and not tool.private)

    async def call_tool(self, name: str, arguments: Mapping[str, Any]) -> ToolResult | Parked:
        """`call` for a Python handler, which gets the whole result."""
        try:
            text = json.dumps(arguments, allow_nan=False)
        except (TypeError, ValueError) as error:
            return ToolResult(f"The arguments of {name} are not JSON: {error}", failed=True)
        return await self.call(Call("", name, text), whole=True)

    async def _dispatch(
        self,
        call: Call,
        logged: OpenCall | None,
        source: ToolSource | None,
        told: frozenset[int],
        context: Sequence[Message] | None,
    ) -> ToolResult | Parked:
        """Find the tool, parse the arguments, and make the call as a read or as a write."""
        if source is None:
            # A logged call is judged by the messages that the model had read when it chose it.
            tools = await self._tools.allowed(self.insiders if logged is None else logged.insiders)
        else:
            tools = {tool.name: (tool, source) for tool in await source.tools(self._turn)}
        if call.name not in tools and call.name != READ_MORE.name:
            return await self._tools.refusal(call.name, tools)
        arguments = decoded(call.arguments.strip() or "{}")
        if not isinstance(arguments, dict):
            return ToolResult(f"The arguments of {call.name} must be a JSON object.", failed=True)
        if call.name == READ_MORE.name:
            return await self._read_more(arguments)
        tool, provider = tools[call.name]
        # The session fills these. A caller's value could pass one write off as another.
        for filled in filter(None, (tool.key_argument, tool.exact_argument)):
            arguments.pop(filled, None)
        item = self._turn.work_item
        max_writes = max_writes_for(tool, arguments, item.id if item else "")
        request = CallRequest(
            call=call,
            tool=tool,
            source=provider,
            arguments=arguments,
            logged=logged,
            told=told,
            answered=self._executor.told,
            delivered=self.log.state.last_result,
            max_writes=max_writes if source is None else None,
            context=context,
        )
        return await self._executor.run(request)

    async def _read_more(self, arguments: Mapping[str, Any]) -> ToolResult:
        """Return a further page of a long result, or of the stored conversation."""
        results = self._long_results
        is_unread = arguments.get("result") == CONVERSATION and not results.has(CONVERSATION)
        if is_unread and self._store is not None and self._agents is not None:
            handle = self._turn.seat.handle
            text = await stored_text(logs_of(self._agents), handle, self._origin.conversation)
            results.keep(CONVERSATION, text)
        return results.read_more(arguments)

    def _now(self) -> datetime:
        return self._agents.clock.now() if self._agents else datetime.now(UTC)


def remarks_on(result: ToolResult) -> list[str]:
    """What a model is told after a tool's own text."""
    return [remark for remark in (result.notice, REPLAYED if result.replayed else "") if remark]


def events_text(turn: Turn) -> str:
    return input_text(turn)


async def agent_session(
    turn: Turn,
    *,
    stored: bool = True,
    render: Callable[[Turn], str] = events_text,
    flush: bool = True,
    for_model: bool = False,
) -> AgentSession:
    """Return the turn's session, which is opened on first use.

    The options count only then. With `stored=False` the log is kept in memory, as it is outside a
    node. `render` writes the user message; its turn has only the events that are new to the log.
    `for_model` counts at any time; see `AgentSession.serve_model`.
    """
    state = state_of(turn)
    session = state.session
    if not isinstance(session, AgentSession):
        session = state.session = AgentSession(turn, stored=stored)
    if for_model:
        await session.serve_model()
    await session.open(render, flush=flush)
    return session
