"""Real MCP servers as a seat's tools, and the Inspector as a client of `crewlet mcp`."""

import asyncio
import json
import re
import shutil
import socket
import subprocess
import sys

import pytest
from starlette.responses import HTMLResponse

from crewlet.agents.tools.caller import Caller
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import instructions_of
from crewlet.turns.contract.turn import Suspend
from tests.agents.handlers.model_server import Models, calls, text
from tests.agents.tools.servers import (
    Seats,
    answer,
    answers_of,
    calling,
    company_text,
    open_question,
    running,
    until,
)
from tests.agents.tools.shop import listening
from tests.agents.tools.test_schemas import assert_accepted
from tests.real.parts import FOLDER, program


def server(part, name, *words, **keys):
    return {"command": [str(program(part, name)), *map(str, words)], "read": ["*"], **keys}


async def use_everything(keys):
    async with Seats({"t": keys | {"timeout_s": 3}}) as seats:
        tools = await seats.tools()
        for tool in tools.values():
            assert_accepted(tool.parameters)
        assert "Everything" in instructions_of(tools.values())
        assert (await seats.call("t__get-tiny-image")).images[0].media_type == "image/png"
        weather = await seats.call("t__get-structured-content", location="Chicago")
        assert json.loads(weather.text)["temperature"]
        links = await seats.call("t__get-resource-links", count=2)
        uri = re.search(r"demo://\S+/text/\S+", links.text)[0]
        assert "plaintext resource" in (await seats.call("t__read_resource", uri=uri)).text
        slow = await seats.call("t__trigger-long-running-operation", duration=5, steps=25)
        assert "completed" in slow.text
        offered = await seats.toolbox.find("dev", "t__trigger-elicitation-request")
        person = Caller(answers=["name: Ada\ncheck: yes\ninteger: 7"])
        filled = await seats.toolbox.call_offered("dev", offered, {}, person)
        assert "Name: Ada" in filled.text and not person.fault


def test_everything_over_stdio():
    asyncio.run(use_everything(server("mcp-node", "mcp-server-everything")))


@pytest.mark.parametrize(("transport", "path"), [("streamableHttp", "mcp"), ("sse", "sse")])
def test_everything_over_http(transport, path, monkeypatch):
    def accepts():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    monkeypatch.setenv("PORT", str(port))
    with subprocess.Popen([program("mcp-node", "mcp-server-everything"), transport]) as process:
        try:
            asyncio.run(until(accepts))
            asyncio.run(use_everything({"url": f"http://127.0.0.1:{port}/{path}", "read": ["*"]}))
        finally:
            process.kill()


def test_filesystem_and_memory(tmp_path):
    servers = {
        "f": server("mcp-node", "mcp-server-filesystem", ".", cwd="own", write=["f__write_file"]),
        "m": server("mcp-node", "mcp-server-memory", env={"MEMORY_FILE_PATH": str(tmp_path / "m")}),
    }

    async def main():
        async with Seats(servers, folder=tmp_path, data=tmp_path) as seats:
            for tool in (await seats.tools()).values():
                assert_accepted(tool.parameters)
            await seats.call("f__write_file", path="a.txt", content="new")
            assert (await seats.call("f__read_text_file", path="a.txt")).text == "new"
            ada = {"name": "Ada", "entityType": "person", "observations": []}
            await seats.call("m__create_entities", entities=[ada])
            assert json.loads((await seats.call("m__read_graph")).text)["entities"] == [ada]

    asyncio.run(main())
    assert (tmp_path / "tools/dev/f/a.txt").read_text() == "new"


@pytest.mark.parametrize("part", ["mcp-1.2", "mcp-1.9"])
def test_a_server_on_an_old_sdk(part):
    async def main():
        keys = server(part, "mcp-server-time", "--local-timezone", "UTC")
        async with Seats({"t": keys}) as seats:
            assert "Tokyo" in (await seats.call("t__get_current_time", timezone="Asia/Tokyo")).text

    asyncio.run(main())


