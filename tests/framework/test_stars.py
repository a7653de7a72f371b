"""A feature from outside the package runs on a node with the embedded broker."""

import asyncio
import json
import os
import sys

import httpx2
import pytest
from mcp import ClientSession, StdioServerParameters
from mcp.client.stdio import stdio_client
from openapi_spec_validator import validate

from actors.admin import AdminClient
from crewlet.broker.settings import StreamSettings
from crewlet.company import DashboardSettings, NodeSettings, parse_company
from crewlet.errors import ConfigError
from crewlet.framework.domains.parts import DomainParts
from crewlet.framework.operation import ACT, Nothing, Operation, the_handle
from crewlet.node import Node
from tests.framework import stars

COMPANY = parse_company("name: acme\nroles: [{name: dev}]\n")


async def praise_oneself(turn):
    await turn.call_tool("star_give", {"to": "dev"})
    return "done"


def node_in(data, **settings):
    node = Node(
        COMPANY, turn=praise_oneself, settings=NodeSettings(**settings), data=data, web=False
    )
    node.features.append(stars.setup)
    return node


@pytest.mark.real
def test_a_feature_reaches_socket_http_assistant_and_turns_and_keeps_its_log(tmp_path):
    async def call(verb, **args):
        return await asyncio.to_thread(lambda: list(AdminClient(tmp_path).call(verb, args)))

    async def first_start(node):
        (login,) = await call("token.create", name="ci", role="operator")
        headers = {"authorization": f"Bearer {login['token']}"}
        async with httpx2.AsyncClient(base_url=node.api.url, headers=headers) as http:
            assert (await http.post("/stars", json={"to": "dev"})).json()["outcome"] == "applied"
            (sent,) = await call("send", handle="dev", text="hi")
            *_, last = await call("answer", event_id=sent["event_id"], timeout_s=60)
            assert last["answer"] == "done **"
            shown = await http.get("/stars/dev", params={"read_level": "linearizable"})
            assert shown.json()["stars"] == 2
            assert (await http.get("/ranking")).json() == {"rows": [{"seat": "dev", "stars": 2}]}
            validate(document := (await http.get("/openapi.json")).json())
            assert {"/stars", "/stars/{to}", "/ranking"} <= set(document["paths"])

    async def second_start():
        assert await call("ranking") == [{"seat": "dev", "stars": 2}]
        assert [row["log"] for row in await call("retention.status")] == ["stars"]
        args = ["-m", "crewlet", "mcp", "--data", str(tmp_path)]
        program = StdioServerParameters(command=sys.executable, args=args, env=dict(os.environ))
        async with stdio_client(program) as pipes, ClientSession(*pipes) as assistant:
            await assistant.initialize()
            (text,) = (await assistant.call_tool("ranking", {})).content
            assert json.loads(text.text) == {"seat": "dev", "stars": 2}

    async def main():
        async with node_in(tmp_path, dashboard=DashboardSettings(port=0)) as node:
            await first_start(node)
        async with node_in(tmp_path):
            await second_start()

    asyncio.run(main())


def test_a_broker_that_would_lose_the_log_is_refused(tmp_path):
    with pytest.raises(ConfigError, match="would lose the log of stars"):
        asyncio.run(node_in(tmp_path, stream=StreamSettings(type="memory")).start())


@pytest.mark.parametrize(
    "options",
    [
        {"route": "GET /x", "target": the_handle},
        {"tool": "x", "route": ACT},
        {"tool": "x", "people_only": True},
    ],
)
def test_an_action_cannot_be_declared_for_viewers_or_assistants(options):
    with pytest.raises(ValueError, match="no action is a GET or a tool"):
        Operation(Nothing, stars.ranking, **options)


def test_a_verb_of_a_log_cannot_state_a_rule_that_would_be_ignored():
    verb = Operation(stars.Star, stars.show, follows=True)
    with pytest.raises(ValueError, match="cannot set"):
        DomainParts(domain=stars.DOMAIN, verbs={"star.show": verb})
