"""Seats that ask each other, on nodes that share an in-memory broker in virtual time."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from crewlet.events import Event, types
from crewlet.features.delegation.a2a.channel import Channel
from crewlet.features.delegation.a2a.feature import A2AService
from crewlet.turn import Turn
from tests.node.operated import Operated, on_nodes

Part = Callable[[Turn], Awaitable[Any]]


class Scene:
    """Runs `dev` and `ops` with the given handlers and collects their turns.

    `wakes` are the questions and replies that the nodes published to inboxes.
    """

    def __init__(self, **parts: Part) -> None:
        self.parts = parts
        self.turns: list[Turn] = []
        self.wakes: list[tuple[str, Event]] = []
        self.nodes: list[Operated] = []

    async def work(self, turn: Turn) -> Any:
        self.turns.append(turn)
        part = self.parts.get(turn.seat.handle)
        return await part(turn) if part is not None else "done"

    def play(self, test: Callable[[], Coroutine[Any, Any, None]], *ids: str) -> None:
        async def on(*nodes: Operated) -> None:
            self.nodes = list(nodes)
            for each in nodes:
                each.node.queue.add_listener(self._on_publish)
            await test()

        on_nodes(on, *ids, turn=self.work)

    def _on_publish(self, topic: str, event: Event) -> None:
        if event.type in (types.A2A_REQUEST, types.A2A_MESSAGE):
            self.wakes.append((topic, event))

    @property
    def first(self) -> Operated:
        return self.nodes[0]

    def of(self, handle: str, type: str = "") -> list[Turn]:
        """The turns of a seat, optionally only those triggered by this event type."""
        return [
            turn
            for turn in self.turns
            if turn.seat.handle == handle and type in ("", turn.events[0].type)
        ]

    async def channels(self) -> list[Channel]:
        return [
            kept.channel
            for kept in await self.first.node.parts.features.get(A2AService).channels.all()
        ]

    async def channel(self) -> Channel:
        (channel,) = await self.channels()
        return channel

    async def recorded(self, type: str) -> list[Event]:
        return await self.first.recorded(type)

    async def until(self, true: Callable[[], Any], within_s: float = 600.0) -> None:
        async with asyncio.timeout(within_s):
            while True:
                found = true()
                if await found if isinstance(found, Awaitable) else found:
                    return
                await asyncio.sleep(0.5)

    async def until_closed(self, within_s: float = 600.0) -> None:
        """Wait until there are channels and each has its closing event."""

        async def closed() -> bool:
            channels = await self.channels()
            return bool(channels) and all(channel.announced for channel in channels)

        await self.until(closed, within_s)


def is_task(turn: Turn) -> bool:
    return turn.events[0].type == types.TASK_ASSIGNED


async def asks_ops(turn: Turn) -> Any:
    """dev's handler: forward a task to ops as a question, and accept the answer."""
    return await turn.ask("ops", turn.text) if is_task(turn) else "read"
