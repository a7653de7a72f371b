"""Makes the tool calls in one answer of a model, in the model's order.

Calls of `reply`, the tool with which a model gives its final answer, are only checked and are
handled last. A call stays open until the log has its result.
"""

import asyncio
from collections import Counter
from collections.abc import Sequence
from itertools import groupby, takewhile
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.builtin_tools import A2A_ASK, ASK_PERSON, REPLY, Ask, Reply, misfit
from crewlet.agents.calls.briefing import Briefing
from crewlet.agents.calls.long_results import READ_MORE
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.history import metadata_of, rounds_in
from crewlet.agents.conversation.memory.log_state import calls_of, shortened, tool_message
from crewlet.agents.conversation.rows import MessageCode
from crewlet.agents.limits import Progress
from crewlet.agents.models.errors import cut
from crewlet.agents.models.reply import Call, Json, decoded
from crewlet.agents.ports import Approver
from crewlet.agents.questions import WAITING, Questions
from crewlet.turns.context import is_answered_elsewhere, node_context
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import ToolResult
from crewlet.turns.contract.turn import Turn

MAX_PARALLEL: Final = 8
MAX_EQUAL_FAILURES: Final = 3
EQUAL_RESULTS: Final = 3
"""After this many rounds with the same call and result, the model is told that it repeats."""

LIMIT_REACHED: Final = "not made, because the turn has reached its limit"

_QUESTION_NOTE: Final = "open question"


class Done(Struct, frozen=True):
    """All calls of an answer have a result, except the valid calls of `reply`.

    - `replies`: those calls of `reply`, each with its text.
    - `failed`: a call has failed or was withheld.
    - `asked`: the answer has put a question to a colleague, or to a person on the work item.
    """

    replies: dict[Call, str]
    failed: bool
    asked: bool


class _CallFailed(Exception):
    """The text tells the model what was wrong with its call."""


