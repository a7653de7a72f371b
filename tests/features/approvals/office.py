"""Nodes on one in-memory broker in virtual time, with a fake GitHub that delivers comments."""

import asyncio
from contextlib import AsyncExitStack
from itertools import count

import httpx2

from actors.system import LoopClock, run_virtual
from crewlet.agents.models.reply import Call
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.node import Node
from crewlet.turn import Suspend, Turn
from crewlet.turns.context import fence_of, node_context
from crewlet.turns.contract.decision import Approved, Parked
from crewlet.web import make_app
from tests.node.operated import Operated, settled
from tests.web.scene import SECRET, Scene

COMPANY = """
name: Company T
roles:
  - {name: Ada, kind: human, manages: [dev, ops], contact: {github_login: ada}}
  - {name: Bob, kind: human, contact: {github_login: bob}}
  - {name: Dev, contact: {github_login: dev}}
  - {name: Ops, contact: {github_login: ops}}
integrations: {github: {secret: "${SECRET}"}}
"""

MERGE = Call("call_0", "merge", '{"pr": 7, "base": "main"}')


def approvals(turn: Turn):
    return node_context(turn).agents.approvals


class Office:
    """`turns` lists every turn, `made` each approved call and `told` each refusal."""

    def __init__(self, company: str, handler) -> None:
        self.company = parse_company(company, env={"SECRET": SECRET})
        self.handler = handler
        self.broker = MemoryBroker()
        self.stack = AsyncExitStack()
        self.nodes: list[Operated] = []
        self.turns: list[Turn] = []
        self.made: list[tuple[str, str]] = []
        self.told: list[str] = []
        self._numbers = count(1)

    @property
    def first(self) -> Operated:
        return self.nodes[0]

    async def start(self, id: str, **identity) -> None:
        node = Node(
            self.company,
            turn=self._turn,
            settings=NodeSettings(node=NodeIdentity(id=id, **identity)),
            broker=self.broker.client(id),
            clock=LoopClock(asyncio.get_running_loop()),
            web=False,
            admin=False,
        )
        operated = Operated(await self.stack.enter_async_context(node))
        await operated.dispatcher.start()
        self.stack.push_async_callback(operated.dispatcher.stop)
        self.nodes.append(operated)
        await (asyncio.sleep(20) if identity else settled(self.nodes))

    async def replace_node(self, id: str) -> None:
        """Stop the only node and start another, which knows only what is stored."""
        await self.nodes.pop().node.stop()
        await self.start(id)

    async def _turn(self, turn: Turn):
        self.turns.append(turn)
        return await self.handler(self, turn)

    async def call(self, turn: Turn, call: Call = MERGE, key: str = ""):
        """Ask for a call as a session does, and return the outcome of the turn."""
        decision = await approvals(turn).decide(turn, call, key, fence=fence_of(turn))
        if isinstance(decision, Parked):
            return Suspend(decision.run_id)
        if isinstance(decision, Approved):
            self.made.append((turn.seat.handle, call.arguments))
        else:
            self.told.append(decision.text)
        return "done"

    async def hook(self, event: str, payload: dict, by: str, issue: int, wait_s: float) -> None:
        about = {"number": issue, "title": "Merge", "user": {"login": "bob"}}
        common = {"repository": {"full_name": "octo/site"}, "issue": about, "sender": {"login": by}}
        transport = httpx2.ASGITransport(app=make_app(self.first.node.edge))
        async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
            await asyncio.sleep(0.01)
            status = await Scene(self.first.node, client).signed(
                "github",
                {**common, **payload},
                wait_s,
                x_github_event=event,
                x_github_delivery=f"g-{next(self._numbers)}",
            )
        assert status == 202

    async def say(self, by, text, *, issue=7, action="created", wait_s=5.0) -> None:
        comment = {"id": next(self._numbers), "body": text, "user": {"login": by}}
        await self.hook("issue_comment", {"action": action, "comment": comment}, by, issue, wait_s)

    async def waiting(self) -> list[dict]:
        return [row for row in await self.first.ask("run.ls") if row["state"] == "asking"]

    async def yes(self) -> str:
        """The comment that approves the only open request."""
        (row,) = await self.waiting()
        return f"crewlet approve {row['run_id']}"

    async def answer(self, text: str) -> dict:
        """Answer the only open question as the operator."""
        (row,) = await self.waiting()
        args = {"handle": row["handle"], "run_id": row["run_id"], "text": text}
        done = await self.first.one("run.answer", **args)
        await asyncio.sleep(5)
        return done


def in_office(test, handler=Office.call, *, more: str = "", nodes=("n1",)) -> None:
    async def main() -> None:
        office = Office(COMPANY + more, handler)
        async with office.stack:
            for id in nodes:
                await office.start(id)
            await test(office)

    run_virtual(main)
