"""Nodes whose agents follow a script, on one in-memory broker in virtual time."""

import asyncio

from actors.system import LoopClock, run_virtual
from crewlet.agents.models.scripted import ScriptedModel, Step, standing_in
from crewlet.company import NodeIdentity, NodeSettings
from crewlet.framework.feature import Parts
from crewlet.node import Node
from crewlet.turns.contract.tool import Tool, ToolResult
from tests.features.work.wakes.scene import Scene
from tests.node.operated import Operated, settled

COMPANY = """
name: Company T
project: ENG
models: {main: {openai: m, base_url: "http://scripted.invalid/v1"}}
handler: {agent: {models: [main]}}
roles:
  - {name: Ada, kind: human, manages: [lead]}
  - {name: Lead, manages: [dev, ops]}
  - {name: Dev}
  - {name: Ops}
"""

REQUEST_S = 2.0
ANY = {"type": "object", "properties": {"n": {"type": "integer"}}}


def answers(team, request):
    return "Done."


def writes(team, request):
    """Five writes, then an answer."""
    count = len(team.asked(request.seat))
    return Step("write", {"n": count}) if count % 6 else "Done."


class Team(Scene):
    """`written` has the seat and the item of each call of the tools `write` and `deploy`."""

    def __init__(self, company, script) -> None:
        super().__init__(company, None)
        self.script = script
        self.model = ScriptedModel(self._answer)
        self.written: list[tuple[str, str]] = []

    async def _answer(self, request):
        await asyncio.sleep(REQUEST_S)
        return self.script(self, request)

    async def tools(self, turn):
        return [
            Tool(name="write", description="Write.", parameters=ANY, writes=True),
            Tool(name="deploy", description="Deploy.", parameters=ANY, writes=True, approve=True),
        ]

    async def call(self, turn, name, arguments):
        self.written.append((turn.seat.handle, turn.work_item.id))
        return ToolResult("written")

    async def _feature(self, host):
        return Parts(tools=(self,))

    async def start(self, id, *, settle=True) -> None:
        node = Node(
            self.company,
            settings=NodeSettings(node=NodeIdentity(id=id)),
            broker=self.broker.client(id),
            clock=LoopClock(asyncio.get_running_loop()),
            web=False,
            admin=False,
        )
        node.features.append(self._feature)
        operated = Operated(await self.stack.enter_async_context(node))
        await operated.dispatcher.start()
        self.stack.push_async_callback(operated.dispatcher.stop)
        self.nodes.append(operated)
        if settle:
            await settled(self.nodes)

    async def crash(self, successor, index=0) -> None:
        self.nodes.pop(index).node.broker.crash()
        await self.start(successor, settle=False)

    def asked(self, seat="dev"):
        return [request for request in self.model.requests if request.seat == seat]

    def running(self):
        return [turn for one in self.nodes for turn in one.node.parts.turns.all_running()]

    async def stop(self, seat="dev", wait_s=5.0) -> None:
        (turn,) = (one for one in self.running() if one.seat == seat)
        await self.first.ask("turn.stop", handle=seat, turn_id=turn.turn_id)
        await asyncio.sleep(wait_s)

    async def said(self, key="ENG-1"):
        return [(one.by, one.text) for one in (await self.item(key)).comments]


def in_team(test, script=answers, *, company=COMPANY) -> None:
    async def main() -> None:
        team = Team(company, script)
        with standing_in(team.model):
            async with team.stack:
                await team.start("n1")
                await test(team)
        assert not team.model.errors

    run_virtual(main)
