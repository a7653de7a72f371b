"""A real node on the in-memory broker, with a real admin socket, for the shell's tests."""

import asyncio
import contextlib
import logging
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any

import structlog

from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.node import Node
from crewlet.turn import Turn

FILE = Path(__file__).parent / "octo.yaml"


class Running:
    """A node on an event loop in a thread. Its turns wait until `go` is set, then do `work`.

    `more` is added to the company file."""

    def __init__(self, data: Path, more: str = "") -> None:
        self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        self.go = asyncio.Event()
        self.go.set()
        self.work: Callable[[Turn], Awaitable[None]] | None = None
        self.node = Node(
            parse_company(FILE.read_text() + more),
            turn=self._turn,
            settings=NodeSettings(node=NodeIdentity(id="n1")),
            broker=MemoryBroker().client("n1"),
            data=data,
            web=False,
        )
        self.run(self.node.start())
        self.run(self._owned())

    async def _turn(self, turn: Turn) -> str:
        await self.go.wait()
        if self.work is not None:
            await self.work(turn)
        return "done"

    async def _owned(self) -> None:
        async with asyncio.timeout(20):
            while not all(map(self.node.fleet.owner_of, ("dev", "ops"))):
                await asyncio.sleep(0.02)

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result(30)

    def close(self) -> None:
        self.run(self.node.stop())
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(5)
        self.loop.close()


@contextlib.contextmanager
def operated(data: Path, more: str = "") -> Iterator[Running]:
    # Silence the node's log, which would mix with the output that tests capture in this process.
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    try:
        with contextlib.closing(Running(data, more)) as running:
            yield running
    finally:
        structlog.reset_defaults()
