"""Runs a graph of LangGraph as a seat's handler.

A callback meters the requests of every model in the graph. The messages to log are read from the
graph's state after each step.
"""

import asyncio
import json
import re
import uuid
from collections.abc import Coroutine, Mapping
from contextlib import aclosing
from functools import reduce
from typing import Any, Final

from langchain_core import messages as lc
from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.tools import BaseTool
from langgraph.constants import TAG_NOSTREAM
from langgraph.pregel import Pregel

from crewlet.adapters.adapter import Adapter
from crewlet.adapters.endings import CUT_CALL, Kind, NoAnswer, by_class, check_answer, check_last
from crewlet.adapters.run import FrameworkRun, Message
from crewlet.agents.models.answers.finish import REASONS, deciding, finish_of
from crewlet.agents.models.answers.thinking import without_thinking
from crewlet.agents.models.reply import Call, Usage, count_at
from crewlet.agents.models.words import Words
from crewlet.errors import ConfigError, SeatBlocked

_ENDINGS: Final[Mapping[str, Kind]] = {
    "PIIDetectionError": "blocked",
    "OpenAIModerationError": "blocked",
    "ModelRefusalError": "declined",
    "ContentFilterFinishReasonError": "declined",
    "GraphRecursionError": "limit",
    "ModelCallLimitExceededError": "limit",
    "ToolCallLimitExceededError": "limit",
    "StructuredOutputError": "mistake",
    "OutputParserException": "mistake",
    "LengthFinishReasonError": "mistake",
}
"""What each exception, by class name, means for the turn."""

_FINISH_KEYS: Final = ("normalized_finish_reason", "finish_reason", "stop_reason", "stopReason")
"""The metadata keys that may hold an answer's finish reason.

Not every provider's integration sets the first one, and it is `other` for an unknown word.
"""

_TOOL_KEYS: Final = ("tools", "functions", "toolConfig")


class LangGraph(Adapter):
    name = "langgraph"

    def __init__(self, build: Any, config: Mapping[str, Any], stream: bool) -> None:
        super().__init__(stream)
        if not isinstance(build, Pregel) and not callable(build):
            raise ConfigError(
                f"expected a compiled graph or a function that builds one from a list of tools, "
                f"not {type(build).__name__}"
            )
        self._build = build
        self._config = config

    async def drive(self, run: FrameworkRun) -> object:
        """Run the graph on the conversation, and log each message that it adds.

        Return the graph's `structured_response` if it has one. Otherwise return the text of its
        last new message that is not a human's, or None if there is none.
        """
        messages = [lc.SystemMessage(run.instructions), *map(_message, run.history())]
        for one in messages:
            one.id = one.id or str(uuid.uuid4())
        reporter = _Reporter(run)
        callbacks = [reporter, _Drafter(run)] if self._streams else [reporter]
        config = {
            **self._config,
            "callbacks": [*self._config.get("callbacks", ()), *callbacks],
            "configurable": {**self._config.get("configurable", {}), "turn": run.turn},
        }
        seen = {one.id for one in messages}
        state = {}
        answer = None
        # The mode `messages` makes the graph's models stream.
        modes = ["values", "messages"] if self._streams else ["values"]
        steps = self._graph(run).astream({"messages": messages}, config, stream_mode=modes)
        async with aclosing(steps):
            async for mode, chunk in steps:
                if mode != "values":
                    continue
                state = chunk
                if "__interrupt__" in state:
                    reason = "the graph called interrupt(), which a seat cannot resume"
                    raise SeatBlocked(reason, fix="put the tool under `approve` instead")
                for one in state.get("messages", ()):
                    if isinstance(one, lc.BaseMessage) and (key := one.id or id(one)) not in seen:
                        seen.add(key)
                        await _log(run, one)
                        answer = _answer_after(one, answer)
                run.raise_if_halted()
        if state.get("structured_response") is None and (last := reporter.source_of(answer)):
            check_last(_finish_reason(last, run))
            if last.invalid_tool_calls:
                raise NoAnswer("mistake", CUT_CALL)
        return state.get("structured_response", answer)

    def ending_of(self, error: Exception) -> NoAnswer | None:
        return by_class(error, _ENDINGS)

    def _graph(self, run: FrameworkRun) -> Any:
        graph = self._build
        if not isinstance(graph, Pregel):
            graph = graph([_SeatTool.of(run, tool) for tool in run.tools])
        if not isinstance(graph, Pregel):
            reason = f"the function returned {type(graph).__name__}, not a compiled graph"
            raise SeatBlocked(reason, fix="return `builder.compile()`")
        if graph.checkpointer:
            reason = "the graph has a checkpointer, which would repeat the seat's history"
            raise SeatBlocked(reason, fix="compile it without one")
        return graph


