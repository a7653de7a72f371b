"""Replicas on the in-memory broker, each behind a link that a test can disturb."""

import asyncio
import functools
import inspect
from dataclasses import dataclass
from random import Random

import pytest

from actors.system.clock import LoopClock
from crewlet import topics
from crewlet.broker.logs import LogUnreachable
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.operation_id import new_op_id
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.storage.statelog.sqlite.store import MemoryFile
from crewlet.testing import MemoryBroker, run_virtual
from crewlet.testing.statelog.domain_tester import TESTER
from crewlet.testing.statelog.registers import GET, REGISTERS, Key

STREAM = REGISTERS.stream
BARRIER = topics.state_barrier(REGISTERS.name)


class Link:
    """A node's `StateLogs`. `on_append(send)` may replace each append; `calls` names all calls."""

    def __init__(self, logs):
        self._logs = logs
        self._held = None
        self.calls = []
        self.appends = []
        self.on_append = lambda send: send()
        self.follower = None

    def __getattr__(self, name):
        self.calls.append(name)
        return getattr(self._logs, name)

    async def append(self, stream, subject, body, **options):
        self.calls.append("append")
        self.appends.append((subject, options))
        send = functools.partial(self._logs.append, stream, subject, body, **options)
        return await self.on_append(send)

    async def follow(self, stream, after, heard, doubt):
        def deliver(entries, pending):
            if self._held is None:
                heard(entries, pending)
            else:
                self._held.append(functools.partial(heard, entries, pending))

        self.calls.append("follow")
        self.follower = await self._logs.follow(stream, after, deliver, doubt)
        return self.follower

    def hold(self):
        """Keep deliveries back until `release`."""
        self._held = []

    def release(self):
        held, self._held = self._held, None
        for deliver in held:
            deliver()

    def heal(self):
        self.on_append = lambda send: send()

    def delay_appends(self):
        """Answer no append. Return the list of their sends, which the test may deliver late."""
        late = []

        async def keep(send):
            late.append(send)
            raise LogUnreachable("no answer")

        self.on_append = keep
        return late


@dataclass
class Member:
    replica: Replica
    link: Link
    file: object

    async def write(self, command, *args, op_id=None, **fields):
        return await self.replica.write(
            command, command.args(*args, **fields), by=TESTER, op_id=op_id
        )

    async def answer(self, key, level="linearizable", **freshness):
        return await self.replica.read(GET, Key(key), Freshness(level=level, **freshness))

    async def get(self, key, level="linearizable", **freshness):
        return (await self.answer(key, level, **freshness)).value

    async def beat(self):
        """What the heartbeat does."""
        self.replica.set_log_state(await self.link.state(STREAM))


class Fleet:
    def __init__(self):
        self.broker = MemoryBroker()
        self.clock = LoopClock(asyncio.get_running_loop())
        self.members = []
        self._random = Random(1)

    @property
    def log(self):
        return self.broker.logs.get(STREAM)

    def op_id(self):
        return new_op_id(self.clock.now(), self._random, "step")

    async def node(self, name, domain=REGISTERS, file=None, **options):
        client = self.broker.client(name)
        await client.start()
        link, file = Link(client.logs), file or MemoryFile()
        replica = Replica(domain, link, node_id=name, clock=self.clock, path=file, **options)
        self.members.append(Member(replica, link, file))
        await replica.start()
        await settle()
        return self.members[-1]

    async def nodes(self, names):
        return [await self.node(name) for name in names]

    async def restart(self, member, domain=REGISTERS):
        await member.replica.stop()
        return await self.node(member.replica.node_id, domain, member.file)


def with_fleet(test):
    """Run `async def test(fleet, ...)` in virtual time."""

    def run(**fixtures):
        async def main():
            fleet = Fleet()
            try:
                await test(fleet, **fixtures)
            finally:
                for member in fleet.members:
                    await member.replica.stop()

        run_virtual(main)

    functools.update_wrapper(run, test)
    run.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[1:])
    del run.__wrapped__
    return run


async def settle():
    await asyncio.sleep(0.001)


async def refused(code, call):
    with pytest.raises(LogRefusal) as raised:
        await call
    assert raised.value.code == code, raised.value
    return raised.value
