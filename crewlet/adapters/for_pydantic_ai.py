"""Runs an agent of pydantic-ai as a seat's handler.

The framework makes the model requests itself. A "capability", which is its kind of plug-in, reports
each one to crewlet, which meters the cost and logs the answer.
"""

import json
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final

from pydantic_ai import FunctionToolset, Tool
from pydantic_ai import messages as parts
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.capabilities import AbstractCapability, ReinjectSystemPrompt

from crewlet.adapters.adapter import Adapter, refuse_options
from crewlet.adapters.endings import Kind, NoAnswer, by_class, check_answer, check_last
from crewlet.adapters.run import FrameworkRun, Message
from crewlet.agents.models.answers.finish import finish_of
from crewlet.agents.models.answers.streams import Listener
from crewlet.agents.models.reply import Call, Failed, Usage
from crewlet.errors import ConfigError
from crewlet.turns.contract.tool import Tool as SeatTool
from crewlet.turns.contract.turn import Turn

_KEY = "request"
"""Identifies the open request to the meter. One key is enough: a run makes one at a time."""

_ENDINGS: Final[Mapping[str, Kind | None]] = {
    "ContentFilterError": "declined",
    "UsageLimitExceeded": "limit",
    "UnexpectedModelBehavior": "mistake",
    "ModelAPIError": None,  # a bad response has this class too, and a retry may succeed
    "RunCancelled": "limit",
    "RunTimedOut": None,
}
"""What each exception, by class name, means for the turn. With None, it is not a NoAnswer."""


class PydanticAi(Adapter):
    name = "pydantic_ai"

    def __init__(
        self,
        agent: Any,
        deps: Callable[[Turn], Any] | None,
        options: Mapping[str, Any],
        stream: bool,
    ) -> None:
        super().__init__(stream)
        if not isinstance(agent, AbstractAgent):
            raise ConfigError(f"expected a pydantic_ai.Agent, not {type(agent).__name__}")
        refuse_options(options, ("user_prompt", "message_history", "conversation", "usage"))
        self._agent = agent
        self._deps = deps
        self._options = options

    async def drive(self, run: FrameworkRun) -> object:
        options = dict(self._options)
        reporter = _StreamingReporter(run) if self._streams else _Reporter(run)
        user_instructions = options.pop("instructions", None) or []
        tools = FunctionToolset([_tool(run, tool) for tool in run.tools])
        # With a history, pydantic-ai leaves out the agent's `system_prompt`.
        capabilities = [*options.pop("capabilities", ()), ReinjectSystemPrompt(), reporter]
        try:
            result = await self._agent.run(
                message_history=[_message(one) for one in run.history()],
                instructions=[
                    *(
                        user_instructions
                        if isinstance(user_instructions, list | tuple)
                        else [user_instructions]
                    ),
                    run.instructions,
                ],
                toolsets=[*options.pop("toolsets", ()), tools],
                capabilities=capabilities,
                deps=None if self._deps is None else self._deps(run.turn),
                **options,
            )
        except (NoAnswer, Failed) as error:  # no hook reports an error inside a stream
            await run.meter.fail(_KEY, error)
            raise
        except Exception as error:
            run.meter.note_stop(error, _KEY)
            raise
        finally:
            if (usage := reporter.usage) is not None:
                run.meter.add_rest(run.meter.model, usage.input_tokens, usage.output_tokens)
        await _log_results(run, result.all_messages())
        check_last(run.meter.watch.declared(_finish_reason(result.response)))
        return result.output

    def ending_of(self, error: Exception) -> NoAnswer | None:
        return by_class(error, _ENDINGS)


