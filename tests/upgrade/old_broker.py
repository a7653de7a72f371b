"""Real servers with mailboxes that the code of format 1 stored, and what must become of them."""

import asyncio
import os
import signal
import sys
from contextlib import asynccontextmanager
from pathlib import Path

from actors.delivery import Done, Mailbox
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server.embedded import EmbeddedServer
from tests.broker.cluster import Cluster, answered
from tests.released.checkout import environment

PROGRAM = Path(__file__).with_name("broker_program.py")

OWN = {
    "empty": [],
    "plain": [(1, 2), (3, 2), (4, 1), (5, 1)],
    "ahead": [(2, 2), (4, 1)],
    "behind": [(0, 1), (1, 1), (2, 1)],
    "busy": [(5, 2)],
    "exhausted": [(0, 2), (2, 1)],
    "hidden": [(0, 2), (2, 2)],
    "late": [(2, 1)],
}
"""For each seat, the number and the delivery count of the messages that it must get, in order."""

OTHERS = {
    Mailbox(topics.inbox("ahead"), "audit"): [1, 2, 3, 4],
    Mailbox(topics.inbox("behind"), "audit"): [2],
    Mailbox(topics.inbox("busy"), "audit"): list(range(40)),
    Mailbox(topics.inbox("exhausted"), "audit"): [2],
    Mailbox(topics.inbox("hidden"), "audit"): [0, 2],
    Mailbox(topics.inbox("late"), "audit"): [0, 1, 2],
    Mailbox(topics.inbox("unowned"), "audit"): [0, 1],
    Mailbox("crewlet.agent.plain.notes", "audit"): [0, 1],
}


async def eventually(check, within_s=60):
    async with asyncio.timeout(within_s):
        while not (value := await answered(check)):
            await asyncio.sleep(0.05)
    return value


class OldBroker:
    """The servers, and programs of either version that connect to them."""

    def __init__(self, folder, old_code, count):
        self._cluster = Cluster(folder) if count > 1 else None
        self.servers = (
            self._cluster.servers if count > 1 else [EmbeddedServer(folder, sync="interval")]
        )
        self._old_code = old_code
        self.processes = []

    @property
    def urls(self):
        addresses = [server.address for server in self.servers if server.pid]
        return tuple(a.servers[0].replace("//", f"//{a.user}:{a.password}@") for a in addresses)

    def client(self, **options):
        options = {"replicas": len(self.servers), "patience_s": 60} | options
        return JetStreamBroker(Address(self.urls, name="new"), **options)

    @asynccontextmanager
    async def started(self):
        client = self.client()
        await client.start()
        try:
            yield client
        finally:
            await client.stop()

    @asynccontextmanager
    async def api(self):
        connection = NatsConnection(Address(self.urls, name="test"))
        await connection.open(10)
        try:
            yield Api(connection)
        finally:
            await connection.close()

    async def info(self, **request):
        async with self.api() as api:
            return await answered(lambda: api.call(f"STREAM.INFO.{names.AGENT}", request))

    async def consumers(self):
        async with self.api() as api:
            return [one async for one in api.pages(f"CONSUMER.LIST.{names.AGENT}", "consumers")]

    async def spawn(self, verb, *, old=False, failpoint=""):
        env = environment(self._old_code) if old else os.environ
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, PROGRAM, verb, ",".join(self.urls), str(len(self.servers))),
            env={**env, "CREWLET_FAILPOINT": failpoint},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        self.processes.append(process)
        return process

    async def run(self, verb, *, exit_code=0, **options):
        return await ended(await self.spawn(verb, **options), exit_code)

    async def start_member(self, at):
        self.servers[at] = self._cluster.server(f"node-{at + 1}", at)
        await self.servers[at].start()

    async def kill_servers(self):
        """SIGKILL for all at once; returns when their supervisors have restarted them."""
        pids = [server.pid for server in self.servers]
        for pid in pids:
            os.kill(pid, signal.SIGKILL)

        async def restarted():
            return all(one.ready and one.pid not in (None, *pids) for one in self.servers)

        await eventually(restarted)


async def ended(process, exit_code=0):
    """The output of a process, which must end with this code."""
    output, _ = await asyncio.wait_for(process.communicate(), 120)
    assert process.returncode == exit_code, output.decode()
    return output.decode()


@asynccontextmanager
async def filled(folder, old_code, count=1):
    """One server or a cluster of three, filled by the code of format 1."""
    broker = OldBroker(folder, old_code, count)
    try:
        await asyncio.gather(*(server.start() for server in broker.servers))
        await broker.run("fill", old=True)
        yield broker
    finally:
        for process in broker.processes:
            if process.returncode is None:
                process.kill()
                await process.communicate()
        await asyncio.gather(*(server.stop() for server in broker.servers))


async def drain(client, mailbox, epoch):
    """Publish a last message, and settle all up to it: number and delivery count of each."""
    attachment = await answered(lambda: client.attach(mailbox, epoch))
    last = f"{mailbox.topic}:last"
    await answered(lambda: client.publish(mailbox.topic, b"last", message_id=last))
    taken = []
    async with asyncio.timeout(60):
        while not taken or taken[-1].message_id != last:
            taken += await answered(lambda: client.fetch(attachment, 100, 1))
    await answered(lambda: client.settle([(one, Done()) for one in taken]))
    await client.release(attachment)
    assert all(one.message_id == f"{mailbox.topic}:{one.body.decode()}" for one in taken)
    return [(int(one.body), one.count) for one in taken[:-1]]


async def check_migrated(broker):
    """Start a client: every mailbox exists and delivers exactly what it had not settled."""
    async with broker.started() as client:
        assert (await broker.info())["config"]["metadata"]["crewlet_format"] == "2"
        assert not [one["name"] for one in await broker.consumers() if "__" in one["name"]]

        async def all_listed():
            listed = {state.mailbox for state in await client.list(topics.AGENT)}
            return listed == {*map(topics.inbox_of, OWN), *OTHERS}

        await eventually(all_listed)
        assert await client.ensure(topics.inbox_of("unowned"))
        expected = OWN | {"unowned": []}
        own = await asyncio.gather(*(drain(client, topics.inbox_of(one), 2) for one in expected))
        assert own == list(expected.values()), dict(zip(expected, own, strict=True))
        others = await asyncio.gather(*(drain(client, mailbox, 0) for mailbox in OTHERS))
        assert [[number for number, _ in one] for one in others] == list(OTHERS.values()), others
