"""Leaves each kind of unfinished work in the folder `data`. It runs on 0.9.1.

The seat `shelf` is paused. A task whose id starts with `lost` has lost its rows, as after a week.
"""

import asyncio
from collections import Counter
from datetime import timedelta

import msgspec

from crewlet import Nak, Node, Suspend
from crewlet.agents.models.reply import Call
from crewlet.broker.coordination.store import LEDGER, TASKS
from crewlet.company import parse_company
from crewlet.events.ids import named_id
from crewlet.node.tasks.timers import Timers
from crewlet.node.timer_rows import TIMERS, Timer
from crewlet.turns.contract.tool import Tool, ToolResult

try:
    from crewlet.agents.calls.session import agent_session
    from crewlet.agents.conversation.transcripts.sweeper import Sweeper
    from crewlet.framework.feature import Parts
    from crewlet.turns.ledger.store import Result, ledger_key
except ImportError:  # their paths in 0.9.1
    from crewlet.agents.session import agent_session
    from crewlet.agents.transcripts.sweeper import Sweeper
    from crewlet.features.feature import Parts

    from crewlet.turns.ledger import Result, ledger_key

COMPANY = "{name: Open, roles: [{name: desk}, {name: shelf}, {name: early}, {name: late}]}"


class Desk:
    """`turns` counts the turns of each task, and `charges` the effects of its one tool."""

    def __init__(self, is_mended=False, **options):
        self.turns = Counter()
        self.charges = 0
        self._is_mended = is_mended
        self.node = Node(parse_company(COMPANY), turn=self._turn, web=False, **options)
        self.node.features.append(self._setup)

    async def _setup(self, host):
        return Parts(tools=(self,))

    async def tools(self, turn):
        return [Tool(name="charge", description="", parameters={}, writes=True)]

    async def call(self, turn, name, arguments):
        self.charges += 1
        return ToolResult("charged")

    async def _turn(self, turn):
        self.turns.update(turn.task_ids)
        if turn.seat.handle in ("early", "late"):
            await (await agent_session(turn)).call(Call("c1", "charge", "{}"))
            return "resumed" if turn.events[0].type != "task_assigned" else Suspend("job")
        if "dead" in turn.text and not self._is_mended:
            return Nak("it broke", retry=False)
        return turn.text.upper()

    async def reaches(self, seat, id, state):
        async with asyncio.timeout(120):
            while (status := await self.node.status(seat, id)).state != state:
                await asyncio.sleep(0.05)
        return status


async def write(desk):
    node = desk.node
    store = node.broker.store
    now = node.clock.now()
    await node.request("desk", "done", id="done")
    for id in ("dead", "lost dead"):
        await node.send("desk", id, id=id)
        await desk.reaches("desk", id, "failed")
    for id in ("delayed", "lost delayed"):
        await node.send("desk", id, id=id, delay_s=20 * 86_400)
    for id in ("waits", "lost waits", "cancelled", "worked"):
        await node.send("shelf", id, id=id)
    await node.cancel("shelf", "cancelled")
    worked = [named_id("shelf", "worked")]
    await node.ledger.record("shelf", worked, turn_id="t", node="n", at=now, result=Result("ack"))
    for seat in ("early", "late"):
        await node.send(seat, "charge", id="a")
        while not await node.runs.all(seat):
            await asyncio.sleep(0.05)
        if seat == "early":  # its rows are folded and erased, whereas those of `late` stay open
            logs = node.parts.agents.transcripts
            sweeper = Sweeper(logs, node.node_id, list, lambda handle: None)
            for _ in range(2):
                await sweeper.sweep(await logs.keeping())
            for _, erasure in logs._erasures:
                await logs._erase(erasure)
    for seat, id in [("desk", "lost dead"), ("desk", "lost delayed"), ("shelf", "lost waits")]:
        await store.erase(TASKS, named_id(seat, id), 2**40)
        await store.erase(LEDGER, ledger_key(seat, named_id(seat, id)), 2**40)
    returned = Timer("due", "desk", named_id("desk", "old"), "old", now - timedelta(days=9))
    Timers._act = lambda *_: asyncio.Event().wait()  # as a timer that returns is not announced
    await store.put(TIMERS, returned.key, msgspec.json.encode(returned))


async def main():
    async with (desk := Desk(data="data")).node:
        await desk.node.pauses.pause("shelf", "ada")
    async with (desk := Desk(data="data")).node:
        await write(desk)


if __name__ == "__main__":
    asyncio.run(main())
