"""`/operator/mcp` with the client of the mcp package, on the real ports of two nodes."""

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager

import httpx2
import pytest
from mcp import Client
from mcp.client.streamable_http import streamable_http_client
from websockets.asyncio.client import connect

from crewlet.broker.memory import MemoryBroker
from crewlet.common import redaction
from crewlet.company import DashboardSettings, NodeIdentity, NodeSettings, parse_company
from crewlet.node import Node
from tests.features.people.identity.people import COMPANY, iam, stall, with_session
from tests.node.operated import Operated
from tests.web.api.served import bearer, close_code, done, token

pytestmark = pytest.mark.real

ACTS = {"send", "seat_pause", "seat_resume", "seat_tell", "dlq_replay"}
LIST = {"jsonrpc": "2.0", "id": 1, "method": "tools/list"}


def on_ports(test, *ids):
    async def main():
        broker, nodes = MemoryBroker(), []
        async with AsyncExitStack() as stack, asyncio.timeout(100):
            for id in ids:
                settings = NodeSettings(
                    node=NodeIdentity(id=id), dashboard=DashboardSettings(port=0)
                )
                more = {"broker": broker.client(id), "web": False, "admin": False}
                node = Node(parse_company(COMPANY), turn=done, settings=settings, **more)
                nodes.append(Operated(await stack.enter_async_context(node)))
                await nodes[-1].dispatcher.start()
                stack.push_async_callback(nodes[-1].dispatcher.stop)
            await test(*nodes)

    asyncio.run(main())


@asynccontextmanager
async def assistant(node, secret):
    async with httpx2.AsyncClient(headers=bearer(secret), trust_env=False, timeout=60) as http:
        url = f"{node.node.api.url}/operator/mcp"
        async with Client(streamable_http_client(url, http_client=http)) as client:
            yield client


async def call(client, name, **args):
    result = await client.call_tool(name, args)
    assert not result.is_error, result.content
    return json.loads(result.content[0].text)


@pytest.mark.certifies(173)
def test_an_assistant_writes_on_one_node_and_a_viewers_reads_on_another(monkeypatch):
    monkeypatch.setattr(redaction, "_registered", {'the "secret" word'})

    async def test(one, two):
        own = await token(one, "laptop", role="operator", person="ada")
        async with assistant(one, own) as ada, assistant(two, await token(one, "tv")) as viewer:
            all_tools, reading = [(await each.list_tools()).tools for each in (ada, viewer)]
            assert all(tool.annotations.read_only_hint for tool in reading)
            names = {tool.name for tool in all_tools}
            assert names >= {*ACTS, "work_create", "why"}
            assert not [n for n in names if n.startswith(("iam", "token", "run_", "lesson"))]
            made = await call(ada, "work_create", title='Use the "secret" word', assignee="me")
            item = await call(viewer, "work_get", key=made["key"])
            assert (item["assignee"], item["level"]) == ("ada", "linearizable")
            assert (item["title"], item["masked"]) == ("Use ***", True)
            for name, args in (("work_create", {"title": "x"}), ("seat_pause", {"handle": "dev"})):
                assert (await viewer.call_tool(name, args)).is_error
            assert (await ada.call_tool("work_update", {"key": "ENG-9", "title": "x"})).is_error
            posing = {"handle": "dev", "text": "x", "sender": "ada"}
            assert (await ada.call_tool("send", posing)).is_error
            await call(ada, "send", handle="dev", text="private words")
        names = ("actor", "person", "actor_seat", "transport", "tool", "outcome", "refusal")
        acted = [e for e in await two.recorded("operator_acted") if e.value("tool", str, "")]
        assert [[e.value(name, str, "") for name in names] for e in acted] == [
            ["laptop", "ada", "ada", "mcp", "work_create", "done", ""],
            ["laptop", "ada", "ada", "mcp", "work_update", "refused", "not_found"],
            ["laptop", "ada", "ada", "mcp", "send", "done", ""],
        ]
        assert acted[0].value("position", str, "") == made["position"]
        assert acted[0].summary == "laptop as ada: work_create over MCP, done"
        assert "private" not in str(acted)

    on_ports(test, "n1", "n2")


def test_it_takes_only_a_token_and_a_body_within_the_limit():
    async def test(node):
        url, secret = f"{node.node.api.url}/operator/mcp", await token(node)
        session = await with_session(node, "ada")
        assert (await session.post("/operator/mcp", json=LIST)).status_code == 401
        async with httpx2.AsyncClient(headers=bearer(secret), trust_env=False) as http:
            assert "tools" in (await http.post(url, json=LIST)).json()["result"]
            assert (await http.get(url)).status_code == 405
            for body, status in (("[" * 5000, 400), ("[]", 400), (" " * (4 << 20) + "1", 413)):
                kind = {"content-type": "application/json"}
                assert (await http.post(url, content=body, headers=kind)).status_code == status

    on_ports(test, "n1")


def test_a_stream_closes_when_its_person_is_disabled_or_the_node_cannot_tell(monkeypatch):
    monkeypatch.setattr("crewlet.web.api.guard.PERSON_CHECK_S", 0.05)
    monkeypatch.setattr("crewlet.features.people.identity.directory.CACHE_S", 0.05)

    async def test(one, two):
        url, tabs = f"ws{two.node.api.url[4:]}/ws/stream", {}
        for login in ("ada", "bob"):
            headers = bearer(await token(one, login, person=login))
            tabs[login] = await connect(url, additional_headers=headers, proxy=None)
        await iam(one, "set", login="ada", disabled=True)
        assert await close_code(tabs["ada"]) == 1008
        stall(monkeypatch, one, two)
        assert await close_code(tabs["bob"]) == 1013

    on_ports(test, "n1", "n2")
