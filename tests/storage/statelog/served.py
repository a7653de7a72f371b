"""Whole nodes with a tracker and pages on one in-memory broker, in virtual time."""

import asyncio
from contextlib import AsyncExitStack

import apsw

from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.node import Node
from tests.node.operated import COMPANY, Operated
from tests.web.api.served import client, done, token

LOG = "CREWLET_TRACKER_LOG"
USING = f"{COMPANY}project: ENG\nspace: eng\n"


class Served(Operated):
    """`http` has an operator's token."""

    @property
    def replica(self):
        return self.node.state_logs.replica("tracker")

    @property
    def file(self):
        return self.replica._store._file

    def break_disk(self):
        def fail():
            raise apsw.IOError("disk I/O error")

        self.file.fault = fail

    async def file_item(self, title="an item", **more):
        return await self.http.post("/work", json={"title": title, **more})

    async def change(self, key="ENG-1", **changes):
        return await self.http.patch(f"/work/{key}", json=changes)

    async def read(self, path="/work", **params):
        return await self.http.get(path, params=params)


class Fleet:
    def __init__(self, stack):
        self.broker = MemoryBroker()
        self.logs = self.broker.logs
        self._stack = stack

    async def start(self, id="n1", company=USING, turn=done, web=False, roles=(), **settings):
        node = Node(
            parse_company(company),
            turn=turn,
            settings=NodeSettings(node=NodeIdentity(id=id, roles=roles), **settings),
            broker=self.broker.client(id),
            clock=LoopClock(asyncio.get_running_loop()),
            web=web,
            admin=False,
        )
        served = Served(await self._stack.enter_async_context(node))
        served.http = client(served, await token(served, f"ci-{id}", role="operator"))
        await served.http.get("/status")  # the node now knows the token without its broker
        return served


def on_fleet(test):
    async def main():
        async with AsyncExitStack() as stack:
            fleet = Fleet(stack)
            try:
                await test(fleet)
            finally:
                fleet.broker.down = False

    run_virtual(main)