class CallRunner:
    """Runs the open calls of a turn's log."""

    def __init__(self, turn: Turn, session: AgentSession, briefing: Briefing) -> None:
        self._turn = turn
        self._session = session
        self._log = session.log
        self._tools = {tool.name: tool for tool in briefing.tools}
        self._offered = briefing.names
        self._people = briefing.people
        self._may_be_silent = briefing.may_be_silent
        # The calls that have failed in this turn, and in the current answer. A key is the call's
        # tool, arguments and result text.
        self._failures: Counter[tuple[str, str, str]] = Counter()
        self._failed_in_answer: set[tuple[str, str, str]] = set()
        self._questions = Questions()
        self._question_calls: set[Call] = set()
        self.asked = self._questions.asked
        self._restore_questions()

    @property
    def stuck(self) -> str:
        """Describe a call that has failed in the same way too often, or return ''."""
        for (name, _, result), count in self._failures.items():
            if count >= MAX_EQUAL_FAILURES:
                return f"the model's call of {cut(name)} failed {count} times: {cut(result)}"
        return ""

    async def run(self, answer: Json, progress: Progress) -> Done | Parked:
        """Make the open calls of `answer`.

        Returns Parked if a call must wait for a person. The calls after it then stay open.
        """
        state = self._log.state
        position = state.open_calls[0].position
        calls = [call for call in self._log.open_calls() if call.name != REPLY]
        self._failed_in_answer = set()
        # Only neighbouring reads run side by side: a read after a write must see its effect.
        for are_reads, group in groupby(calls, self._only_reads):
            for together in [list(group)] if are_reads else [[call] for call in group]:
                if (parked := await self._make_concurrently(together, progress)) is not None:
                    return parked
        replies = await self._replies(answer, progress)
        # The log also knows the writes that an earlier attempt made for this answer.
        writes = [one.status for one in state.writes.values() if one.position > position]
        if "succeeded" in writes:  # the same call may now have another result
            self._failures.clear()
        self._failures.update(self._failed_in_answer)
        failed = bool(self._failed_in_answer) or any(status != "succeeded" for status in writes)
        # The messages after the model's answer.
        results = takewhile(lambda one: one["role"] != "assistant", reversed(state.messages))
        failed = failed or any(metadata_of(one).withheld for one in results)
        asked = self._questions.on_item or any(call.name == A2A_ASK for call in calls_of(answer))
        return Done(replies, failed, asked)

    async def _make_concurrently(self, calls: Sequence[Call], progress: Progress) -> Parked | None:
        """Make the calls concurrently. Return the first Parked among their results, or None."""
        slots = asyncio.Semaphore(MAX_PARALLEL)

        async def make(call: Call) -> Parked | None:
            async with slots:
                return await self._make(call, progress)

        # Every call ends before an error is raised, so that none outlives the turn.
        parked = None
        for found in await asyncio.gather(*map(make, calls), return_exceptions=True):
            if isinstance(found, BaseException):
                raise found
            parked = parked or found
        return parked

    def _only_reads(self, call: Call) -> bool:
        tool = self._tools.get(call.name)
        return tool is not None and not tool.writes and not tool.approve

    async def _replies(self, answer: Json, progress: Progress) -> dict[Call, str]:
        """Return the valid calls of `reply` with their texts. Log a failure for each other one."""
        replies = {}
        for call in (one for one in calls_of(answer) if one.name == REPLY):
            try:
                text = _arguments(call, Reply, progress).text.strip()
                if not (text or self._may_be_silent or await is_answered_elsewhere(self._turn)):
                    raise _CallFailed("the text of a reply is never empty; write your answer in it")
                replies[call] = text
            except _CallFailed as error:
                await self._log_result(call, ToolResult(str(error), failed=True))
        return replies

    async def _make(self, call: Call, progress: Progress) -> Parked | None:
        try:
            result = await self._result(call, progress)
        except _CallFailed as error:
            result = ToolResult(str(error), failed=True)
        if isinstance(result, Parked):
            return result
        await self._log_result(call, result)
        return None

    async def _log_result(self, call: Call, result: ToolResult) -> None:
        """Log the result, unless the session has logged it already, and note a failure."""
        code: MessageCode = "question_result" if call in self._question_calls else ""
        await self._log.append(tool_message(call, result.text, failed=result.failed, code=code))
        if result.failed:
            self._failed_in_answer.add((call.name, call.arguments, result.text))

    async def _result(self, call: Call, progress: Progress) -> ToolResult | Parked:
        if progress.last:  # the model was told that this answer is its last, so it may only reply
            raise _CallFailed(LIMIT_REACHED)
        if call.name == A2A_ASK:
            result = await self._ask(call, progress)
            self._question_calls.add(call)
            return result
        if call.name == ASK_PERSON and self._people is not None:
            return await self._ask_person(self._people, call, progress)
        if self._questions.on_item:
            raise _CallFailed(WAITING)
        logged = self._log.state.open_call(call.id)
        # An outsider's message takes tools away from a turn. A call that the model chose before
        # that message may still use such a tool.
        predates_outsider = logged is not None and logged.insiders and not self._session.insiders
        if call.name not in (*self._tools, READ_MORE.name) and not predates_outsider:
            if why := self._session.why_withheld(call.name):
                raise _CallFailed(why)
            names = shortened(", ".join(self._offered), 1000)
            raise _CallFailed(f"there is no tool {cut(call.name)!r}; there are: {names}")
        _check_readable(call, progress)
        return await self._session.call(call)

    async def _ask(self, call: Call, progress: Progress) -> ToolResult:
        return await self._questions.call(self._turn, call.name, _arguments(call, dict, progress))

    def _restore_questions(self) -> None:
        """Read from the log which questions this turn has put to colleagues in earlier attempts.

        A turn numbers its questions to each colleague. A retry does not ask the logged ones again,
        so it must skip their numbers, or a new question would get the number of an old one.
        """
        context = node_context(self._turn)
        calls: dict[str, Call] = {}
        for message in self._log.messages[self._log.turn_index :]:
            calls |= {call.id: call for call in calls_of(message)}
            call = calls.get(message.get("tool_call_id", ""))
            meta = metadata_of(message)
            if call is None or meta.code != "question_result":
                continue
            try:
                ask = msgspec.json.decode(call.arguments, type=Ask)
            except msgspec.ValidationError:  # such a call has asked nothing, and used no number
                continue
            if context is not None and ask not in self.asked:
                context.count_ask(ask.handle)
            if not meta.failed:
                self.asked[ask] = message["content"]

    async def _ask_person(
        self, people: Approver, call: Call, progress: Progress
    ) -> ToolResult | Parked:
        """Ask a person, or return the answer if this same call has asked in an earlier attempt.

        A note in the log remembers which call has asked, and the id of the run that waits for the
        answer.
        """
        this_call = f"{self._log.state.open_calls[0].position} {call.id}"
        asking_call, _, run_id = self._log.note(_QUESTION_NOTE).rpartition(" ")
        if asking_call == this_call:
            answer = await people.answer_of(self._turn, run_id)
            return Parked(run_id) if answer is None else ToolResult(answer)
        result = await self._ask(call, progress)
        parked = self._questions.parked
        if result.failed or parked is None:
            return result
        await self._log.set_note(_QUESTION_NOTE, f"{this_call} {parked.run_id}")
        return parked


def repeated_call(messages: Sequence[Json]) -> tuple[Call, int] | None:
    """Find a call of the latest round that has had the same result in earlier rounds.

    Returns the call and the number of those rounds, the latest included, if that is at least
    EQUAL_RESULTS. Otherwise returns None.
    """
    if not messages or messages[-1]["role"] != "tool":
        return None
    *earlier, latest = rounds_in(messages)
    results = takewhile(lambda one: one["role"] == "tool", reversed(messages))
    interrupted = {one["tool_call_id"] for one in results if metadata_of(one).interrupted}
    for call, result in latest:
        if call.id in interrupted:  # the model must check its effect, and not give up
            continue
        with_same_result = ([one for one, text in made if text == result] for made in earlier)
        count = 1 + sum(any(_are_equal(call, one) for one in calls) for calls in with_same_result)
        if count >= EQUAL_RESULTS and call.name != REPLY:
            return call, count
    return None


def _are_equal(call: Call, other: Call) -> bool:
    return call.name == other.name and decoded(call.arguments) == decoded(other.arguments)


def _check_readable(call: Call, progress: Progress) -> None:
    """Fail the call if its arguments were not a JSON object.

    The log has `{}` in their place, and the tool must not be called with that.
    """
    if call.id in progress.unreadable:
        raise _CallFailed(f"the arguments of {cut(call.name)} do not fit: they are no JSON object")


def _arguments[A](call: Call, kind: type[A], progress: Progress) -> A:
    _check_readable(call, progress)
    try:
        return msgspec.json.decode(call.arguments, type=kind)
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise _CallFailed(misfit(call.name, error, kind)) from None
