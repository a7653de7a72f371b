"""One run of a framework, journalled in the seat's conversation log.

Each answer is logged before its calls are made. A later attempt finishes the open calls and gives
the framework the log as its history, so the model never chooses a write twice.

Frameworks turn a tool's exception into text for the model. An approval or a lost seat therefore
only marks the run as halted, and the run ends before its next request.
"""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import Struct, structs

from crewlet.adapters.calls import ANSWERS
from crewlet.adapters.endings import EMPTY
from crewlet.adapters.inner_calls import InnerCalls
from crewlet.adapters.meter import Meter
from crewlet.adapters.parked_calls import Noted, ParkedCalls
from crewlet.agents import prompt
from crewlet.agents.builtin_tools import definition_of
from crewlet.agents.calls.asked_calls import AskedCalls
from crewlet.agents.calls.briefing import Briefing, keep_system, keep_tools
from crewlet.agents.calls.execution import STORED_RESULT_CHARS
from crewlet.agents.calls.long_results import READ_MORE
from crewlet.agents.calls.session import AgentSession, remarks_on
from crewlet.agents.calls.write_rules import call_digest
from crewlet.agents.conversation.memory.history import hint, request_messages
from crewlet.agents.conversation.memory.log_state import TOLD, calls_of, shortened, tool_message
from crewlet.agents.conversation.memory.situation import news
from crewlet.agents.conversation.rows import METADATA
from crewlet.agents.models.answers.thinking import without_thinking
from crewlet.agents.models.reply import Call, Json, decoded
from crewlet.agents.models.roles import alternating
from crewlet.agents.models.schemas import fitted
from crewlet.agents.models.words import Audience, Words
from crewlet.events.ids import derived_id
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.phases import Phase
from crewlet.turns.contract.step import step_scope
from crewlet.turns.contract.tool import Tool, instructions_of
from crewlet.turns.contract.turn import Ack, Turn, state_of

INTERRUPTED: Final = (
    "Outcome unknown: the turn was interrupted during this call, which may have taken effect."
)
NOT_YET: Final = "Not called yet: the turn waits."
NOT_APPROVED_YET: Final = (
    "Not called: an earlier task waits for a person's approval. "
    "Make this call again only if a message says that it is approved, and it has no later result."
)
REOPENED: Final = "Those calls had waited for a person's approval. Go on from their results."
STEP_DONE: Final = "That was one step of this turn. Now do your own part, as your instructions say."
AFTER_MISTAKE: Final = "The run ended with this error, and now goes on."
OTHER_CALLS: Final = "A call that the error does not explain may have taken effect."

STEP: Final = "step"
"""A metadata key of an answer with calls. It has the `step_scope` in which they were chosen."""

MISTAKES: Final = "slips"
"""The log's key for the count of the model's mistakes in a turn, after which it is tried again.

The value is the position at which the turn starts and the count, such as `42 2`."""


class Waits(Exception):
    """A call waits for a person."""

    def __init__(self, run_id: str) -> None:
        super().__init__(f"the turn waits for {run_id}")
        self.run_id = run_id


class Message(Struct, frozen=True):
    """One message of the history that a framework is given.

    - `role` is `user`, `assistant` or `tool`.
    - `calls` are the tool calls that an answer makes. A tool's result has the one call it answers.
    - `native` is the framework's own form of an answer of this turn, with the reasoning and the
      signatures that vendors want back. It is None for earlier turns.
    """

    role: str
    text: str
    calls: tuple[Call, ...] = ()
    native: Any = None


