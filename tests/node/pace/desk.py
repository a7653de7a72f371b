"""Nodes whose handler takes as long as a task's text says, and notes when each turn starts."""

import asyncio
from contextlib import AsyncExitStack

from actors.system import LoopClock, run_virtual
from crewlet import Defer, Nak, Node
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.turns.context import is_for_chat
from tests.broker.real import serving
from tests.node.operated import Operated


def company(dev):
    return f"{{name: T, roles: [{{name: dev, {dev}}}, {{name: ops, max_concurrent: 8}}]}}"


class Desk:
    """`starts` has the time, seat, text and attempt of each turn."""

    def __init__(self, client, is_virtual):
        self._client = client
        self._is_virtual = is_virtual
        self.stack = AsyncExitStack()
        self.starts = []
        self.for_chat = []
        self.running = []
        self.go = asyncio.Event()

    async def start(self, dev, id="n1", slots=16):
        node = Node(
            parse_company(company(dev)),
            turn=self._turn,
            settings=NodeSettings(node=NodeIdentity(id=id, max_concurrent=slots)),
            broker=self._client(id),
            clock=LoopClock(asyncio.get_running_loop()) if self._is_virtual else None,
            web=False,
            admin=False,
        )
        operated = Operated(await self.stack.enter_async_context(node))
        await operated.dispatcher.start()
        self.stack.push_async_callback(operated.dispatcher.stop)
        return operated

    async def _turn(self, turn):
        handle, text = turn.seat.handle, turn.events[0].body
        self.starts.append((asyncio.get_running_loop().time(), handle, text, turn.attempt))
        self.for_chat.append(is_for_chat(turn))
        self.running.append(handle)
        try:
            match text.split():
                case ["wait", *_]:
                    await self.go.wait()
                case ["sleep", seconds]:
                    await asyncio.sleep(float(seconds))
                case ["fail"]:
                    return Nak("it broke")
                case ["defer"] if turn.attempt == 1:
                    return Defer("not now", retry_after_s=300)
                case ["ask"]:
                    return await turn.ask("ops", "wait for the question")
        finally:
            self.running.remove(handle)
        return "done"

    def times(self, handle="dev"):
        """Seconds since the seat's first turn."""
        found = [at for at, seat, _, _ in self.starts if seat == handle]
        return [at - found[0] for at in found]

    def texts(self):
        return [text for _, _, text, _ in self.starts]

    async def until(self, holds):
        async with asyncio.timeout(3600 if self._is_virtual else 60):
            while not holds():
                await asyncio.sleep(0.25 if self._is_virtual else 0.02)


async def jobs(node, count, text="job", handle="dev"):
    for number in range(count):
        await node.node.send(handle, text, conversation=f"{text[:4]}{number}")


async def why(node, handle="dev"):
    return {row["code"]: row["text"] for row in await node.ask("why", handle=handle)}


def play(test, broker="memory", folder=None):
    async def on(desk):
        async with desk.stack:
            try:
                await test(desk)
            finally:
                desk.go.set()

    async def on_server():
        async with serving(folder) as real:
            await on(Desk(real.client, is_virtual=False))

    if broker == "memory":
        run_virtual(lambda: on(Desk(MemoryBroker().client, is_virtual=True)))
    else:
        asyncio.run(on_server())
