"""`crewlet mcp` and `crewlet check` as processes."""

import asyncio
import json
import os
import subprocess
import sys

import pytest

from crewlet.agents.mcp_server.listener import McpSocket
from tests.agents.programs.company import Company, running

pytestmark = pytest.mark.real

CREWLET = [sys.executable, "-m", "crewlet"]


@pytest.mark.certifies(353)
def test_an_assistant_reads_the_node_with_the_official_client_and_cannot_act(tmp_path):
    from mcp import Client, StdioServerParameters

    async def main():
        arguments = [*CREWLET[1:], "mcp", "--data", str(tmp_path / "n1")]
        server = StdioServerParameters(command=CREWLET[0], args=arguments)
        async with running(Company(tmp_path, {"command": "true"})), Client(server) as client:

            async def call(name, **arguments):
                result = await client.call_tool(name, arguments)
                return result.is_error, result.content[0].text

            names = [tool.name for tool in (await client.list_tools()).tools]
            assert [name for name in names if not name.startswith("history_")] == [
                "events",
                "seats",
                "status",
                "why",
            ]
            assert json.loads((await call("history_events", limit=1))[1])["coverage"]["complete"]
            assert json.loads((await call("status"))[1])["company"] == "Acme"
            assert len((await call("seats"))[1].splitlines()) == 3
            assert len((await call("events", last=1))[1].splitlines()) == 1
            assert not (await call("why", handle="dev"))[0]
            assert (await call("why", handle="missing"))[0]
            assert await call("events", follow=True) == (True, "events has no argument 'follow'")
            failed, text = await call("drain")
            assert failed and "no tool 'drain'" in text

    asyncio.run(main())


def test_in_a_turn_it_loads_no_other_command_and_reaches_a_long_path(tmp_path):
    folder = tmp_path / ("long" * 40)
    folder.mkdir()

    async def main():
        listener = McpSocket(folder, lambda: None)
        variables = {**os.environ, "CREWLET_MCP_SOCKET": str(listener.path)}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        argv = [sys.executable, "-X", "importtime", *CREWLET[1:], "mcp"]
        child = await asyncio.create_subprocess_exec(*argv, env=variables, **pipes)
        child.stdin.write(b'not JSON\n{"jsonrpc": "2.0", "id": 7, "method": "ping"}\n')
        while json.loads(await child.stdout.readline()).get("id") != 7:
            pass
        await listener.close()
        return (await child.stderr.read()).decode(), await child.wait()

    imports, code = asyncio.run(main())
    loaded = {line.rpartition("|")[2].strip() for line in imports.splitlines()}
    assert code == 0 and "crewlet.cli.seats.mcp_pipe" in loaded
    assert not loaded & {"click", "asyncio", "msgspec", "mcp", "structlog"}


@pytest.mark.parametrize(
    ("variable", "reason"),
    [("CREWLET_MCP_SOCKET", "has ended"), ("CREWLET_TURN_ID", "needs CREWLET_MCP_SOCKET")],
)
def test_a_turn_without_its_socket_gets_no_operators_tools(tmp_path, variable, reason):
    variables = {**os.environ, variable: str(tmp_path / "gone"), "CREWLET_DATA": str(tmp_path)}
    done = subprocess.run([*CREWLET, "mcp"], env=variables, capture_output=True, text=True)
    assert done.returncode == 3 and reason in done.stderr


def test_check_finds_a_missing_program(tmp_path):
    file = tmp_path / "company.yaml"
    file.write_text("name: O\nroles: [name: A]\nhandler: {program: codex}\n")
    variables = {**os.environ, "PATH": str(tmp_path)}
    done = subprocess.run([*CREWLET, "check", file], env=variables, capture_output=True, text=True)
    assert "handler.program: seat a: the program 'codex' is not on the PATH" in (
        done.stdout + done.stderr
    )