class FrameworkRun:
    """One attempt at a turn by an agent framework. Its adapter reports each step to this object.

    - `halt` is the error that ends the run before its next request, or None.
    - `calling` is a lock that is held during a call of one of the seat's tools.
    - `untagged` is shared between runs. It has the models that have closed a thinking block without
      opening it.
    """

    def __init__(
        self,
        framework: str,
        turn: Turn,
        session: AgentSession,
        briefing: Briefing,
        phase: Phase,
        untagged: set[str],
    ) -> None:
        self.turn = turn
        self.session = session
        self.phase = phase
        self.tools = [_fitted(tool) for tool in briefing.tools]
        self.meter = Meter(turn, phase)
        self.inner_calls = InnerCalls(session.log)
        self.halt: Exception | None = None
        self.calling = asyncio.Lock()
        self._framework = framework
        self._log = session.log
        self._briefing = briefing
        self._parked = ParkedCalls(session.log, turn)
        self._postponed: set[str] = set()  # ids of the calls that got NOT_YET, which stay open
        self._audience = Audience(turn)
        self._untagged = untagged

    @property
    def instructions(self) -> str:
        """The seat's role, the company's policies, and what tool servers say about their use."""
        posted = prompt.POSTED_WITHOUT_TOOLS if self._briefing.posts else ""
        how = "\n".join(filter(None, (prompt.TRUST, posted, instructions_of(self.tools))))
        return prompt.system_text(self.turn, "", (), how)

    async def resume(self) -> None:
        """Finish the calls that an earlier attempt left open. Raises Waits."""
        await self._parked.drop_refused()
        closed = self._parked.closed()  # if there are any, the open calls are another task's
        is_postponed = False  # the calls after one that waits for a person were not begun either
        for call in self._log.open_calls():
            if not self._calls_seat_tool(call):
                await self._log.append(tool_message(call, INTERRUPTED, failed=True))
            elif closed is None and self._is_of_this_step(call):
                await self.call(call)
                self.raise_if_halted()
            else:
                is_postponed = is_postponed or self._waits_for_person(call)
                text = NOT_APPROVED_YET if is_postponed else INTERRUPTED
                await self._log.append(tool_message(call, text, failed=True))
        if closed is not None:
            await self._reopen(closed)
        await self.inner_calls.tell()
        await keep_system(self.session, self.instructions)
        await keep_tools(self.session, [definition_of(tool) for tool in self.tools])
        for message in news(self._log.messages, self._briefing.situation, self._briefing.now):
            await self._log.append(message, with_next=True)
        if self._log.messages[-1]["role"] == "assistant":
            await self._log.append(hint(prompt.GO_ON), with_next=True)

    async def _reopen(self, closed: Noted) -> None:
        """Log and make the waiting calls that another turn has closed. Raises Waits."""
        await self._parked.drop(closed.position)
        # Vendors refuse an id that the history has already, and Mistral needs 9 characters.
        calls = [
            structs.replace(call, id=derived_id(self._log.last, index).replace("-", "")[:9])
            for index, call in enumerate(closed.calls)
        ]
        meta = {STEP: closed.step, TOLD: sorted(closed.told)}
        message = {"role": "assistant", "content": None, "tool_calls": _as_logged(calls)}
        await self._log.append(message | {METADATA: meta}, with_next=True)
        # Some vendors want their signed reasoning with each call since the last user message.
        await self._log.append(hint(REOPENED), with_next=True)
        for call in calls:
            await self.call(call)
            self.raise_if_halted()

    async def log_mistake(self, reason: str) -> int:
        """Log the error for the next attempt, and return the number of this turn's mistakes."""
        text = f"{AFTER_MISTAKE}\n{prompt.as_data(reason)}"
        calls = [call for call in self._log.open_calls() if not self._calls_seat_tool(call)]
        for call in calls:
            await self._log.append(tool_message(call, f"{text}\n{OTHER_CALLS}", failed=True))
        if not calls:
            await self._log.append(hint(text), with_next=True)
        start, _, count = self._log.note(MISTAKES).partition(" ")
        mistakes = int(count) + 1 if start == str(self._log.start) else 1
        await self._log.set_note(MISTAKES, f"{self._log.start} {mistakes}")
        return mistakes

    def _calls_seat_tool(self, call: Call) -> bool:
        """Whether crewlet runs the called tool. The framework runs the agent's own tools."""
        return call.name in (READ_MORE.name, *self.session.tool_names)

    def _waits_for_person(self, call: Call) -> bool:
        arguments = decoded(call.arguments.strip() or "{}")
        asked_calls = AskedCalls(self._log, self.turn.turn_id)
        return isinstance(arguments, dict) and asked_calls.has(call_digest(call.name, arguments))

    def _is_of_this_step(self, call: Call) -> bool:
        """Whether the call was chosen in the step that runs now.

        A TaskGroup can cancel an agent during a call. If the agent of a fallback, or of the
        conversation's next task, made that call again, it would do so with a new key.
        """
        chosen = (one for one in reversed(self._log.messages) if call in calls_of(one))
        step = next(chosen, {}).get(METADATA, {}).get(STEP)
        return step in (None, step_scope())

    def history(self) -> list[Message]:
        """The conversation so far. It ends with a user's message or a result."""
        logged = self._log.messages
        natives = {
            calls_of(one)[0].id: one.get(METADATA, {}).get(self._framework)
            for one in logged[self._log.turn_index :]
            if one.get("tool_calls")
        }
        messages = []
        calls_by_id = dict[str, Call]()
        for one in alternating(request_messages("", logged))[1:]:
            calls = tuple(map(_readable, calls_of(one)))
            calls_by_id |= {call.id: call for call in calls}
            native = natives.get(calls[0].id) if calls else None
            if one["role"] == "tool":
                calls = (calls_by_id[one["tool_call_id"]],)
            messages.append(Message(one["role"], one.get("content") or "", calls, native))
        return messages

    def raise_if_halted(self) -> None:
        if self.halt is not None:
            raise self.halt

    async def before_request(
        self, key: object, model: str, sent: Iterable[object], limit: int | None
    ) -> None:
        """Reserve the budget for a model request, or raise if the request may not be made.

        `sent` has the request's messages and tools in any form, and is used only to estimate its
        size.
        """
        self.raise_if_halted()
        for spec in self.meter.models().values():
            if model in (spec.name, spec.endpoint.model):
                self.meter.watch.whole_reasons.update(spec.endpoint.whole_reasons)
        try:
            self.turn.checkpoint()
            await self._log.flush()
            size = sum(len(str(one).encode(errors="replace")) for one in sent)
            await self.meter.begin(key, model, size, limit)
        except Exception as error:
            self.halt = error
            raise

    def words(self, model: str, *, has_tools: bool) -> Words:
        """Return the listener that puts the text of one answer into the turn's draft."""
        return Words(self._audience, model, self._untagged, has_tools=has_tools)

    async def answered(self, text: str, calls: Sequence[Call], native: object) -> None:
        """Log an answer of the model. `native` is made of JSON's types."""
        message: Json = {"role": "assistant", "content": without_thinking(text) or None}
        if calls:
            message["tool_calls"] = _as_logged(calls)
            message[METADATA] = {self._framework: native, STEP: step_scope()}
        if message["content"] or calls:
            await self._log.append(message, with_next=not calls)

    async def returned(self, call_id: str, text: str, *, failed: bool = False) -> None:
        """Log the result of one of the agent's own tools. Any other result is ignored."""
        logged = self._log.state.open_call(call_id)
        if logged is not None and call_id not in self._postponed:
            text = shortened(text, STORED_RESULT_CHARS)
            await self._log.append(tool_message(logged.call, text, failed=failed))
            self.phase.add_tool_call(logged.call.name, failed=failed)

    async def call(self, call: Call) -> str:
        """Call a tool of the seat, in the model's order, and return the text for the model."""
        key = object()
        async with self.calling:
            try:
                self.raise_if_halted()
                if any(tool.writes and tool.name == call.name for tool in self.tools):
                    await self.inner_calls.begin(key, call)
                logged = self._log.state.open_call(call.id)
                noted = await self._parked.drop(logged.position) if logged else None
                result = await self.session.call(call)
                if isinstance(result, Parked):
                    await self.inner_calls.end(key, None)
                    if logged is not None and self._waits_for_person(call):
                        waiting = tuple(filter(self._calls_seat_tool, self._log.open_calls()))
                        await self._parked.add(logged, waiting, result.run_id, noted)
                    raise Waits(result.run_id)
                await self.inner_calls.end(key, result.text)
            except Exception as error:
                self.halt = error
                self._postponed.add(call.id)
                return NOT_YET
        text = "\n".join([result.text, *remarks_on(result)])
        await self._log.append(tool_message(call, text, failed=result.failed))  # if still open
        return text

    async def finish(self, answer: str, call_id: str) -> Ack:
        """Log `answer` as that of the turn, or with a `call_id` as that of a call in a step."""
        last = self._log.messages[-1]
        if answer and (last["role"], last["content"]) != ("assistant", answer):
            await self.answered(answer, (), None)
        if call_id:
            done = hint(STEP_DONE)
            await self._log.append(done | {METADATA: done[METADATA] | {ANSWERS: {call_id: answer}}})
        else:
            state_of(self.turn).remark = "" if answer.strip() else EMPTY
            await self._log.end(answer)
        return Ack(answer or None)


def _as_logged(calls: Iterable[Call]) -> list[Json]:
    return [
        {
            "id": call.id,
            "type": "function",
            "function": {"name": call.name, "arguments": call.arguments},
        }
        for call in calls
    ]


def _fitted(tool: Tool) -> Tool:
    """Return the tool with a schema that vendors accept.

    Frameworks send a schema as it is, and vendors refuse some valid ones.
    """
    return structs.replace(tool, **fitted(definition_of(tool)["function"]))


def _readable(call: Call) -> Call:
    """Return the call, with `{}` for arguments that are no JSON object: vendors refuse those."""
    return call if isinstance(decoded(call.arguments), dict) else Call(call.id, call.name, "{}")
