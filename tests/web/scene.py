"""A node on the in-memory broker with its web app: post webhooks, then inspect the turns."""

import asyncio
import hashlib
import hmac
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import httpx2

from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.events import Event, types
from crewlet.node import Node
from crewlet.sources.body import RECEIVED
from crewlet.turn import Turn
from crewlet.web import make_app

SECRET = "signing-secret-8f742231b10e8888"
SOON_S = 5.0

HEADER_OF: Mapping[str, tuple[str, str]] = {
    "github": ("x-hub-signature-256", "sha256="),
    "jira": ("x-hub-signature", "sha256="),
    "confluence": ("x-hub-signature", "sha256="),
    "plane": ("x-plane-signature", ""),
}
"""Each vendor's signature header, and the prefix before the digest."""


class Scene:
    """The node, its turns as (seat, partition, bodies), and the events that it published."""

    def __init__(self, node: Node, client: httpx2.AsyncClient) -> None:
        self.node = node
        self.client = client
        self.turns: list[tuple[str, str, str]] = []
        self.events: list[Event] = []

    async def slack(
        self,
        event: Mapping[str, Any],
        event_id: str = "Ev1",
        wait_s: float = SOON_S,
        **envelope: object,
    ) -> int:
        """Post an Events API event, with extra keys in its envelope."""
        own = {"token": "old", "type": "event_callback", "event_id": event_id, "event": event}
        value = {**own, **envelope}
        body = json.dumps(value).encode()
        sent = self.node.edge.facts("slack")[RECEIVED].partition(".")[0]
        digest = hmac.new(SECRET.encode(), f"v0:{sent}:".encode() + body, hashlib.sha256)
        headers = {
            "x-slack-request-timestamp": sent,
            "x-slack-signature": f"v0={digest.hexdigest()}",
        }
        return await self.post("slack", body, headers, wait_s)

    async def signed(
        self, vendor: str, value: object, wait_s: float = SOON_S, **headers: str
    ) -> int:
        """Post a value with the vendor's signature and these headers (`_` stands for `-`)."""
        body = json.dumps(value).encode()
        name, before = HEADER_OF[vendor]
        digest = hmac.new(SECRET.encode(), body, hashlib.sha256).hexdigest()
        named = {key.replace("_", "-"): text for key, text in headers.items()}
        return await self.post(vendor, body, {name: before + digest, **named}, wait_s)

    async def post(
        self, path: str, body: bytes, headers: Mapping[str, str], wait_s: float = SOON_S
    ) -> int:
        sent = {"content-type": "application/json", **headers}
        response = await self.client.post(f"/webhooks/{path}", content=body, headers=sent)
        await asyncio.sleep(wait_s)
        return response.status_code

    def skips(self) -> list[str]:
        return [
            event.value("reason", str, "")
            for event in self.events
            if event.type == types.NOTIFICATION_SKIPPED
        ]

    def deliveries(self) -> int:
        """Count the `inbound_delivery` records."""
        return sum(event.type == types.INBOUND_DELIVERY for event in self.events)


Reply = Callable[[Scene, Turn], Awaitable[None]]


def play(
    company: str,
    test: Callable[[Scene], Awaitable[None]],
    *,
    turn_s: float = 0.0,
    reply: Reply | None = None,
) -> None:
    """Run `test` with a node of this company. Each turn takes `turn_s`, then calls `reply`."""

    async def main() -> None:
        async def turn(given: Turn) -> str:
            bodies = "\n---\n".join(event.body for event in given.events)
            scene.turns.append((given.seat.handle, given.conversation.partition_key, bodies))
            await asyncio.sleep(turn_s)
            if reply is not None:
                await reply(scene, given)
            return "done"

        node = Node(
            parse_company(company, env={"SECRET": SECRET}),
            turn=turn,
            broker=MemoryBroker().client("n1"),
            clock=LoopClock(asyncio.get_running_loop()),
            web=False,
            admin=False,
        )
        async with node:
            transport = httpx2.ASGITransport(app=make_app(node.edge))
            async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
                scene = Scene(node, client)
                node.queue.add_listener(lambda topic, event: scene.events.append(event))
                await test(scene)

    run_virtual(main)
