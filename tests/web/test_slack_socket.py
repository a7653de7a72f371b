"""Slack's Socket Mode, against a small fake server on loopback."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from structlog.testing import capture_logs
from web_edge import until
from websockets.asyncio.server import ServerConnection, serve

from actors.ports import Unavailable
from crewlet.broker.memory import MemoryBroker
from crewlet.company import check_text, parse_company
from crewlet.node import Node
from crewlet.turn import Turn

COMPANY = """
name: Company W
roles: [{name: Dev, handle: dev, contact: {slack_user_id: UDEV}}]
integrations: {slack: {app_token: "${TOKENS}", url: "http://127.0.0.1:%d/api"}}
routes: [{event: slack/slash_command, to: dev}]
"""
MENTION = {"type": "app_mention", "channel": "C1", "user": "UANN", "text": "<@UDEV>", "ts": "1.1"}
MESSAGE = {**MENTION, "type": "message", "channel_type": "mpim"}


class Slack:
    """Gives a websocket URL to each token that starts with `xapp-`, and records the acks."""

    def __init__(self) -> None:
        self.port = 0
        self.connections: list[ServerConnection] = []
        self.acks: list[str] = []
        self.worked: list[tuple[str, str]] = []

    async def api(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        known = head.startswith(b"POST /api/apps.connections.open ") and b"Bearer xapp-" in head
        url = f"ws://127.0.0.1:{self.port}/link?ticket=hidden"
        body = json.dumps({"ok": True, "url": url} if known else {"error": "invalid_auth"})
        writer.write(f"HTTP/1.1 200 OK\r\ncontent-length: {len(body)}\r\n\r\n{body}".encode())
        writer.close()

    async def socket(self, connection: ServerConnection) -> None:
        await connection.send(json.dumps({"type": "hello", "connection_info": {"app_id": "A1"}}))
        self.connections.append(connection)
        async for ack in connection:
            self.acks.append(json.loads(ack)["envelope_id"])

    async def send(self, envelope: str, payload: dict[str, Any]) -> None:
        await self.connections[-1].send(json.dumps({"envelope_id": envelope, "payload": payload}))

    async def turn(self, turn: Turn) -> None:
        self.worked += [(turn.conversation.conversation_identity, one.body) for one in turn.events]


def callback(event_id: str, event: dict[str, str]) -> dict[str, Any]:
    return {"type": "event_callback", "event_id": event_id, "event": event}


def play(test: Callable[[Slack, Node], Awaitable[None]], tokens: str = "xapp-1") -> None:
    async def run() -> None:
        slack = Slack()
        api = await asyncio.start_server(slack.api, "127.0.0.1", 0)
        async with api, serve(slack.socket, "127.0.0.1", 0) as server:
            slack.port = next(iter(server.sockets)).getsockname()[1]
            text = COMPANY % api.sockets[0].getsockname()[1]
            company = parse_company(text, env={"TOKENS": tokens})
            broker = MemoryBroker().client("n1")
            async with Node(
                company, turn=slack.turn, broker=broker, web=False, admin=False
            ) as node:
                await until(lambda: bool(slack.connections))
                await test(slack, node)

    asyncio.run(run())


@pytest.mark.real
@pytest.mark.field("VC4")
def test_events_and_commands_arrive_by_socket_mode_also_after_a_refresh() -> None:
    async def test(slack: Slack, node: Node) -> None:
        await slack.connections[0].send("not JSON")
        await slack.send("e1", callback("Ev1", MENTION))
        await slack.send("e2", callback("Ev2", MESSAGE))
        await slack.connections[0].send('{"type": "disconnect", "reason": "refresh_requested"}')
        await until(lambda: len(slack.connections) == 2 and bool(slack.worked))
        await slack.send("e3", {"command": "/ship", "channel_id": "D1", "user_id": "UANN"})
        await until(lambda: len(slack.worked) == 2 and len(slack.acks) == 3)
        assert slack.worked == [("slack:C1", "<@UDEV>"), ("slack:D1", "/ship")]
        assert node.edge.secret("slack") is None  # no webhook without a signing secret

    play(test)


@pytest.mark.real
@pytest.mark.field("VC4")
def test_an_event_is_acknowledged_only_after_it_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*arguments: object) -> bool:
        raise Unavailable("away")

    async def test(slack: Slack, node: Node) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(node.edge, "accept", refuse)
            await slack.send("e1", callback("Ev1", MESSAGE))
            await until(lambda: bool(node.edge.refusals.rows()))
        await slack.send("e2", callback("Ev1", MESSAGE))
        await until(lambda: bool(slack.worked and slack.acks))
        assert slack.acks == ["e2"]

    play(test)


@pytest.mark.real
@pytest.mark.field("VC4")
def test_a_refused_token_is_reported_without_stopping_the_other_app() -> None:
    async def test(slack: Slack, node: Node) -> None:
        good, bad = node.edge.chats["slack"].accounts
        await until(lambda: (good.state, bad.state) == ("connected", "disconnected"))
        assert "invalid_auth" in bad.note and "connections:write" in bad.note
        assert {"xapp-1", "xoxb-2"} <= set(node.company.integrations.secrets())

    with capture_logs() as lines:
        play(test, "xapp-1,xoxb-2")
    assert not [word for word in ("xapp-1", "xoxb-2", "hidden") if word in repr(lines)]


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ("extra_secrets: '${S}'", "one of `secret` (webhooks) and `app_token`"),
        ("secret: '${S}', url: 'https://a.example'", "`url` also needs `app_token`"),
        ("app_token: '${S}', url: a.example", "is not a valid URL"),
    ],
)
def test_an_incomplete_slack_block_is_refused(keys: str, message: str) -> None:
    text = f"name: O\nroles: [name: A]\nintegrations: {{slack: {{{keys}}}}}"
    [problem] = check_text(text, env={"S": "s"})
    assert message in problem.message


@pytest.mark.real
def test_an_attachment_arrives_by_socket_mode() -> None:
    async def test(slack: Slack, node: Node) -> None:
        await slack.send("e1", callback("Ev1", {**MESSAGE, "attachments": [{"title": "Disk"}]}))
        await until(lambda: bool(slack.worked))
        assert slack.worked == [("slack:C1", "<@UDEV>\n\n[attached]\n> Disk")]

    play(test)
