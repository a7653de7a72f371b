"""The bare loop and crewlet's, as subjects of the `agents` benchmark."""

import asyncio
import json
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final
from unittest import mock

import httpx2
from mcp import Client
from msgspec.structs import replace

from benchmarks.agent_servers import LOCAL, MODEL, READ, RESULT, SYSTEM, WRITE, Urls
from benchmarks.meter import Meter
from crewlet import Node, Turn
from crewlet.agents.conversation.transcripts import service as transcripts
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.handler import Agent
from crewlet.broker.settings import StreamSettings, Sync
from crewlet.company import NodeSettings, parse_company
from crewlet.events import types
from crewlet.turn import Ack, Outcome
from crewlet.turns.context import node_context
from crewlet.turns.contract.tool import Tool, ToolResult

PARAMETERS: Final = {
    "type": "object",
    "properties": {"text": {"type": "string"}},
    "required": ["text"],
}
SETTLE_S: Final = 0.02
"""A node settles the message after it reports the turn. That CPU time belongs to the turn."""

TURN_S: Final = 60.0


class Loop:
    """An agent loop with the three tools. Subclasses implement `answer` and `call`."""

    server_pid: int | None = None

    async def answer(self, prompt: str) -> str:
        """Run a turn and return its last text."""
        raise NotImplementedError

    async def call(self, tool: str, text: str) -> str:
        """Call a tool of the MCP server without a model."""
        raise NotImplementedError

    async def run_turn(self, meter: Meter, prompt: str) -> str:
        with meter.timed():
            return await self.answer(prompt)

    async def run_calls(self, meter: Meter, tool: str, count: int) -> list[str]:
        with meter.timed():
            return [await self.call(tool, f"step {n}") for n in range(count)]


class BareLoop(Loop):
    """httpx2 and the client of the `mcp` package, with the messages in a list."""

    def __init__(self, http: httpx2.AsyncClient, tools: Client) -> None:
        self._http = http
        self._tools = tools
        self._definitions = [
            {"type": "function", "function": {"name": name, "parameters": PARAMETERS}}
            for name in (LOCAL, READ, WRITE)
        ]

    async def answer(self, prompt: str) -> str:
        messages = [{"role": "system", "content": SYSTEM}, {"role": "user", "content": prompt}]
        request = {"model": MODEL, "messages": messages, "tools": self._definitions}
        while True:
            response = await self._http.post("/chat/completions", json=request)
            message = response.json()["choices"][0]["message"]
            if "tool_calls" not in message:
                return str(message["content"])
            (call,) = message["tool_calls"]
            name, arguments = call["function"]["name"], json.loads(call["function"]["arguments"])
            result = RESULT if name == LOCAL else await self.call(name, arguments["text"])
            messages += [message, {"role": "tool", "tool_call_id": call["id"], "content": result}]

    async def call(self, tool: str, text: str) -> str:
        return str((await self._tools.call_tool(tool, {"text": text})).content[0].text)


@asynccontextmanager
async def open_bare(urls: Urls) -> AsyncIterator[Loop]:
    async with (
        httpx2.AsyncClient(base_url=urls.model, trust_env=False) as http,
        Client(urls.tools, validate_tool_results=False) as tools,
    ):
        yield BareLoop(http, tools)


class LocalTool:
    """A ToolSource whose tool does nothing."""

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return [Tool(name=LOCAL, description="Echo a text.", parameters=PARAMETERS, writes=False)]

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        return ToolResult(RESULT)


class NodeLoop(Loop):
    """The handler `agent` on a node. A turn lasts from `send` until `agent_turn_completed`."""

    def __init__(self, urls: Urls, sync: Sync, data: str) -> None:
        model = {"openai": MODEL, "base_url": urls.model}
        agent = {"models": ["main"], "system": SYSTEM, "rounds": 30}
        document = {
            "name": "bench",
            "models": {"main": model},
            "tools": {"board": {"url": urls.tools, "read": [READ], "write": [WRITE]}},
            "roles": [{"name": "dev", "memory": True, "handler": {"agent": agent}}],
        }
        company = parse_company(json.dumps(document))
        self._agent = Agent(company.seat("dev").handler.agent, company.models)
        self.model_connections = self._agent.model_connections
        del document["roles"][0]["handler"]  # `_handle` calls it, after adding the local tool
        settings = NodeSettings(stream=StreamSettings(sync=sync))
        self.node = Node(
            parse_company(json.dumps(document)),
            turn=self._handle,
            settings=settings,
            data=data,
            web=False,
        )
        self._work: Callable[[Turn], Awaitable[Any]] = self._agent
        self._result: Any = None
        self._completed = asyncio.Event()

    async def _handle(self, turn: Turn) -> Outcome:
        context = node_context(turn)
        assert context is not None and context.agents is not None
        sources = (*context.agents.tool_sources, LocalTool())
        context.agents = replace(context.agents, tool_sources=sources)
        self._result = await self._work(turn)
        return self._result if isinstance(self._result, Ack) else Ack()

    def on_event(self, topic: str, event: Any) -> None:
        if getattr(event, "type", "") == types.AGENT_TURN_COMPLETED:
            self._completed.set()

    async def in_turn(self, work: Callable[[Turn], Awaitable[Any]], prompt: str = "work") -> Any:
        """Run `work` as the handler of a new turn, and return its result."""
        self._work, self._result = work, None
        self._completed.clear()
        await self.node.send("dev", prompt)
        await asyncio.wait_for(self._completed.wait(), TURN_S)
        return self._result

    async def run_turn(self, meter: Meter, prompt: str) -> str:
        with meter.timed():
            outcome = await self.in_turn(self._agent, prompt)
        with meter.cpu_only():
            await asyncio.sleep(SETTLE_S)
            await logs_of(self.node.agents).idle()
        return str(outcome.answer if isinstance(outcome, Ack) else outcome)

    async def run_calls(self, meter: Meter, tool: str, count: int) -> list[str]:
        async def work(turn: Turn) -> list[str]:
            await turn.tools()  # opens the log
            with meter.timed():
                return [
                    (await turn.call_tool(f"board__{tool}", {"text": f"step {n}"})).text
                    for n in range(count)
                ]

        results = await self.in_turn(work)
        await asyncio.sleep(SETTLE_S)
        return results or []


@asynccontextmanager
async def open_node(urls: Urls, sync: Sync) -> AsyncIterator[NodeLoop]:
    # A turn's CPU time includes the fold of its log, which a node normally does later.
    at_once = mock.patch.multiple(transcripts, PACK_AFTER_S=0, ERASE_AFTER_S=0)
    with tempfile.TemporaryDirectory() as data, at_once:
        loop = NodeLoop(urls, sync, data)
        async with loop.node as node:
            node.queue.add_listener(loop.on_event)
            loop.server_pid = node.broker.server_pid
            # A node does this for the handlers that it builds. The peers keep theirs open too.
            loop.model_connections.hold()
            try:
                yield loop
            finally:
                await loop.model_connections.release()
