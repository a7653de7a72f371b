"""A turn's conversation log and tools. Every tool call of a turn goes through its session.

A turn may be attempted several times, for example after a crash. A "write" is a call of a tool that
changes something, and a later attempt must not blindly make it again. So the session logs a `Begun`
row before each write and a `Result` row after it. If a later attempt makes the same call, it gets
the logged result, or is told that the outcome is unknown.

The session also decides which tools the turn may use, and asks for approval of a call.

An *insider* is a seat, a schedule or an operator, and any other sender is an *outsider*. Some tools
are *withheld* from a turn that an outsider has woken. A call is *parked* while it waits for a
person. A *note* is a value that the log stores under a key. To *stage* a row is to append it in
memory, so that the log's next write stores it.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from datetime import UTC, datetime
from functools import cached_property, partial
from typing import Any, Final

import structlog
from msgspec import Struct
from msgspec.structs import replace

from actors.failpoints import reached
from actors.fleet.lease import Fenced
from crewlet.agents.calls.asked_calls import AskedCalls
from crewlet.agents.calls.long_results import READ_MORE, LongResults, name_of
from crewlet.agents.calls.masks import KEEP_SECRET, MaskedLines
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
    max_writes_for,
)
from crewlet.agents.conversation import copies
from crewlet.agents.conversation.memory import orders
from crewlet.agents.conversation.memory.background import ISSUE_EDITED, rows_after, rows_before
from crewlet.agents.conversation.memory.carry_over import expiry, next_start
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.dialogue import QUESTIONS, own_call
from crewlet.agents.conversation.memory.handover import first_row
from crewlet.agents.conversation.memory.kept import CONVERSATION, gap_in
from crewlet.agents.conversation.memory.log_state import (
    EXPOSED,
    TRUSTED_TOOLS,
    OpenCall,
    shortened,
    tool_message,
)
from crewlet.agents.conversation.memory.recall import stored_text
from crewlet.agents.conversation.memory.room import affordable_bytes
from crewlet.agents.conversation.origins import Origin, origin_of, save_origin
from crewlet.agents.conversation.rows import (
    Begun,
    Events,
    Message,
    Note,
    Result,
    Row,
    Status,
    Write,
)
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.models.reply import Call, decoded
from crewlet.agents.posting import is_agent_or_program
from crewlet.agents.prompt import input_text, words_text
from crewlet.agents.services import agents_of
from crewlet.agents.trust import withheld
from crewlet.agents.trust.exposure import advice_in, are_trusted, words_in, words_of_verdict
from crewlet.agents.trust.insiders import from_insiders
from crewlet.errors import StoreUnavailable, TurnStopped
from crewlet.events.ids import is_named
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.turns.context import (
    asked_for,
    confirm,
    conversation_in,
    fence_of,
    node_context,
    runs_model,
    using_tool,
)
from crewlet.turns.contract.decision import Approved, Parked, Refused
from crewlet.turns.contract.outcomes import raised
from crewlet.turns.contract.step import step_scope
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.tool_source import Preparing, Previewing, Screening, ToolSource
from crewlet.turns.contract.turn import Turn, TurnEvent, state_of
from crewlet.turns.messages.cancelled import has_cancelled
from crewlet.turns.messages.outsiders import OUTSIDER, is_marked, withheld_in

UNKNOWN: Final = (
    "Outcome unknown: this call was interrupted and may have taken effect. It was not repeated. "
    "Check with a reading tool, or ask a person, before you make it again."
)
REPLAYED: Final = (
    "[Not made again: an earlier attempt of this turn made this call. The text above is its "
    "result from then.]"
)
LAST_REPLY: Final = (
    "No further reply is due. Only the answer that you give now is delivered to whoever asked you, "
    "so make it complete, and repeat what you said earlier if it still holds."
)
TURN_OVER: Final = "Not called: the turn is over."

ARGUMENT_CHARS: Final = 300
STORED_RESULT_CHARS: Final = 1_000_000

_PARKED_WRITE: Final = "parked_write"
"""Names the log's note that holds the key of a write that waits for a person's answer."""

log = structlog.get_logger(__name__)


class _Request(Struct, frozen=True, kw_only=True):
    """A call whose tool and arguments are known. Positions are those of rows in the log.

    - `logged`: the call's entry in the log, if the model loop made it.
    - `told`: the writes whose outcome the caller had when it chose this call.
    - `answered`: the writes whose outcome this attempt has returned by now.
    - `delivered`: the position of the last tool result that was logged for a model.
    - `max_writes`: the turn's limit of writing calls, or None if this call is exempt.
    - `context`: the messages that the calling model has read, if they are known.
    """

    call: Call
    tool: Tool
    source: ToolSource
    arguments: Mapping[str, Any]
    logged: OpenCall | None
    told: frozenset[int]
    answered: Set[int]
    delivered: int
    max_writes: int | None
    context: Sequence[Message] | None

    @property
    def by_code(self) -> bool:
        """Whether a user's Python code made the call. Calls of models and MCP clients
        have an id.
        """
        return not self.call.id

    def was_told(self, write: Write) -> bool:
        """Whether the caller knew the outcome of this earlier write when it made this call.

        If it did, an equal call is meant as a new one. If not, the call repeats that write.

        A success counts as known as soon as it has been returned to any call. So if a rerun makes
        two equal calls, the first gets the first logged result and the second gets the second. An
        unknown outcome counts as known only if the caller could read it before it chose this call.
        """
        if write.status == "failed":  # a handler that starts over must be able to try again
            return self.logged is None or write.result_position <= self.delivered
        succeeded = write.status == "succeeded"
        if self.logged is None:
            return write.position in self.told or (succeeded and write.position in self.answered)
        return 0 < write.result_position < (self.delivered if succeeded else self.logged.position)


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
        self._new: Turn | None = None
        """The turn with only the events that this attempt has added to the log."""
        self._tools: dict[str, tuple[Tool, ToolSource]] | None = None
        self._beyond_limit: set[str] = set()  # the seat's tools that `tool_limit` leaves out
        self._opening = asyncio.Lock()
        self._writing = asyncio.Lock()
        self._noting = asyncio.Lock()
        self._long_results = LongResults()
        self._reads: Counter[str] = Counter()
        self._told: set[int] = set()
        self._refused: set[str] = set()  # the ids of the calls that a person has refused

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
        return tuple(sorted(self._tools or ()))

    @property
    def wrote(self) -> bool:
        """Whether a writing call of this turn has taken effect, or may have."""
        return any(write.status != "failed" for write in self.log.state.writes.values())

    @property
    def told(self) -> frozenset[int]:
        """The positions of the writes whose outcome the caller has got in this attempt."""
        return frozenset(self._told)

    def start_over(self) -> None:
        """Forget which outcomes were returned, because the next caller has not seen them."""
        self._told.clear()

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
        if self._new is not None and self._agents is not None:  # a hook has opened the log
            for row in await rows_before(self._new, self.log.state, "", self._agents.threads):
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
            rows = None
            first = None
            cancelled = None
            start_row = partial(next_start, for_model=self._has_model)
            if self._store is not None and (context := self._context) and self._agents:
                with self.log.guarded():
                    # A user's code may have asked a colleague without opening a log, and then has
                    # left no origin. Its reply counts as an insider's, unless the reply itself is
                    # marked.
                    self._origin = await origin_of(self._store, turn, insiders=not self._has_model)
                    name = self._origin.conversation
                    logs = logs_of(self._agents)
                    rows = await logs.open(turn.seat.handle, name, context.fence, self.event_ids)
                affordable = await affordable_bytes(self._agents.company(), turn.seat.handle)
                first = partial(first_row, logs, turn, name, now, affordable)
                start_row = partial(start_row, retention=logs.retention, affordable=affordable)
                cancelled = partial(has_cancelled, self._store, turn.seat.handle)
            ids, sent_at = self.event_ids, _sent_at(turn)
            await self.log.open(rows, turn.turn_id, ids, now, first, start_row, cancelled, sent_at)
            await self._drop_expired(now)
            new = tuple(event for event in turn.events if event.id not in state.event_ids)
            if new:
                self._new = replace(turn, events=new)
                await self._stage_events(self._new, render)
            if flush:
                await self.log.flush()
            self._opened = True

    async def _accepted(self) -> None:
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

    async def _stage_events(self, turn: Turn, render: Callable[[Turn], str]) -> None:
        """Stage the log's row for new events, with the rows that give a model their context."""
        events = await self.log.with_earlier_writes(self._events_row(turn, render), _sent_at(turn))
        if await self._hears_last_reply():
            events = replace(events, words=f"{events.words}\n\n{LAST_REPLY}".lstrip())
        rows: list[Row] = [events]
        if self._agents is not None and self._has_model:
            state = self.log.state
            persons_texts = self._persons_texts(turn, events)
            before = await rows_before(
                turn, state, events.text, self._agents.threads, persons_texts
            )
            rows = [*before, events, *rows_after(turn, state)]
        if any(map(is_marked, turn.events)) and not self.log.note(OUTSIDER):
            rows.insert(0, Note(key=OUTSIDER, text="1"))
        for row in rows:
            await self.log.stage(row)

    def _persons_texts(self, turn: Turn, row: Events) -> dict[str, str]:
        """The texts of an item that this row presents as a person's words."""
        if self._agents is None or not (row.trusted or row.words):
            return {}
        events = turn.events if row.trusted else turn.events[-1:]
        return orders.texts_in(events, self._agents.company())

    async def _hears_last_reply(self) -> bool:
        """Whether this turn handles the last open reply of one of the seat's inquiries."""
        if self._context is None or self._context.inquiries is None:
            return False
        with self.log.guarded():
            return await self._context.inquiries.hears_last_reply()

    def _events_row(self, turn: Turn, render: Callable[[Turn], str]) -> Events:
        """Build the row for the turn's events: their text, and how far they can be trusted."""
        shown = tuple(one for one in turn.events if not self.log.state.was_answered(one.id))
        shown = shown or turn.events
        digest = turn.digest if len(shown) == len(self._turn.events) else ""  # it covers all events
        insiders = self._agents is not None and from_insiders(
            turn.events, self._agents.company(), origin_was=self._origin.insiders
        )
        trusted = self._are_trusted(turn)
        words = "" if trusted else self._own_words(shown)
        if words:
            shown = tuple(replace(one, body=one.body.removesuffix(advice_in(one))) for one in shown)
        return Events(
            turn_id=turn.turn_id,
            ids=tuple(event.id for event in turn.events),
            text=render(replace(turn, events=shown, digest=digest)),
            insiders=insiders,
            trusted=trusted,
            words=words,
            sent_at=max(_sent_at(turn).values(), default=None),
            root=None if conversation_in(turn) else asked_for(turn),
        )

    def _are_trusted(self, turn: Turn) -> bool:
        """Whether the events count as instruction. False for a seat without model or memory."""
        if self._agents is None:
            return False
        company = self._agents.company()
        is_needed = turn.seat.handle in company.remembering or company.has_model(turn.seat.handle)
        return is_needed and are_trusted(turn.events, company, self.log.state.trusted_text())

    def _own_words(self, events: Sequence[TurnEvent]) -> str:
        """Return the text that a model gets as instruction, after the events that it gets as data.

        That is the node's advice, and then a person's own words. Only the words of the last event
        count, because a later event may have edited or withdrawn an earlier one.
        """
        if self._agents is None or not self._agents.company().has_model(self._turn.seat.handle):
            return ""
        words = words_in(events[-1], self._agents.company()) or words_of_verdict(events[-1])
        persons_words = words_text(words.by, words.text) if words and words.text else ""
        is_edited = any(orders.is_persons_edit(one, self._agents.company()) for one in events)
        edited = ISSUE_EDITED if is_edited and orders.told_in(self.log.messages).strip() else ""
        return "\n\n".join(
            filter(None, [*dict.fromkeys(map(advice_in, events)), edited, persons_words])
        )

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
        allowed = await self._allowed(self.insiders)
        await self._note_withheld(allowed)
        tools = [_offered(tool) for tool, _ in allowed.values()]
        # `read_more` serves long results, and the part of a conversation that a program lacks.
        if read_more and (tools or (self._runs_program and gap_in(self.log.messages))):
            tools.append(READ_MORE)
        # A provider's cache serves a request only if the tools come in the same order.
        return sorted(tools, key=lambda tool: tool.name)

    async def _allowed(self, insiders: bool) -> dict[str, tuple[Tool, ToolSource]]:
        """Return the tools that the turn may call, by name, each with the source that runs it."""
        async with self._opening:
            if self._tools is None:
                sources = self._agents.tool_sources if self._agents else ()
                listed = [(tool, one) for one in sources for tool in await one.tools(self._turn)]
                only = state_of(self._turn).tool_limit
                self._beyond_limit = {x.name for x, _ in listed if only and not only.allows(x)}
                self._tools = {
                    x.name: (x, by) for x, by in listed if x.name not in self._beyond_limit
                }
        limit = await state_of(self._turn).insiders_limit()
        return {
            name: (tool, source)
            for name, (tool, source) in self._tools.items()
            if withheld.is_offered(tool, insiders=insiders, limit=limit)
        }

    async def _note_withheld(self, allowed: Collection[str]) -> None:
        """Record which tools the turn lacks because an outsider has sent one of its events.

        They are recorded in the attempt's state and in the log.
        """
        state = state_of(self._turn)
        tools = [tool for tool, _ in (self._tools or {}).values()]
        if len(tools) == len(allowed):
            return
        if (found := withheld.by_setting(tools, allowed)) != state.withheld:
            state.withheld = found
            if self._opened:
                await self.log.stage(Note(key=withheld.WITHHELD, text=withheld_in(state)))

    def why_withheld(self, name: str) -> str:
        """Explain that the turn's limit or an outsider withholds one of the seat's tools.

        Returns '' if the tool is not withheld for these reasons.
        """
        if name in self._beyond_limit and (only := state_of(self._turn).tool_limit):
            return f"There is no tool {name!r} in this turn, because {only.reason}."
        tool, _ = (self._tools or {}).get(name, (None, None))
        if tool is None or tool.setting not in state_of(self._turn).withheld or not tool.insiders:
            return ""
        return withheld.refusal(tool, insiders=self.insiders)

    async def _refusal(self, name: str, allowed: Collection[str]) -> ToolResult:
        await self._note_withheld(await self._allowed(self.insiders))
        why = self.why_withheld(name) or _no_such_tool(name, sorted(allowed))
        return ToolResult(why, failed=True)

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

        If the call is open in the log, its result is appended.

        - `source`: provides a tool that is not offered to models and is exempt from the turn's
          limit.
        - `whole`: leave a long result uncut.
        - `told`: for a call that has waited, the value of `self.told` when the call was chosen.
        - `context`: the messages of a calling model, if they are not the log's.

        Raises ToolsUnavailable and TurnStopped, and the errors of the log.
        """
        self._turn.checkpoint()
        if self._is_over():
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
            fields = {"failed": result.failed, "withheld": result.withheld, "spoken": spoken}
            await self.log.append(tool_message(call, text, result.images, **fields))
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
        return MaskedLines(one["content"] for one in own if one["role"] == "tool")

    def _is_spoken(self, call: Call, result: ToolResult) -> bool:
        """Whether later turns should remember the call, because others have or may have seen it.

        That is so for a question, for a write that is not private or whose outcome is unknown, and
        for a call that a person has refused.
        """
        if result.failed or result.withheld:
            return result.unknown or call.id in self._refused
        tool, _ = (self._tools or {}).get(call.name, (None, None))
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
            tools = await self._allowed(self.insiders if logged is None else logged.insiders)
        else:
            tools = {tool.name: (tool, source) for tool in await source.tools(self._turn)}
        if call.name not in tools and call.name != READ_MORE.name:
            return await self._refusal(call.name, tools)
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
        request = _Request(
            call=call,
            tool=tool,
            source=provider,
            arguments=arguments,
            logged=logged,
            told=told,
            answered=self._told,
            delivered=self.log.state.last_result,
            max_writes=max_writes if source is None else None,
            context=context,
        )
        if not tool.writes:
            return await self._read(request)
        # One at a time, because each write is decided from the outcomes of those before it.
        async with self._writing:
            return await self._write(request)

    async def _read_more(self, arguments: Mapping[str, Any]) -> ToolResult:
        """Return a further page of a long result, or of the stored conversation."""
        results = self._long_results
        is_unread = arguments.get("result") == CONVERSATION and not results.has(CONVERSATION)
        if is_unread and self._store is not None and self._agents is not None:
            handle = self._turn.seat.handle
            text = await stored_text(logs_of(self._agents), handle, self._origin.conversation)
            results.keep(CONVERSATION, text)
        return results.read_more(arguments)

    def _is_over(self) -> bool:
        has_ended = self._context is not None and self._context.over
        return has_ended or bool(state_of(self._turn).safety_stop)

    async def _read(self, request: _Request) -> ToolResult | Parked:
        """Call a tool that changes nothing, if its call limit and the checks allow it."""
        tool = request.tool
        if 0 < tool.max_calls <= self._reads[tool.name]:
            return ToolResult(f"Not called: {call_limit(tool)}.", failed=True)
        if (instead := await self._checked(request)) is not None:
            return instead
        self._reads[tool.name] += 1
        if not self.exposed and tool.name not in TRUSTED_TOOLS:
            # Before the call, so that no crash leaves a stranger's text in a trusted log.
            await self.log.write(Note(key=EXPOSED, text="1"))
        result = await self._invoke(request, request.arguments)
        if isinstance(result, ToolResult) and result.unknown:
            # A read has no effect to be in doubt about, so the caller may simply repeat it.
            return replace(result, failed=True, unknown=False)
        return result

    async def _write(self, request: _Request) -> ToolResult | Parked:
        """Make a writing call, or return the logged outcome if it repeats an earlier write."""
        tool = request.tool
        writes = in_scope(self.log.state.writes.values(), step_scope(), by_code=request.by_code)
        digest = call_digest(tool.name, request.arguments)
        for write in (one for one in writes if one.status == "begun"):
            if write.digest == digest and self.log.note(_PARKED_WRITE) == write.key:
                await confirm(self._turn)
                # Cleared first: after a crash from here on, the outcome is unknown.
                await self.log.set_note(_PARKED_WRITE, "")
                return await self._finish(request, write.position, write.key)
        tools = (one for one, _ in (self._tools or {}).values())
        limit, by_code = request.max_writes, request.by_code
        match decide_write(tool, digest, writes, request.was_told, limit, tools, by_code=by_code):
            case Replay(write):
                self._told.add(write.position)
                if request.logged is not None and not write.result_position:
                    await self._record(write.position, ToolResult(write.result))
                return ToolResult(write.result, write.status == "failed", replayed=True)
            case ReportUnknown(write):
                return await self._record(write.position, ToolResult(write.result, unknown=True))
            case OverLimit(reason):
                return ToolResult(f"Not called: {reason}.", failed=True)
            case Make(key, repeats):
                # The `begun` row of a repeated call shows that it was approved.
                if not repeats and (instead := await self._checked(request)) is not None:
                    return instead
                return await self._make(request, digest, key)

    async def _make(self, request: _Request, digest: str, key: str) -> ToolResult | Parked:
        """Log the write as begun and make it. An empty `key` asks for a new idempotency key."""
        tool = request.tool
        arguments = request.arguments
        if isinstance(request.source, Preparing):
            await request.source.prepare(self._turn, tool.name)
        await confirm(self._turn)
        if self._is_over():  # the call may have waited behind another write
            return ToolResult(TURN_OVER, failed=True)
        key = key or self._new_key(tool)
        shown = shortened(json.dumps(arguments, ensure_ascii=False), ARGUMENT_CHARS)
        reached("before_write_begun")
        # Stored before the call. A rerun that finds this row without a result knows that the call
        # may have taken effect.
        row = Begun(
            tool=tool.name, digest=digest, arguments=shown, key=key, by_code=request.by_code
        )
        has_steps = not (self._context and self._context.work and self._context.work.has_model)
        position = await self.log.write(replace(row, step=step_scope() if has_steps else None))
        reached("after_write_begun")
        return await self._finish(request, position, key)

    async def _finish(self, request: _Request, position: int, key: str) -> ToolResult | Parked:
        """Make the write that was begun at `position`, or continue it after its question."""
        tool = request.tool
        arguments = request.arguments
        if tool.key_argument:
            arguments = {**arguments, tool.key_argument: key}
        result = await self._invoke(request, arguments)
        if isinstance(result, Parked):
            await self.log.set_note(_PARKED_WRITE, key)
            return result
        reached("after_write_called")
        result = await self._record(position, result)
        reached("after_write_recorded")
        return result

    def _new_key(self, tool: Tool) -> str:
        """Return the idempotency key for a write that is about to be logged as begun.

        If the tool is an operation on a state log, the key includes the current time. A later
        attempt cannot compute that key again, so it reads the key from the `Begun` row.
        """
        key = idempotency_key(self.log.id, self.log.last + 1, tool.name)
        return derived_op_id(self._now(), key, step=tool.name) if tool.operation else key

    def _now(self) -> datetime:
        return self._agents.clock.now() if self._agents else datetime.now(UTC)

    async def _record(self, begun: int, result: ToolResult) -> ToolResult:
        """Log the outcome of a write, and return it as the caller gets it."""
        status: Status = "unknown" if result.unknown else "failed" if result.failed else "succeeded"
        text = shortened(result.text, STORED_RESULT_CHARS)
        await self.log.write(
            Result(begun=begun, status=status, text=text, exit_code=result.exit_code)
        )
        self._told.add(begun)
        if not result.unknown:
            return result
        return replace(result, text=f"{UNKNOWN}\n{result.text}".strip(), failed=True)

    async def _invoke(self, request: _Request, arguments: Mapping[str, Any]) -> ToolResult | Parked:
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

    async def _checked(self, request: _Request) -> ToolResult | Parked | None:
        """Return None if the call may be made, else what its caller gets instead."""
        tool = request.tool
        may_save_a_mask = tool.server and tool.writes and self._has_model and not request.by_code
        if may_save_a_mask and self._masked_lines.are_repeated_in(request.arguments):
            return ToolResult(KEEP_SECRET, failed=True)
        for check in self._agents.call_checks if self._agents and not request.by_code else ():
            if (instead := await check(self._turn, request.call, request.context)) is not None:
                return instead
        return await self._approval(request)

    async def _needs_approval(self, request: _Request) -> bool:
        # A call that resumes an approval request must get that request's answer, even if the log
        # has no note of the request. Another turn may have used up the answer, and a request that
        # was stored earlier may lack the note.
        approvals = self._agents.approvals if self._agents else None
        call = replace(request.call, arguments=json.dumps(request.arguments))
        if approvals is not None and await approvals.has_resumed(self._turn, call):
            return True
        if request.tool.approve or not isinstance(request.source, Screening):
            return request.tool.approve
        return await request.source.needs_approval(self._turn, request.tool.name)

    async def _approval(self, request: _Request) -> ToolResult | Parked | None:
        """Ask for approval if the call needs it. Returns None if the call may be made."""
        asked = AskedCalls(self.log, self._turn.turn_id)
        digest = call_digest(request.tool.name, request.arguments)
        if not (asked.has(digest) or await self._needs_approval(request)):
            return None
        if self._agents is None or self._agents.approvals is None:
            return ToolResult("Not called: this node cannot ask for an approval.", failed=True)
        # The key stays the same in a rerun, until the next write is begun. So one approval releases
        # one call.
        key = f"{self.log.id}:{max(self.log.start, *self.log.state.writes, 0)}"
        shown: Mapping[str, Any] | ToolResult = request.arguments
        if isinstance(request.source, Previewing):
            shown = await request.source.preview(self._turn, request.tool.name, request.arguments)
        if isinstance(shown, ToolResult):
            return shown
        call = replace(request.call, arguments=json.dumps(shown, ensure_ascii=False))
        fence = fence_of(self._turn)
        await asked.asking(digest)
        match await self._agents.approvals.decide(self._turn, call, key, fence=fence):
            case Approved():
                await asked.approved(digest)
                return None
            case Refused() as refusal:
                self._refused.add(request.call.id)
                await asked.refused(digest)
                return ToolResult(refusal.text, failed=True)
            case Parked() as parked:
                return parked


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


def _offered(tool: Tool) -> Tool:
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


def _sent_at(turn: Turn) -> dict[str, datetime]:
    return {event.id: event.timestamp for event in turn.events if is_named(event.id)}
