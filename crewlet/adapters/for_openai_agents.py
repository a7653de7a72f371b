"""Runs an agent of the OpenAI Agents SDK as a seat's handler.

The SDK makes the model requests itself. Its run hooks report each one to crewlet, which meters the
cost and logs the answer.
"""

import inspect
from collections.abc import Callable, Iterator, Mapping
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from typing import Any, Final

from agents import (
    Agent,
    FunctionTool,
    ItemHelpers,
    ModelBehaviorError,
    RunConfig,
    RunContextWrapper,
    RunHooks,
    Runner,
)
from agents.models import get_default_model

from crewlet.adapters.adapter import Adapter, refuse_options
from crewlet.adapters.endings import CUT, Kind, NoAnswer, by_class, check_answer, declined
from crewlet.adapters.run import FrameworkRun, Message
from crewlet.agents.models.answers.finish import finish_of
from crewlet.agents.models.answers.streams import Listener
from crewlet.agents.models.openai import responses
from crewlet.agents.models.reply import Call, Json, Usage
from crewlet.errors import ConfigError, SeatBlocked
from crewlet.turns.contract.tool import Tool
from crewlet.turns.contract.turn import Turn

_RESERVED_OPTIONS = ("input", "hooks", "session", "conversation_id", "previous_response_id")
"""Options of the SDK's `Runner.run` that a user may not set, because the adapter controls them."""

_ENDINGS: Final[Mapping[str, Kind]] = {
    "InputGuardrailTripwireTriggered": "blocked",
    "OutputGuardrailTripwireTriggered": "blocked",
    "ToolInputGuardrailTripwireTriggered": "blocked",
    "ToolOutputGuardrailTripwireTriggered": "blocked",
    "ModelRefusalError": "declined",
    "MaxTurnsExceeded": "limit",
    "ModelBehaviorError": "mistake",
}
"""What each of the SDK's exceptions, by class name, means for the turn."""


class OpenAiAgents(Adapter):
    name = "openai_agents"

    def __init__(
        self,
        agent: Any,
        context: Callable[[Turn], Any] | None,
        options: Mapping[str, Any],
        stream: bool,
    ) -> None:
        super().__init__(stream)
        if not isinstance(agent, Agent):
            raise ConfigError(f"expected an agents.Agent, not {type(agent).__name__}")
        refuse_options(options, _RESERVED_OPTIONS)
        self._agent = agent
        self._context = context
        self._options = dict(options)
        config = self._options.pop("run_config", None) or {}
        self._config = RunConfig(**config) if isinstance(config, dict) else config

    async def drive(self, run: FrameworkRun) -> object:
        agent = self._agent.clone(
            tools=[*self._agent.tools, *(_tool(run, tool) for tool in run.tools)],
            input_guardrails=_before_the_agent(self._agent.input_guardrails),
        )
        reporter = _Reporter(run, self._config)
        config = replace(
            self._config,
            call_model_input_filter=reporter.with_role,
            input_guardrails=_before_the_agent(self._config.input_guardrails),
        )
        user_context = None if self._context is None else self._context(run.turn)
        context = (
            user_context
            if isinstance(user_context, RunContextWrapper)
            else RunContextWrapper(user_context)
        )
        start: Any = partial(_run_streamed, run) if self._streams else Runner.run
        try:
            result = await start(
                agent,
                [item for one in run.history() for item in _items(one)],
                context=context,
                hooks=reporter,
                run_config=config,
                **self._options,
            )
        except Exception as error:
            await run.meter.fail(reporter, error)  # no hook reports a request's error
            raise
        finally:
            model = run.meter.model or _model_name(self._config, agent)
            run.meter.add_rest(model, context.usage.input_tokens, context.usage.output_tokens)
        if result.interruptions:
            reason = "a tool of the agent has `needs_approval`, which a seat cannot resume"
            raise SeatBlocked(reason, fix="put the tool on a tool server, under `approve`")
        await _log_results(run, result.to_input_list())
        if reporter.is_cut and isinstance(result.final_output, str):  # parsed output is complete
            raise NoAnswer("mistake", CUT)
        return result.final_output

    def ending_of(self, error: Exception) -> NoAnswer | None:
        # Only the text tells a provider's failure from an answer that the SDK cannot use.
        if isinstance(error, ModelBehaviorError):
            text = str(error)
            if "reason='max_output_tokens'" in text or "reason='length'" in text:
                return NoAnswer("mistake", CUT)
            if "reason='content_filter'" in text:
                return NoAnswer("declined", text)
            if "terminal event" in text or "has no choices" in text:
                return None
        ending = by_class(error, _ENDINGS)
        if ending is not None and ending.kind == "blocked":
            tripped: Any = getattr(error, "guardrail_result", error)
            return NoAnswer("blocked", f"the guardrail {tripped.guardrail.get_name()} has tripped")
        return ending