def test_a_models_git_server_works_in_the_checkout(tmp_path):
    repo = tmp_path / "repo"
    subprocess.run(["git", "init", "-q", "-b", "main", repo], check=True)
    commit = ["-c", "user.name=A", "-c", "user.email=a@example.com", "commit", "-q"]
    subprocess.run(["git", "-C", repo, *commit, "--allow-empty", "-m", "The first"], check=True)
    keys = server("mcp-python", "mcp-server-git", "-r", ".", per="conversation")
    models = Models(calls(("git__git_log", {"repo_path": "."})), text("done"))

    async def main():
        async with models.serving():
            workspace = {"repo": str(repo), "read": [str(FOLDER / "mcp-python")]}
            more = {"handler": {"agent": {"models": ["m"]}}, "workspace": workspace}
            more |= {"models": {"m": {"openai": "m", "base_url": models.url}}}
            company = company_text({"git": keys}, ["dev"], **more)
            async with running(company, data=tmp_path / "data") as operated:
                answers = answers_of(operated)
                await operated.node.send("dev", "look")
                await until(lambda: answers, 120)
                rows = await operated.ask("tools.ls", handle="dev")
                assert "git__git_log" in [row.get("tool") for row in rows]

    asyncio.run(main())
    assert "The first" in models.seen[-1]["messages"][-1]["content"]


def test_a_browser_keeps_its_page_during_an_approval_and_from_other_conversations(tmp_path):
    if not (chromium := shutil.which("chromium")):
        pytest.skip("chromium is not on the PATH")
    words = ["--headless", "--isolated", "--no-sandbox", "--executable-path", chromium]
    rules = {"approve": ["b__browser_click"], "per": "conversation", "idle_s": 1}
    keys = server("mcp-node", "playwright-mcp", *words, **rules)
    page = HTMLResponse("<button onclick=\"this.textContent='Paid'\">Pay</button>")
    state = {}

    async def handler(turn):
        if turn.text == "look":
            return (await turn.call_tool("b__browser_snapshot")).text
        if "button" not in state:
            await turn.call_tool("b__browser_navigate", {"url": state["url"]})
            snapshot = await turn.call_tool("b__browser_snapshot")
            state["button"] = re.search(r'button "Pay" \[ref=(\w+)', snapshot.text)[1]
        clicked = await turn.call_tool("b__browser_click", {"target": state["button"]})
        if isinstance(clicked, Parked):
            return Suspend(clicked.run_id)
        state["images"] = (await turn.call_tool("b__browser_take_screenshot")).images
        return clicked.notice + clicked.text + (await turn.call_tool("b__browser_snapshot")).text

    async def app(scope, receive, send):
        if scope["type"] == "http":
            await page(scope, receive, send)

    async def main():
        company = company_text({"b": keys}, ["dev"])
        async with (
            listening(lambda base: app) as state["url"],
            running(company, handler, data=tmp_path) as operated,
        ):
            answers = answers_of(operated)
            await operated.node.send("dev", "pay")
            await open_question(operated)
            await operated.node.send("dev", "look")
            await until(lambda: answers, 120)
            await asyncio.sleep(3)  # three times `idle_s`
            await answer(operated, "yes")
            await until(lambda: answers[1:], 120)
        return answers

    other, paid = asyncio.run(main())
    assert "about:blank" in other and 'button "Paid"' in paid and "restarted" not in paid
    assert state["images"]


def test_the_inspector_uses_crewlet_mcp(tmp_path):
    async def inspect(*words):
        command = [program("mcp-clients", "mcp-inspector"), "--cli", script, "--method", *words]
        process = await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)
        return json.loads((await process.communicate())[0])

    script = tmp_path / "serve"
    script.write_text(f"#!/bin/sh\nexec {sys.executable} -m crewlet mcp --data {tmp_path}/data\n")
    script.chmod(0o700)

    async def main():
        async with running(company_text({}), calling(), data=tmp_path / "data"):
            assert "why" in [tool["name"] for tool in (await inspect("tools/list"))["tools"]]
            status = await inspect("tools/call", "--tool-name", "status")
            assert json.loads(status["content"][0]["text"])["company"] == "Acme"

    asyncio.run(main())
