"""Replicas with their keepers, and a trimmer, on the in-memory broker."""

import asyncio
import functools
import inspect
from dataclasses import dataclass

from actors.system import run_virtual
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.retention import re_anchor
from crewlet.storage.statelog.retention.keeper import LogKeeper
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.retention.trimmer import Trimmer
from crewlet.storage.statelog.sqlite.store import MemoryFile
from crewlet.testing.statelog.domain_tester import TESTER
from crewlet.testing.statelog.registers import ADD, NAME, REGISTERS
from tests.storage.statelog import replicas
from tests.storage.statelog.replicas import STREAM, Link, Member, settle

DAY_S = 86_400


@dataclass
class Kept(Member):
    keeper: LogKeeper
    client: object

    async def add(self, times=1, key="a"):
        for _ in range(times):
            await self.write(ADD, key)
            await settle()

    async def stop(self):
        await self.keeper.stop()
        await self.replica.stop()

    async def re_anchor(self):
        plan = await re_anchor.plan(self.keeper)
        await re_anchor.re_anchor(self.keeper, plan, TESTER)
        await settle()
        return plan


class Fleet(replicas.Fleet):
    async def start(self):
        self.client = self.broker.client("trimmer")
        await self.client.start()
        self.rows = RetentionRows(self.client.store)

    async def node(self, name, domain=REGISTERS, file=None, mode="normal", folder=None):
        client = self.broker.client(name)
        await client.start()
        link, file = Link(client.logs), file or MemoryFile()
        replica = Replica(domain, link, node_id=name, clock=self.clock, path=file, threads=False)
        keeper = LogKeeper(replica, client, clock=self.clock, mode=mode, folder=folder)
        self.members.append(Kept(replica, link, file, keeper, client))
        await replica.start()
        await keeper.start()
        await settle()
        return self.members[-1]

    async def restart(self, member, domain=REGISTERS, **options):
        await member.stop()
        return await self.node(member.replica.node_id, domain, member.file, **options)

    async def trim(self, min_age_days=0, **options):
        """Let the running nodes report, then trim once."""
        await beats()
        trimmer = Trimmer(
            self.client.logs, self.rows, self.clock, min_age_days=min_age_days, **options
        )
        return await trimmer.trim(NAME, STREAM)

    @property
    def first(self):
        return self.log.state.first


async def beats(count=1):
    await asyncio.sleep(15 * count + 3)


def with_keepers(test):
    """Run `async def test(fleet, ...)` in virtual time."""

    def run(**fixtures):
        async def main():
            fleet = Fleet()
            await fleet.start()
            try:
                await test(fleet, **fixtures)
            finally:
                for member in fleet.members:
                    await member.stop()

        run_virtual(main)

    functools.update_wrapper(run, test)
    run.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[1:])
    del run.__wrapped__
    return run
