"""Embedded servers for tests, and helpers that wait with a deadline."""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import psutil
import pytest

from actors.delivery import Delivery, Done, Mailbox
from actors.ports import Attachment
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server.embedded import EmbeddedServer

SOON_S = 10.0


class Real:
    """One embedded server, and a factory for its clients."""

    def __init__(self, folder: Path, *, memory: bool = False) -> None:
        self.memory = memory
        self.server = EmbeddedServer(folder, sync=None if memory else "interval")

    def client(self, node_id: str = "node") -> JetStreamBroker:
        address = self.server.address
        return JetStreamBroker(
            Address(address.servers, name=node_id, user=address.user, password=address.password),
            memory=self.memory,
        )

    async def restart(self) -> None:
        """Kill the server and wait until its supervisor has started a new one."""
        pid = self.server.pid
        assert pid is not None
        os.kill(pid, signal.SIGKILL)
        await until(lambda: self.server.pid not in (None, pid) and self.server.ready)


@contextlib.asynccontextmanager
async def serving(folder: Path, *, memory: bool = False) -> AsyncIterator[Real]:
    real = Real(folder, memory=memory)
    await real.server.start()
    try:
        yield real
    finally:
        await real.server.stop()


@contextlib.asynccontextmanager
async def connected(folder: Path, *, memory: bool = True) -> AsyncIterator[JetStreamBroker]:
    async with serving(folder, memory=memory) as real:
        client = real.client()
        await client.start()
        try:
            yield client
        finally:
            await client.stop()


@contextlib.asynccontextmanager
async def started(client: JetStreamBroker) -> AsyncIterator[JetStreamBroker]:
    await client.start()
    try:
        yield client
    finally:
        await client.stop()


def files_in(folder: Path) -> Iterator[tuple[Path, int, bytes]]:
    """Each file with its mode and content. A running server may remove some meanwhile."""
    for parent, _, found in os.walk(folder):
        for path in (Path(parent, name) for name in found):
            with contextlib.suppress(FileNotFoundError):
                yield path, path.stat().st_mode, path.read_bytes()


async def freeze(pid: int) -> None:
    """Stop the process with SIGSTOP. The caller must continue it."""
    os.kill(pid, signal.SIGSTOP)
    await until(lambda: psutil.Process(pid).status() == psutil.STATUS_STOPPED)


@contextlib.asynccontextmanager
async def frozen(*servers):
    pids = [server.pid for server in servers]
    try:
        for pid in pids:
            await freeze(pid)
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)


async def until(holds: Callable[[], object], within_s: float = SOON_S) -> None:
    """Poll until the condition holds. Raises AssertionError after `within_s`."""
    deadline = time.monotonic() + within_s
    while not holds():
        assert time.monotonic() < deadline, "the condition did not hold in time"
        await asyncio.sleep(0.01)


async def eventually(asks: Callable[[], Awaitable[object]], within_s: float = SOON_S) -> None:
    """`until` for a condition that must be awaited."""
    deadline = time.monotonic() + within_s
    while not await asks():
        assert time.monotonic() < deadline, "the condition did not hold in time"
        await asyncio.sleep(0.02)


def box(handle: str = "dev") -> Mailbox:
    """A seat's inbox, which is leased when it is attached with an epoch above 0."""
    return topics.inbox_of(handle)


def shared(name: str = "dev") -> Mailbox:
    """A mailbox that has a durable, whatever its epoch."""
    return Mailbox(f"crewlet.notifications.{name}", "readers")


both_kinds = pytest.mark.parametrize("mailbox", [box(), shared()], ids=["leased", "shared"])


async def send(client: JetStreamBroker, mailbox: Mailbox, *bodies: str) -> None:
    for body in bodies:
        await client.publish(mailbox.topic, body.encode(), message_id=f"{mailbox.topic}/{body}")


def bodies(deliveries: list[Delivery] | tuple[Delivery, ...]) -> list[str]:
    return [delivery.body.decode() for delivery in deliveries]


def done(deliveries: list[Delivery]) -> list[tuple[Delivery, Done]]:
    return [(delivery, Done()) for delivery in deliveries]


async def work(
    client: JetStreamBroker, attachment: Attachment, number: int, within_s: float = SOON_S
) -> list[str]:
    """Fetch and settle until `number` different messages came; returns every delivery's body."""
    taken: list[str] = []
    deadline = time.monotonic() + within_s
    while len(set(taken)) < number:
        left_s = deadline - time.monotonic()
        assert left_s > 0, f"only {len(set(taken))} of {number} messages came"
        some = list(await client.fetch(attachment, 100, left_s))
        client.say(done(some))
        taken += bodies(some)
    return taken


async def stored(client: JetStreamBroker, topic: str) -> int:
    """Number of messages that the seats' stream holds on the topic, by the server's own count."""
    info = await client._api.call(f"STREAM.INFO.{names.AGENT}", {"subjects_filter": topic})
    return sum(info["state"].get("subjects", {}).values())


async def emptied(client: JetStreamBroker, topic: str, within_s: float = SOON_S) -> None:
    """Wait until the seats' stream holds no message on the topic."""

    async def empty() -> bool:
        return not await stored(client, topic)

    await eventually(empty, within_s)
