"""Two nodes on either broker, whose seats do what a task's text says."""

import asyncio
from collections import Counter
from contextlib import AsyncExitStack

import pytest

from actors.system import LoopClock, run_virtual
from crewlet import Abandon, Nak, Node, Suspend, Unavailable
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.turns.context import fence_of
from crewlet.turns.contract.decision import Parked
from tests.broker.real import serving
from tests.features.approvals.office import MERGE, approvals
from tests.node.operated import Operated, settled

COMPANY = """
name: Company T
approvers: [boss]
retry: {attempts: 3}
roles:
  - {name: Boss, handle: boss, kind: human}
  - {name: Dev, handle: dev}
  - {name: Ops, handle: ops}
"""

BROKERS = pytest.mark.parametrize(
    "broker", ["memory", pytest.param("jetstream", marks=pytest.mark.real)]
)


class Fleet:
    """`near` has the seat `dev`, and `far` does not. `starts` counts the attempts of each id."""

    def __init__(self, client, is_virtual):
        self.client = client
        self.is_virtual = is_virtual
        self.stack = AsyncExitStack()
        self.nodes = []
        self.turns = []
        self.starts = Counter()
        self.go = asyncio.Event()

    async def start(self, id, company=COMPANY, roles=()):
        node = Node(
            parse_company(company),
            turn=self._turn,
            settings=NodeSettings(node=NodeIdentity(id=id, roles=roles)),
            broker=self.client(id),
            clock=LoopClock(asyncio.get_running_loop()) if self.is_virtual else None,
            web=False,
            admin=False,
        )
        operated = Operated(await self.stack.enter_async_context(node))
        await operated.dispatcher.start()
        self.stack.push_async_callback(operated.dispatcher.stop)
        self.nodes.append(operated)

    async def restart(self, after_s=0, company=COMPANY):
        """Stop all nodes and start one, which knows only what is stored."""
        while self.nodes:
            await self.nodes.pop().node.stop()
        await asyncio.sleep(after_s)
        await self.start("n3", company)

    def _with(self, has_seat):
        found = (
            one
            for one in self.nodes
            if (one.node.fleet.owner_of("dev") == one.node.node_id) == has_seat
        )
        return next(found, self.nodes[0])

    @property
    def near(self):
        return self._with(True).node

    @property
    def far(self):
        return self._with(False).node

    async def verb(self, name, **args):
        return await self._with(False).ask(name, **args)

    async def until(self, holds):
        async with asyncio.timeout(60):
            while not (found := await holds()):
                await asyncio.sleep(0.25 if self.is_virtual else 0.02)
        return found

    async def reaches(self, id, state, progress=None):
        async def reached():
            status = await self.far.status("dev", id)
            return status.state == state and progress in (None, status.progress) and status

        return await self.until(reached)

    async def tried(self, id, times=1):
        async def has():
            return self.starts[id] >= times

        await self.until(has)

    async def drained(self):
        """Wait until no message and no run of `dev` is left."""

        async def is_empty():
            boxes = await self.far.broker.list("crewlet.agent.dev.>")
            assert boxes
            is_open = any(not run.told for run in await self.far.runs.all("dev"))
            return not is_open and not any(box.waiting + box.in_flight for box in boxes)

        await self.until(is_empty)

    async def _turn(self, turn):
        self.turns.append(turn)
        self.starts.update(turn.task_ids)
        order = turn.events[0].body
        if order.startswith("work"):
            turn.progress("half done")
            waits = [asyncio.ensure_future(one) for one in (self.go.wait(), turn.stopping())]
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            for wait in waits:
                wait.cancel()
        match order:
            case "work":
                turn.checkpoint()
            case "work, then fail":
                return Nak("it broke")
            case "work, then fail for good":
                return Nak("it broke", retry=False)
            case "work, then run" | "run":
                return Suspend("run-1")
            case "fail once" if turn.attempt == 1:
                return Nak("it broke")
            case "fail for good":
                return Nak("it broke", retry=False)
            case "give up":
                return Abandon("no such order")
            case "outage":
                return Unavailable("the provider is down", retry_after_s=600)
            case "approval":
                decision = await approvals(turn).decide(turn, MERGE, "", fence=fence_of(turn))
                assert isinstance(decision, Parked)
                return Suspend(decision.run_id)
        return turn.text.upper()


def play(test, broker="memory", folder=None, ids=("n1", "n2")):
    async def on(fleet):
        async with fleet.stack:
            for id in ids:
                await fleet.start(id)
            await settled(fleet.nodes)
            try:
                await test(fleet)
            finally:
                fleet.go.set()

    async def on_server():
        async with serving(folder) as real:
            await on(Fleet(real.client, is_virtual=False))

    if broker == "memory":
        run_virtual(lambda: on(Fleet(MemoryBroker().client, is_virtual=True)))
    else:
        asyncio.run(on_server())