class _Reporter(AbstractCapability[Any]):
    """The capability that meters each request, and logs its answer and the tools' results."""

    def __init__(self, run: FrameworkRun) -> None:
        self._run = run
        self.usage: Any = None

    async def prepare_model_request(self, ctx: Any, request_context: Any) -> Any:
        self.usage = ctx.usage
        model = request_context.model
        await _log_results(self._run, ctx.messages)
        settings = {**(model.settings or {}), **(request_context.model_settings or {})}
        sent = [*(one.parts for one in request_context.messages)]
        sent.append(request_context.model_request_parameters)
        await self._run.before_request(_KEY, model.model_name, sent, settings.get("max_tokens"))
        return request_context

    async def after_model_request(self, ctx: Any, *, request_context: Any, response: Any) -> Any:
        used = response.usage
        usage = Usage(
            used.input_tokens, used.output_tokens, used.cache_read_tokens, used.cache_write_tokens
        )
        calls = [
            Call(one.tool_call_id, one.tool_name, one.args_as_json_str())
            for one in response.tool_calls
        ]
        written = "".join(
            [response.thinking or "", response.text or "", *(c.arguments for c in calls)]
        )
        await self._run.meter.end(_KEY, usage, calls=bool(calls), written=written)
        reason = self._run.meter.watch.declared(_finish_reason(response))
        check_answer(reason, has_calls=bool(calls))
        (native,) = parts.ModelMessagesTypeAdapter.dump_python([response], mode="json")
        if finish_of(reason) != "declined":
            await self._run.answered(response.text or "", calls, native)
        return response

    async def on_model_request_error(
        self, ctx: Any, *, request_context: Any, error: Exception
    ) -> Any:
        await self._run.meter.fail(_KEY, error)
        raise error


class _StreamingReporter(_Reporter):
    """Also streams the answer's text into the turn's draft.

    pydantic-ai streams an agent's requests if one of its capabilities wraps the event stream. Other
    agents, such as one inside a tool, are not affected.
    """

    def __init__(self, run: FrameworkRun) -> None:
        super().__init__(run)
        self._words = Listener()

    async def prepare_model_request(self, ctx: Any, request_context: Any) -> Any:
        offered = request_context.model_request_parameters
        has_tools = bool(offered.function_tools or offered.output_tools or offered.native_tools)
        self._words = self._run.words(request_context.model.model_name, has_tools=has_tools)
        return await super().prepare_model_request(ctx, request_context)

    async def wrap_run_event_stream(self, ctx: Any, *, stream: Any) -> AsyncIterator[Any]:
        async for event in stream:
            match event:
                case parts.PartStartEvent(part=parts.TextPart(content=text)):
                    self._words.text(text)
                case parts.PartDeltaEvent(delta=parts.TextPartDelta(content_delta=text)):
                    self._words.text(text)
                case parts.PartStartEvent(part=parts.ThinkingPart()):
                    self._words.thought()
            yield event


def _finish_reason(response: Any) -> str:
    """Return the response's finish reason, in the provider's own word where that says more.

    pydantic-ai gives None for a word that it does not know, and `error` for many others.
    """
    stated = (response.provider_details or {}).get("finish_reason")
    if response.finish_reason is None:
        return str(stated or ("" if response.state == "complete" else response.state))
    is_named = response.finish_reason == "error" and finish_of(stated) == "broken"
    return str(stated if is_named else response.finish_reason)


async def _log_results(run: FrameworkRun, messages: Sequence[Any]) -> None:
    for part in messages[-1].parts if messages else ():
        if isinstance(part, parts.ToolReturnPart):
            failed = getattr(part, "outcome", "success") != "success"  # older versions have none
            await run.returned(part.tool_call_id, part.model_response_str(), failed=failed)
        elif isinstance(part, parts.RetryPromptPart):
            await run.returned(part.tool_call_id, part.model_response(), failed=True)


def _tool(run: FrameworkRun, tool: SeatTool) -> Any:
    async def call(ctx: Any, /, **arguments: Any) -> str:
        return await run.call(Call(ctx.tool_call_id, tool.name, json.dumps(arguments)))

    converted = Tool.from_schema(call, tool.name, tool.description, dict(tool.parameters), True)
    converted.strict = False
    return converted


def _message(one: Message) -> Any:
    """Convert a message of the log to pydantic-ai's form."""
    if one.native is not None:
        return parts.ModelMessagesTypeAdapter.validate_python([one.native])[0]
    if one.role == "assistant":
        calls = [parts.ToolCallPart(call.name, call.arguments, call.id) for call in one.calls]
        return parts.ModelResponse([*([parts.TextPart(one.text)] if one.text else []), *calls])
    if one.role == "tool":
        (call,) = one.calls
        return parts.ModelRequest([parts.ToolReturnPart(call.name, one.text, call.id)])
    return parts.ModelRequest([parts.UserPromptPart(one.text)])
