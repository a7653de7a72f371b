"""The API of a node: in virtual time without a port, or on a real one."""

import asyncio
from contextlib import asynccontextmanager

import httpx2
import pytest
from websockets.exceptions import ConnectionClosed

from crewlet.broker.memory import MemoryBroker
from crewlet.company import DashboardSettings, NodeSettings, parse_company
from crewlet.node import Node
from tests.node.operated import COMPANY, Operated

BASE = "http://127.0.0.1:18400"
OWN = {"origin": BASE}


def client(node: Operated, token: str = "") -> httpx2.AsyncClient:
    transport = httpx2.ASGITransport(node.node.api.app())
    return httpx2.AsyncClient(transport=transport, base_url=BASE, headers=bearer(token))


def bearer(token: str) -> dict[str, str]:
    return {"authorization": f"Bearer {token}"} if token else {}


async def token(node: Operated, name: str = "ci", **args) -> str:
    return (await node.one("token.create", name=name, **args))["token"]


async def login_code(node: Operated, role: str = "operator") -> str:
    return await node.node.api.authenticator.tokens.login_code(role, 60, "Ann B.")


async def browser(node: Operated, role: str = "operator") -> httpx2.AsyncClient:
    http = client(node)
    answer = await http.post("/session", json={"code": await login_code(node, role)}, headers=OWN)
    assert answer.status_code == 200, answer.text
    return http


def refusal(answer: httpx2.Response) -> tuple[int, str]:
    assert set(answer.json()) == {"error", "message"}, answer.text
    return answer.status_code, answer.json()["error"]


async def close_code(tab):
    with pytest.raises(ConnectionClosed) as closed:
        while True:
            await tab.recv()
    return closed.value.rcvd.code


async def done(turn) -> str:
    return "done"


@asynccontextmanager
async def listening(dashboard: DashboardSettings | None):
    node = Node(
        parse_company(COMPANY),
        turn=done,
        settings=NodeSettings(dashboard=dashboard),
        broker=MemoryBroker().client("node-0"),
        web=False,
        admin=False,
    )
    async with node:
        yield Operated(node)


def on_a_port(test) -> None:
    async def main() -> None:
        async with listening(DashboardSettings(port=0)) as node, asyncio.timeout(60):
            await test(node)

    asyncio.run(main())


def endpoints(node):
    """Every route of a verb, with those of the features."""
    return node.node.api.runner.endpoints