class _Reporter(BaseCallbackHandler):
    """Meters each model request, and records the start and end of each tool call.

    LangChain calls it in a thread. It is not async, because `model.invoke` would only log the error
    of an async callback, and then make the request although a budget has refused it.
    """

    raise_error = True

    def __init__(self, run: FrameworkRun) -> None:
        self._run = run
        self._loop = asyncio.get_running_loop()
        self.answers: dict[str, Any] = {}
        """The answers without calls, by their text, which a graph may copy to a new message."""

    def on_chat_model_start(
        self, serialized: Any, messages: Any, *, run_id: Any, metadata: Any = None, **more: Any
    ) -> None:
        about = metadata or {}
        params = more.get("invocation_params") or {}
        sent = [*((one.content, getattr(one, "tool_calls", "")) for one in messages[0]), params]
        model = about.get("ls_model_name") or ""
        limit = about.get("ls_max_tokens")
        _from_thread(self._loop, self._run.before_request(run_id, model, sent, limit))

    def on_llm_end(self, response: Any, *, run_id: Any, **_: Any) -> None:
        answer = getattr(response.generations[0][0], "message", None)
        used = getattr(answer, "usage_metadata", None)
        usage = Usage(
            count_at(used, "input_tokens"),
            count_at(used, "output_tokens"),
            count_at(used, "input_token_details", "cache_read"),
            count_at(used, "input_token_details", "cache_creation"),
        )
        calls = bool(getattr(answer, "tool_calls", ()))
        if answer is not None and not calls:
            self.answers[str(answer.text)] = answer
        _from_thread(
            self._loop, self._run.meter.end(run_id, usage, calls=calls, written=_text_of(response))
        )
        if answer is not None:
            check_answer(_finish_reason(answer, self._run), has_calls=calls)

    def source_of(self, output: str | None) -> Any:
        """Return the model's answer that the graph's output is made of, or None.

        A node may trim it or add to it. A single word proves nothing, since it may be the label of
        a classifier.
        """
        if output is None:
            return None
        if output in self.answers:
            return self.answers[output]
        for text, answer in reversed(self.answers.items()):
            words = without_thinking(text).strip()
            if words == output.strip() or (" " in words and words in output):
                return answer
        return None

    def on_llm_error(
        self, error: BaseException, *, run_id: Any, response: Any = None, **_: Any
    ) -> None:
        if isinstance(error, Exception):  # a cancelled request is charged when the run ends
            _from_thread(self._loop, self._run.meter.fail(run_id, error, _text_of(response)))

    def on_tool_start(self, serialized: Any, input_str: str, *, run_id: Any, **more: Any) -> None:
        call = Call(more.get("tool_call_id") or "", (serialized or {}).get("name", ""), input_str)
        self._note(self._run.inner_calls.begin(run_id, call))

    def on_tool_end(self, output: Any, *, run_id: Any, **_: Any) -> None:
        text = str(output.text if isinstance(output, lc.BaseMessage) else output)
        self._note(self._run.inner_calls.end(run_id, text))

    def _note(self, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` on the node's loop, and wait for it unless this is the loop's own thread.

        It is the loop's thread if a coroutine of the graph calls a tool's `invoke`. Waiting would
        then block the loop for ever.
        """
        noting = asyncio.run_coroutine_threadsafe(work, self._loop)
        if asyncio._get_running_loop() is not self._loop:
            noting.result()


class _Drafter(BaseCallbackHandler):
    """Streams the text of the graph's own answers into the turn's draft.

    It skips a request whose last message has no id, such as the prompt for a summary: every message
    of the graph's state has one. It also skips requests inside a tool, such as a sub-agent's.
    """

    run_inline = True  # a thread for each token could change their order

    def __init__(self, run: FrameworkRun) -> None:
        self._run = run
        self._in_tools: set[object] = set()
        self._words: dict[object, Words] = {}

    def on_tool_start(self, serialized: Any, input_str: str, *, run_id: Any, **_: Any) -> None:
        self._in_tools.add(run_id)

    def on_chain_start(
        self, serialized: Any, inputs: Any, *, run_id: Any, parent_run_id: Any = None, **_: Any
    ) -> None:
        if parent_run_id in self._in_tools:
            self._in_tools.add(run_id)

    def on_retriever_start(self, serialized: Any, query: str, *, run_id: Any, **_: Any) -> None:
        self._in_tools.add(run_id)

    def on_chat_model_start(
        self, serialized: Any, messages: Any, *, run_id: Any, **more: Any
    ) -> None:
        is_hidden = more.get("parent_run_id") in self._in_tools or TAG_NOSTREAM in (
            more.get("tags") or ()
        )
        if not is_hidden and messages[0] and messages[0][-1].id:
            model = (more.get("metadata") or {}).get("ls_model_name") or ""
            offered = more.get("invocation_params") or {}
            has_tools = any(map(offered.get, _TOOL_KEYS))
            self._words[run_id] = self._run.words(model, has_tools=has_tools)

    def on_llm_new_token(self, token: Any, *, chunk: Any = None, run_id: Any, **_: Any) -> None:
        if (words := self._words.get(run_id)) is not None and chunk is not None:
            words.text(str(chunk.message.text))  # without the blocks of thinking


def _answer_after(message: Any, before: str | None) -> str | None:
    """Return the graph's answer if `message` is its last. Words beside a call are no answer."""
    if isinstance(message, lc.HumanMessage):
        return before
    return "" if getattr(message, "tool_calls", ()) else str(message.text)


def _finish_reason(answer: Any, run: FrameworkRun) -> str:
    """Return the answer's finish reason.

    LangChain concatenates the reasons of a stream's pieces, as in `lengthlength`. They are split
    again, and `deciding` chooses among them.
    """
    stated = [str(one) for one in map(answer.response_metadata.get, _FINISH_KEYS) if one]
    known = [one for one in stated if "other" not in one] or stated
    watch = run.meter.watch
    listed = sorted((*REASONS, *watch.whole_reasons), key=len, reverse=True)
    pattern = "|".join([*map(re.escape, listed), ".+"])
    words = [watch.declared(one) for one in re.findall(pattern, "".join(known[:1]), re.I)]
    is_joined = all(word.lower() in REASONS for word in words)
    return reduce(deciding, words, "") if is_joined else known[0]


def _text_of(response: Any) -> str:
    """Return the generated text. After an error in a stream, that is what had arrived."""
    return "".join(one.text for row in getattr(response, "generations", ()) for one in row)


class _SeatTool(BaseTool):
    """One of the seat's tools, as a LangChain tool.

    It overrides `invoke`, because for a tool with a JSON schema only that method gets the call's
    id.
    """

    seat_run: Any
    loop: Any

    @classmethod
    def of(cls, run: FrameworkRun, tool: Any) -> _SeatTool:
        return cls(
            name=tool.name,
            description=tool.description,
            args_schema=dict(tool.parameters),
            seat_run=run,
            loop=asyncio.get_running_loop(),
        )

    async def ainvoke(self, input: Any, config: Any = None, **_: Any) -> Any:
        if input.get("type") != "tool_call":
            return await self.seat_run.call(Call("", self.name, json.dumps(input)))
        text = await self.seat_run.call(Call(input["id"], self.name, json.dumps(input["args"])))
        return lc.ToolMessage(text, tool_call_id=input["id"], name=self.name)

    def invoke(self, input: Any, config: Any = None, **_: Any) -> Any:
        return _from_thread(self.loop, self.ainvoke(input))

    def _run(self, **arguments: Any) -> Any:
        return self.invoke(arguments)


def _from_thread(loop: asyncio.AbstractEventLoop, work: Coroutine[Any, Any, Any]) -> Any:
    """Run `work` on the node's loop and wait. Raises SeatBlocked on the loop's own thread."""
    if asyncio._get_running_loop() is loop:
        work.close()
        reason = "a coroutine of the graph calls `invoke`, which would block the node"
        raise SeatBlocked(reason, fix="await `ainvoke` there")
    return asyncio.run_coroutine_threadsafe(work, loop).result()


async def _log(run: FrameworkRun, one: Any) -> None:
    if isinstance(one, lc.ToolMessage):
        await run.returned(one.tool_call_id, str(one.text), failed=one.status == "error")
    elif isinstance(one, lc.AIMessage) and (
        one.tool_calls or finish_of(_finish_reason(one, run)) != "declined"
    ):
        calls = [
            Call(call["id"], call["name"], json.dumps(call["args"])) for call in one.tool_calls
        ]
        native = json.loads(json.dumps(lc.message_to_dict(one), default=str))
        await run.answered(str(one.text), calls, native)


def _message(one: Message) -> Any:
    if one.native is not None:
        return lc.messages_from_dict([one.native])[0]
    if one.role == "assistant":
        calls = [
            {"id": call.id, "name": call.name, "args": json.loads(call.arguments)}
            for call in one.calls
        ]
        return lc.AIMessage(one.text, tool_calls=calls)
    if one.role == "tool":
        return lc.ToolMessage(one.text, tool_call_id=one.calls[0].id, name=one.calls[0].name)
    return lc.HumanMessage(one.text)
