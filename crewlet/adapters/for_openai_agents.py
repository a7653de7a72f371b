"""Runs an agent of the OpenAI Agents SDK. Run hooks report its requests."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from agents import Agent, FunctionTool, ItemHelpers, MaxTurnsExceeded, RunHooks, Runner
from agents.models import get_default_model

from crewlet.adapters.adapter import Adapter, refuse_options
from crewlet.adapters.run import FrameworkRun, Message
from crewlet.agents.models.reply import Call, Json, Usage
from crewlet.errors import ConfigError, SeatBlocked
from crewlet.turns.contract.tool import Tool
from crewlet.turns.contract.turn import Turn

_OWN = ("input", "hooks", "session", "conversation_id", "previous_response_id")


class OpenAiAgents(Adapter):
    name = "openai_agents"
    limits = (MaxTurnsExceeded,)

    def __init__(
        self, agent: Any, context: Callable[[Turn], Any] | None, options: Mapping[str, Any]
    ) -> None:
        if not isinstance(agent, Agent):
            raise ConfigError(f"expected an agents.Agent, not {type(agent).__name__}")
        refuse_options(options, _OWN)
        self._agent = agent
        self._context = context
        self._options = options

    async def drive(self, run: FrameworkRun) -> object:
        async def instructions(context: Any, _: Any) -> str:
            own = await self._agent.get_system_prompt(context)
            return "\n\n".join(filter(None, (own, run.instructions)))

        tools = [*self._agent.tools, *(_tool(run, tool) for tool in run.tools)]
        reporter = _Reporter(run, self._options.get("run_config"))
        try:
            result = await Runner.run(
                self._agent.clone(tools=tools, instructions=instructions),
                [item for one in run.history() for item in _items(one)],
                context=None if self._context is None else self._context(run.turn),
                hooks=reporter,
                **self._options,
            )
        except Exception as error:
            await run.meter.fail(reporter, error)  # no hook reports a request's error
            raise
        finally:
            if (usage := reporter.usage) is not None:
                run.meter.add_rest(run.meter.model, usage.input_tokens, usage.output_tokens)
        if result.interruptions:
            reason = "a tool of the agent has `needs_approval`, which a seat cannot resume"
            raise SeatBlocked(reason, fix="put the tool on a tool server, under `approve`")
        await _log_results(run, result.to_input_list())
        return result.final_output


class _Reporter(RunHooks[Any]):
    def __init__(self, run: FrameworkRun, config: Any) -> None:
        self._run = run
        self._model = (
            config.get("model") if type(config) is dict else getattr(config, "model", None)
        )
        self.usage: Any = None

    async def on_llm_start(
        self, context: Any, agent: Any, system_prompt: str | None, input_items: list[Any]
    ) -> None:
        self.usage = context.usage
        await _log_results(self._run, input_items)
        model = self._model or agent.model or get_default_model()
        name = model if isinstance(model, str) else str(getattr(model, "model", ""))
        tools = [(one.description, one.params_json_schema) for one in _functions(agent)]
        sent = [system_prompt, *input_items, *tools]
        await self._run.before_request(self, name, sent, agent.model_settings.max_tokens)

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
        await self._run.answered(text, calls, response.to_input_items())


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
