"""What clients get through `crewlet mcp`."""

import asyncio
import base64
import json
import sys
from contextlib import AsyncExitStack, asynccontextmanager

import pytest

from crewlet.agents.mcp_server.address import VARIABLE
from crewlet.agents.mcp_server.listener import McpSocket
from crewlet.agents.mcp_server.turn_socket import TurnSocket
from crewlet.agents.mcp_server.turn_tools import PROGRAM_NAME, TurnTools
from tests.agents.tools.servers import (
    answer,
    answers_of,
    calling,
    company_text,
    running,
    tiny,
    until,
)
from tests.agents.tools.shop import PNG

pytestmark = pytest.mark.real


@asynccontextmanager
async def client_of(*words, env=None, mode="auto"):
    from mcp import Client, StdioServerParameters

    arguments = ["-m", "crewlet", "mcp", *map(str, words)]
    server = StdioServerParameters(command=sys.executable, args=arguments, env=env)
    async with Client(server, mode=mode) as client:
        yield client


def test_a_program_gets_images_instructions_and_names_that_leave_room_for_its_prefix(tmp_path):
    long = "x" * 70
    env = {"EXTRA_TOOLS": f"echo {long}", "STARTED": '{"instructions": "Be brief."}'}
    image = {"type": "image", "data": base64.b64encode(PNG).decode(), "mimeType": "image/png"}

    async def handler(turn):
        tools = TurnTools(turn, PROGRAM_NAME)
        listener = McpSocket(tmp_path, lambda: tools)
        async with client_of(env={VARIABLE: str(listener.path)}) as client:
            name = max((tool.name for tool in (await client.list_tools()).tools), key=len)
            shown = await client.call_tool("t__echo", {"result": {"content": [image]}})
            facts = [
                client.instructions.endswith("Be brief."),
                len(f"mcp__crewlet__{name}"),
                (await client.call_tool(name)).is_error,
                shown.content[1].data == image["data"],
            ]
        await listener.close()
        return json.dumps(facts)

    async def main():
        async with running(company_text({"t": tiny(tmp_path, env=env)}), handler) as operated:
            answers = answers_of(operated)
            await operated.node.send("dev", "go")
            await until(lambda: answers)
            assert json.loads(answers[0]) == [True, 64, False, True]

    asyncio.run(main())


def test_a_commands_call_that_asks_a_person_is_completed_for_it(tmp_path):
    async def handler(turn):
        socket = TurnSocket(turn, tmp_path)
        last = (await socket.with_results()).events[-1]
        if last.type != "tool_result":
            assert "A person was asked" in (await socket._served().call("t__ask", {})).text
        await socket.listener.close()
        socket.listener.path.unlink()
        return socket.outcome() or last.body

    async def main():
        server = tiny(tmp_path, env={"EXTRA_TOOLS": "ask"}, write=["ask"])
        async with running(company_text({"t": server}), handler) as operated:
            answers = answers_of(operated)
            await operated.node.send("dev", "go")
            await answer(operated, "3")
            await until(lambda: answers)
            assert json.loads(answers[0])["content"] == {"count": 3}

    asyncio.run(main())


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("mode", ["legacy", "auto"])
def test_an_assistant_outlasts_a_restart_of_the_node(tmp_path, mode):
    async def main():
        async with AsyncExitStack() as node:
            await node.enter_async_context(running(company_text({}), calling(), data=tmp_path))
            async with client_of("--data", tmp_path, mode=mode) as client:
                assert not (await client.call_tool("status")).is_error
                await node.aclose()
                for _ in range(2):  # the first may still have been sent to the old node
                    refused = await client.call_tool("status")
                assert refused.is_error and "no crewlet node runs on" in refused.content[0].text
                async with running(company_text({}), calling(), data=tmp_path):
                    assert not (await client.call_tool("status")).is_error
                    assert (await client.call_tool("why", {"handle": "x" * 500_000})).is_error

    asyncio.run(main())
