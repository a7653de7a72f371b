"""Agents with a scripted model on nodes that share an in-memory broker, in virtual time."""

import asyncio
import itertools
import json
from contextvars import ContextVar

import httpx2

from actors.system import LoopClock, run_virtual
from crewlet.agents.models.scripted import ModelRequest, ScriptedModel, _completion, standing_in
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.framework.feature import Parts
from crewlet.testing import Step
from crewlet.testing.offline import node_of
from crewlet.turns.hooks import TurnHooks
from tests.node.operated import Operated

COMPANY = """
name: Acme
models: {m: {openai: m, base_url: "http://scripted.invalid/v1", context_tokens: 99000}}
handler: {agent: {models: [m]}}
roles:
  - {name: ada, kind: human}
  - {name: lead, memory: false}
  - {name: dev, memory: false}
  - {name: qa, memory: false}
  - {name: away, memory: false}
"""
NODE = ContextVar("node")


def ask(handle, brief="Price?"):
    return Step("a2a_ask", {"handle": handle, "brief": brief})


def reply(text):
    return Step("reply", {"text": text})


class Office(ScriptedModel):
    """Each seat follows its script. A list in a script is several calls in one answer."""

    def __init__(self, company=COMPANY, **scripts):
        super().__init__()
        self.company = parse_company(company)
        self.scripts = {seat: list(steps) for seat, steps in scripts.items()}
        self.nodes = {}
        self.ending = []
        self._numbers = itertools.count(1)

    async def choose(self, asked):
        return self.scripts[asked.seat].pop(0)

    async def around(self, call, turn):
        return await call(turn)

    async def _respond(self, request):
        if request.method != "POST":
            return await super()._respond(request)
        asked = ModelRequest(json.loads(request.content)["messages"], [])
        self.requests.append(asked)
        await asyncio.sleep(0.2)
        steps = await self.choose(asked)
        steps = steps if isinstance(steps, list) else [steps]
        first, *more = (
            _completion(one, "m", request.content + b" " * at) for at, one in enumerate(steps)
        )
        for one in more:
            first["choices"][0]["message"]["tool_calls"] += one["choices"][0]["message"][
                "tool_calls"
            ]
        return httpx2.Response(200, json=first)

    @property
    def node(self):
        return next(iter(self.nodes))

    async def verb(self, verb, /, **args):
        return await Operated(self.node).ask(verb, **args)

    async def start(self):
        client = self.broker.client(f"n{next(self._numbers)}")
        clock = LoopClock(asyncio.get_running_loop())
        node = node_of(
            self.company, None, client, clock, Parts(hooks=TurnHooks(wrap=(self.around,)))
        )
        NODE.set(node)
        await node.start()
        self.nodes[node] = client

    def kill(self, node):
        self.nodes[node].crash()
        node.failed = True  # so that the stop does not drain
        self.stop(node)

    def stop(self, node):
        del self.nodes[node]
        self.ending.append(asyncio.create_task(node.stop()))

    def play(self, story, seed=0):
        async def main():
            self.broker = MemoryBroker()
            with standing_in(self):
                await self.start()
                try:
                    return await story()
                finally:
                    for node in list(self.nodes):
                        self.kill(node)
                    await asyncio.gather(*self.ending, return_exceptions=True)

        return run_virtual(main, seed=seed)

    def request(self, **options):
        return self.node.request("lead", "Price?", **options)

    def answer(self, **options):
        return self.play(lambda: self.request(**options))
