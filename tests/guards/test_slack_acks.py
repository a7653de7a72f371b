"""Slack gets its ack only for an event that is stored, and the listener outlives each failure."""

import asyncio
import json
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import httpx2
import pytest

from actors.ports import TooLarge, Unavailable
from crewlet.company import parse_company
from crewlet.errors import PublishUnknown
from crewlet.inbound.refusals import Refusals
from crewlet.web import slack_socket
from tests.guards.virtual import virtual
from tests.guards.wires import wired

COMPANY = "{name: T, roles: [name: dev], integrations: {slack: {app_token: '${T}'}}}"
HELLO = {"type": "hello", "connection_info": {"app_id": "A1"}}


class Slack:
    """Also the node's edge. A mention is stored only after `go`."""

    def __init__(self):
        self.refusals = Refusals(lambda: datetime.now(UTC))
        self.stored, self.error, self.go = [], None, asyncio.Event()
        self.opened = {"url": "wss://slack.test/?ticket=hidden"}

    def answer(self, request):
        assert request.headers["authorization"] == "Bearer xapp-1"
        return httpx2.Response(200, json=self.opened)

    async def context(self, vendor, payload):
        if payload["event"]["type"] == "app_mention":
            await self.go.wait()
        return {":kind": "channel"}

    async def accept(self, vendor, headers, body, trace):
        if self.error:
            raise self.error
        assert headers[":kind"] and headers[":delivery"] == json.loads(body)["event_id"]
        self.stored.append(headers[":delivery"])

    def acks(self):
        return [ack["envelope_id"] for wire in self.wires for ack in wire.sent]


@asynccontextmanager
async def listening(monkeypatch, **opened):
    slack = Slack()
    slack.opened = opened or slack.opened
    slack.wires = wired(monkeypatch, slack_socket, slack.answer)
    integration = parse_company(COMPANY, env={"T": "xapp-1"}).integrations.slack
    async with slack_socket.socket_mode(integration, slack) as (slack.status,):
        await asyncio.sleep(0.1)
        yield slack
    assert not [task for task in asyncio.all_tasks() if task.get_name() == "slack-socket"]


def envelope(id, kind="message"):
    return {"envelope_id": id, "payload": {"event_id": id, "event": {"type": kind}}}


@pytest.mark.parametrize(
    "error", [Unavailable("away"), PublishUnknown("e", "t", 5), TooLarge("big"), KeyError("bug")]
)
@virtual
async def test_an_event_that_is_not_stored_gets_no_ack(error, monkeypatch):
    async with listening(monkeypatch) as slack:
        slack.error = error
        await slack.wires[0].tell(HELLO, envelope("a"))
        slack.error = None
        await slack.wires[0].tell("no JSON", {"type": "news"}, envelope("b"))
        assert slack.stored == slack.acks() == ["b"] and len(slack.refusals.rows()) == 1
        assert (slack.status.state, slack.status.app) == ("connected", "A1")


@virtual
async def test_a_mention_that_waits_blocks_no_event_and_outlasts_a_refresh(monkeypatch):
    monkeypatch.setattr(slack_socket, "MAX_WAITING", 1)
    async with listening(monkeypatch) as slack:
        refresh = {"type": "disconnect", "reason": "refresh_requested"}
        await slack.wires[0].tell(envelope("a", "app_mention"), envelope("b"), refresh)
        assert slack.acks() == ["b"]
        slack.go.set()
        await asyncio.sleep(0.1)
        assert slack.stored == slack.acks() == ["b", "a"]

        slack.go.clear()
        mentions = (envelope(id, "app_mention") for id in "cd")
        await slack.wires[1].tell(*mentions, envelope("e"))
        assert len(slack.stored) == 2, "beyond the limit, it reads no further"


@pytest.mark.parametrize(
    "end", [None, OSError("reset"), KeyError("hidden"), {"type": "disconnect"}]
)
@virtual
async def test_a_lost_connection_is_made_again_after_a_pause(end, monkeypatch):
    async with listening(monkeypatch) as slack:
        for count in (1, 2, 3):
            await slack.wires[-1].tell(HELLO, end)
            assert (len(slack.wires), slack.status.state) == (count, "disconnected")
            assert slack.status.note and "hidden" not in slack.status.note
            await asyncio.sleep(1.3)


@pytest.mark.parametrize(
    ("opened", "note"),
    [
        ({"error": "invalid_auth"}, "invalid_auth; `app_token` needs"),
        ({"ok": False}, "HTTP 200"),
        ({"url": "ws://slack.test"}, "no TLS"),
    ],
)
@virtual
async def test_without_a_safe_address_no_connection_is_made(opened, note, monkeypatch):
    async with listening(monkeypatch, **opened) as slack:
        assert not slack.wires and note in slack.status.note