async def _run_streamed(run: FrameworkRun, agent: Any, items: list[Json], **options: Any) -> Any:
    """Run the agent like `Runner.run`, and stream its words into the turn's draft.

    The SDK sends the events of every model in the form of the Responses API. It sends none for an
    agent that is used as a tool.
    """
    result = Runner.run_streamed(agent, items, **options)
    answer = responses.assembly(Listener())
    try:
        async with aclosing(result.stream_events()) as events:
            async for event in events:
                if event.type == "agent_updated_stream_event":
                    agent = event.new_agent
                elif event.type == "raw_response_event":
                    if event.data.type == "response.created":
                        has_tools = bool(agent.tools or agent.handoffs or agent.mcp_servers)
                        model = _model_name(options["run_config"], agent)
                        answer = responses.assembly(run.words(model, has_tools=has_tools))
                    answer.add(event.data.model_dump(warnings=False))
    except BaseException:
        result.cancel()  # the run has a task of its own
        raise
    return result


def _before_the_agent(guardrails: list[Any] | None) -> list[Any]:
    """Return copies of the guardrails that run before the agent, and not in parallel with it.

    In parallel, the agent could log a tool call before a guardrail trips. A later attempt would
    then make that call unchecked.
    """
    return [replace(one, run_in_parallel=False) for one in guardrails or ()]


def _model_name(config: Any, agent: Any) -> str:
    model = config.model or agent.model or get_default_model()
    return model if isinstance(model, str) else str(getattr(model, "model", ""))


class _Reporter(RunHooks[Any]):
    """Hooks that meter each model request, and log its answer and the tools' results."""

    def __init__(self, run: FrameworkRun, config: Any) -> None:
        self._run = run
        self._config = config
        self._acting: Any = None  # the agent that now acts for the seat; a handoff changes it
        self._limit: int | None = None  # the latest request's limit of output tokens
        self.is_cut = False

    async def on_agent_start(self, context: Any, agent: Any) -> None:
        self._acting = agent

    async def with_role(self, data: Any) -> Any:
        """Add the seat's instructions to a request, and then apply the user's own input filter.

        An agent that is used as a tool inherits this filter. It does not act for the seat, so it
        does not get the instructions.
        """
        sent = data.model_data
        if data.agent is self._acting:
            sent.instructions = "\n\n".join(
                filter(None, (sent.instructions, self._run.instructions))
            )
        if (user_filter := self._config.call_model_input_filter) is not None:
            sent = user_filter(data)
        return await sent if inspect.isawaitable(sent) else sent

    async def on_llm_start(
        self, context: Any, agent: Any, system_prompt: str | None, input_items: list[Any]
    ) -> None:
        await _log_results(self._run, input_items)
        name = _model_name(self._config, agent)
        tools = [(one.description, one.params_json_schema) for one in _functions(agent)]
        sent = [system_prompt, *input_items, *tools]
        self._limit = agent.model_settings.resolve(self._config.model_settings).max_tokens
        self._run.meter.watch.reason = ""
        await self._run.before_request(self, name, sent, self._limit)

    async def on_llm_end(self, context: Any, agent: Any, response: Any) -> None:
        used = response.usage
        output = response.output
        cached = used.input_tokens_details.cached_tokens or 0
        calls = [
            Call(one.call_id, one.name, one.arguments)
            for one in output
            if one.type == "function_call"
        ]
        usage = Usage(used.input_tokens, used.output_tokens, cached)
        text = "".join(ItemHelpers.extract_text(one) or "" for one in output)
        written = text + "".join(call.arguments for call in calls)
        await self._run.meter.end(self, usage, calls=bool(calls), written=written)
        reason = self._run.meter.watch.reason
        check_answer(reason, has_calls=bool(calls))
        if finish_of(reason) == "declined" and text:  # else the SDK raises its own error
            raise declined(reason)
        is_cut = finish_of(reason) == "cut" or _is_cut(response, None if reason else self._limit)
        self.is_cut = is_cut and not calls
        await self._run.answered(text, calls, response.to_input_items())


def _is_cut(response: Any, limit: int | None) -> bool:
    """Whether the answer was cut off at the limit of output tokens.

    `limit` is for a guess without the finish reason, which is known only if the `openai` package
    made the request.
    """
    if response.response_id:  # only the Responses API gives one
        return any(getattr(one, "status", "") == "incomplete" for one in response.output)
    # The SDK drops the finish reason of a chat completion. Some providers count reasoning
    # beyond the limit, so a higher count proves nothing.
    return bool(response.usage.output_tokens == limit)


def _functions(agent: Any) -> list[Any]:
    return [one for one in agent.tools if isinstance(one, FunctionTool)]


async def _log_results(run: FrameworkRun, items: list[Any]) -> None:
    for item in items:
        if item.get("type") == "function_call_output":
            await run.returned(item["call_id"], str(item["output"]))


def _tool(run: FrameworkRun, tool: Tool) -> Any:
    async def call(context: Any, arguments: str) -> str:
        return await run.call(Call(context.tool_call_id, tool.name, arguments))

    schema = dict(tool.parameters)
    return FunctionTool(tool.name, tool.description, schema, call, strict_json_schema=False)


def _items(one: Message) -> Iterator[Json]:
    """Yield a message of the log as input items of the Responses API."""
    if one.native is not None:
        yield from one.native
    elif one.role == "tool":
        yield {"type": "function_call_output", "call_id": one.calls[0].id, "output": one.text}
    else:
        if one.text:
            yield {"role": one.role, "content": one.text}
        for call in one.calls:
            named = {"call_id": call.id, "name": call.name, "arguments": call.arguments}
            yield {"type": "function_call", **named}
