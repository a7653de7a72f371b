"""Runs one test on both stores: in memory in virtual time, and on its own JetStream server."""

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from crewlet.broker.coordination.store import Store
from crewlet.broker.memory import MemoryBroker
from crewlet.testing import run_virtual
from tests.broker.real import serving

Play = Callable[[Store, Store], Awaitable[None]]
"""The body of a test. It gets the stores of two nodes."""

both = pytest.mark.parametrize("kind", ["memory", "jetstream"])


def run(kind: str, folder: Path, play: Play) -> None:
    if kind == "memory":
        for seed in range(3):
            run_virtual(lambda: _in_memory(play), seed=seed)
    else:
        asyncio.run(asyncio.wait_for(_on_jetstream(folder, play), 60))


async def _in_memory(play: Play) -> None:
    broker = MemoryBroker()
    clients = [broker.client("n1"), broker.client("n2")]
    for client in clients:
        await client.start()
    await play(clients[0].store, clients[1].store)


async def _on_jetstream(folder: Path, play: Play) -> None:
    async with serving(folder, memory=True) as real:
        clients = [real.client("n1"), real.client("n2")]
        await asyncio.gather(*(client.start() for client in clients))
        try:
            await play(clients[0].store, clients[1].store)
        finally:
            await asyncio.gather(*(client.stop() for client in clients))
