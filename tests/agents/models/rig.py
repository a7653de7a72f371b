"""A node on the in-memory broker whose seat `dev` runs a test's function."""

import asyncio
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import httpx2

from actors.system import LoopClock
from crewlet import Node, topics
from crewlet.agents.models import ModelChain
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TaskAssigned
from crewlet.features.spending.budgets import Budgets
from crewlet.turn import Conversation, SeatView, Turn

KEY = "sk-not-a-real-key-0123456789"
HELLO = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Hello"}]
TOOLS = [
    {
        "type": "function",
        "function": {
            "name": "look",
            "description": "Look it up.",
            "parameters": {"type": "object", "properties": {"what": {"type": "string"}}},
        },
    }
]


def company_of(text):
    return parse_company(f"name: Octo\nroles: [name: Dev]\n{text}", env={"KEY": KEY})


def by_host(**servers):
    """A transport that hands each request to the scripted server that its host names."""

    async def answer(request):
        return await servers[request.url.host].transport.handle_async_request(request)

    return httpx2.MockTransport(answer)


@asynccontextmanager
async def asking(chain):
    """Yield a function that asks the chain in a turn without a node, and the turn's phase."""
    seat = SeatView(handle="dev", name="Dev")
    turn = Turn(turn_id="t", seat=seat, company="Octo", conversation=Conversation(), events=())
    turn.at(SimpleNamespace(checkpoint=lambda: None))  # a refusal is examined only for a seat

    def ask(messages=HELLO, tools=TOOLS, **options):
        return chain.complete(turn, messages, tools, **options)

    async with turn.phase("execute") as phase, chain.connected():
        yield ask, phase


def chain_of(transport, *entries):
    """A chain of entries of `models`, each without its braces and its key."""
    models = (f'm{n}: {{{entry}, key: "${{KEY}}"}}' for n, entry in enumerate(entries))
    return ModelChain(company_of(f"models: {{{', '.join(models)}}}").models.values(), transport)


def answered(messages, reply, **more):
    """The conversation after the reply's calls have returned."""
    results = [
        {"role": "tool", "tool_call_id": call.id, "content": "found", **more}
        for call in reply.calls
    ]
    return [*messages, reply.message, *results]


class Rig:
    def __init__(self, company):
        self.work = None
        self.node = Node(
            company,
            turn=None if company.handler else self._handle,
            broker=MemoryBroker().client("n1"),
            clock=LoopClock(asyncio.get_running_loop()),
            web=False,
            admin=False,
        )

    async def _handle(self, turn):
        return await self.work(turn)

    async def events(self, event_type):
        await self.node.queue.flush(5.0)
        found = await self.node.broker.recent(topics.event(event_type), 1000)
        return [json.loads(body) for _, body in found]

    async def turn(self, work=None, *, handle="dev", text="go", conversation=""):
        """Run one turn and return its `agent_turn_completed`."""
        self.work = work
        before = len(await self.events("agent_turn_completed"))
        task = Event.new(
            types.TASK_ASSIGNED,
            at=self.node.clock.now(),
            trace=Trace.root(),
            payload={"conversation_identity": conversation} if conversation else {},
            body=TaskAssigned(handle=handle, text=text),
        )
        await self.node.queue.publish(topics.inbox(handle), task)
        async with asyncio.timeout(600):
            while len(found := await self.events("agent_turn_completed")) == before:
                await asyncio.sleep(0.02)
        return found[before]

    async def usage(self):
        """Return what is spent and what is reserved of the first limit, in its stored unit."""
        company = self.node.current.get()
        budgets = Budgets(lambda: company, self.node.broker.store, self.node.queue, self.node.clock)
        first = (await budgets.usages(company.budgets))[0]
        return first.spent, first.reserved


@asynccontextmanager
async def running(company):
    rig = Rig(company)
    async with rig.node:
        yield rig
