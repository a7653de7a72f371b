"""pydantic-ai and openai-agents as subjects of the `agents` benchmark.

Both use chat completions, keep their connections and cache the tool list. They store nothing.
"""

import os
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Any, Final

from benchmarks.agent_loops import Loop
from benchmarks.agent_servers import LOCAL, MODEL, RESULT, SYSTEM, Urls

QUIET: Final = {
    "DO_NOT_TRACK": "1",
    "PYDANTIC_AI_NO_BANNER": "1",
    "PYDANTIC_AI_NO_VERSION_CHECK": "1",
    "FASTMCP_TELEMETRY_MODE": "off",
    "FASTMCP_CHECK_FOR_UPDATES": "off",
    "OPENAI_AGENTS_DISABLE_TRACING": "1",
}
"""Turns off tracing, telemetry and update checks. The libraries read it on import."""


async def _echo(text: str) -> str:
    """Echo a text."""
    return RESULT


def _openai_client(urls: Urls) -> Any:
    from openai import AsyncOpenAI

    return AsyncOpenAI(base_url=urls.model, api_key="unused", max_retries=0)


class PydanticLoop(Loop):
    def __init__(self, agent: Any, toolset: Any) -> None:
        self._agent = agent
        self._toolset = toolset

    async def answer(self, prompt: str) -> str:
        return str((await self._agent.run(prompt)).output)

    async def call(self, tool: str, text: str) -> str:
        return str(await self._toolset.direct_call_tool(tool, {"text": text}))


@asynccontextmanager
async def _open_pydantic_ai(urls: Urls) -> AsyncIterator[Loop]:
    os.environ.update(QUIET)
    from pydantic_ai import Agent, Tool
    from pydantic_ai.mcp import MCPToolset
    from pydantic_ai.models.openai import OpenAIChatModel
    from pydantic_ai.providers.openai import OpenAIProvider

    Agent.instrument_all(False)
    async with _openai_client(urls) as client, MCPToolset(urls.tools) as toolset:
        model = OpenAIChatModel(MODEL, provider=OpenAIProvider(openai_client=client))
        tools = [Tool(_echo, name=LOCAL)]
        async with Agent(model, instructions=SYSTEM, tools=tools, toolsets=[toolset]) as agent:
            yield PydanticLoop(agent, toolset)


class OpenAILoop(Loop):
    def __init__(self, runner: Any, agent: Any, server: Any) -> None:
        self._runner = runner
        self._agent = agent
        self._server = server

    async def answer(self, prompt: str) -> str:
        return str((await self._runner.run(self._agent, prompt, max_turns=30)).final_output)

    async def call(self, tool: str, text: str) -> str:
        return str((await self._server.call_tool(tool, {"text": text})).content[0].text)


@asynccontextmanager
async def _open_openai_agents(urls: Urls) -> AsyncIterator[Loop]:
    os.environ.update(QUIET)
    import agents
    from agents.mcp import MCPServerStreamableHttp

    agents.set_tracing_disabled(True)
    server = MCPServerStreamableHttp(
        {"url": urls.tools}, cache_tools_list=True, client_session_timeout_seconds=60
    )
    async with _openai_client(urls) as client, server:
        agent = agents.Agent(
            name="dev",
            instructions=SYSTEM,
            model=agents.OpenAIChatCompletionsModel(MODEL, client),
            tools=[agents.function_tool(_echo, name_override=LOCAL)],
            mcp_servers=[server],
        )
        yield OpenAILoop(agents.Runner, agent, server)


@dataclass(frozen=True)
class Peer:
    packages: tuple[str, ...]
    open: Callable[[Urls], AbstractAsyncContextManager[Loop]]


PEERS: Final[Mapping[str, Peer]] = {
    "pydantic-ai": Peer(("pydantic_ai", "fastmcp", "openai"), _open_pydantic_ai),
    "openai-agents": Peer(("agents", "openai"), _open_openai_agents),
}


def missing(subject: str) -> str:
    """Why the peer cannot run here; empty if it can."""
    # A folder named `agents` on the path is found too, as a namespace package without an origin.
    specs = map(find_spec, PEERS[subject].packages)
    found = all(spec is not None and spec.origin for spec in specs)
    return "" if found else "not installed (pip install '.[bench]')"
