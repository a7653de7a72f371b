"""A support desk on either broker. `code` has a Python handler, and the other seats are agents."""

import asyncio
from contextlib import AsyncExitStack

from actors.system import LoopClock, run_virtual
from crewlet import Nak, Node, Suspend
from crewlet.agents.models.scripted import standing_in
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.testing import Step
from tests.broker.cluster import Cluster, client_of
from tests.broker.real import serving
from tests.node.callers.office import Office, ask, reply
from tests.node.erasure import traces
from tests.node.erasure.traces import MARK
from tests.node.operated import Operated

COMPANY = """
name: Desk
project: ENG
space: docs
skill_space: skills
auxiliary_model: m
approvers: [boss]
retry: {attempts: 2}
learning: {review: false}
models: {m: {openai: m, base_url: "http://scripted.invalid/v1", context_tokens: 99000}}
handler: {agent: {models: [m]}}
roles:
  - {name: boss, kind: human}
  - {name: lead}
  - {name: dev}
  - {name: qa}
  - {name: code, handler: {python: "tests.node.erasure.desk:work"}}
"""
SEATS = ["lead", "dev", "qa", "code"]

desk = None


async def work(turn):
    """The first word of a task says what to do. All that is stored quotes the task."""
    text = turn.events[0].body
    desk.started.append(text)
    match text.split()[0]:
        case "step":
            await turn.step("find", lambda key: {"order": text, "notes": text * 9000})
        case "raise":
            raise ValueError(text)
        case "refuse":
            return Nak(text, retry=False)
        case "wait":
            await turn.step("find", lambda key: text)
            return Suspend(f"run-{len(desk.started)}", holds_seat="hold" in text)
        case "ask":
            return await turn.ask("dev", text)
        case "publish":
            await turn.work.create(title="Refund", body="The customer wants it.")
            await turn.pages.create(space="docs", title="Refunds", body="Ask first.")
        case "linger":
            turn.progress(text)
            await desk.go.wait()  # it does not look at its stop
    return f"answer to {text}"


class Desk(Office):
    def __init__(self, client, folder):
        super().__init__(COMPANY)
        self.client = client
        self.folder = folder
        self.started = []
        self.go = asyncio.Event()
        self.nodes = {}
        self.stack = AsyncExitStack()

    async def choose(self, asked):
        if steps := self.scripts.get(asked.seat):
            step = steps.pop(0)
            return await step() if callable(step) else step
        return reply("Nothing more.")

    async def start(self, id):
        is_virtual = self.folder is None
        node = Node(
            parse_company(COMPANY),
            settings=NodeSettings(node=NodeIdentity(id=id)),
            broker=self.client(id),
            clock=LoopClock(asyncio.get_running_loop()) if is_virtual else None,
            web=False,
            admin=not is_virtual,
            **({} if is_virtual else {"data": self.folder / id}),
        )
        self.nodes[id] = await self.stack.enter_async_context(node)
        if is_virtual:  # in place of its admin server
            dispatcher = Operated(node).dispatcher
            await dispatcher.start()
            self.stack.push_async_callback(dispatcher.stop)
        return node

    async def until(self, holds):
        async with asyncio.timeout(600 if self.folder is None else 120):
            while not (found := await holds()):
                await asyncio.sleep(0.1)
        return found

    async def has_started(self, text):
        async def has():
            return text in self.started

        await self.until(has)

    async def reaches(self, handle, id, state):
        async def has():
            return (await self.node.status(handle, id)).state == state

        await self.until(has)

    @property
    def node(self):
        return next(iter(self.nodes.values()))

    async def verb(self, verb, /, **args):
        return await Operated(self.node).ask(verb, **args)

    async def write_to_code(self):
        """Put the marker into the conversation `ada` of `code`, by each way."""

        async def send(order, id, state=None, **more):
            await self.node.send("code", f"{order} {MARK}", conversation="ada", id=id, **more)
            if state:
                await self.reaches("code", id, state)

        self.scripts["dev"] = [Step("remember", {"key": "fact", "text": MARK}), reply(MARK)]
        await self.node.request("code", f"plain {MARK}", conversation="ada", sender=MARK)
        await send("step", "a step", "done")
        await send("raise", "an error", "failed")
        await send("refuse", "a refusal", "failed")
        await send("wait", "a run", "running")
        await send("later", "a delay", "delayed", delay_s=3600)
        await send("ask", "a question", "done")
        await self.has_started(MARK)  # the colleague's reply
        await self.verb("seat.pause", handle="code")
        await send("waiting", "in the inbox", "waiting")

    async def write_to_lead(self):
        """The same for an agent, whose question goes on to a second colleague."""

        async def after_a_note():
            await self.verb("seat.tell", handle="lead", text=f"note {MARK}")
            return Step("page_search", {"query": MARK})

        self.scripts["lead"] = [after_a_note, ask("dev", MARK), reply(f"{MARK} too")]
        self.scripts["dev"] = [ask("qa", MARK), reply(MARK)]
        self.scripts["qa"] = [Step("remember", {"key": "rule", "text": MARK}), reply(MARK)]
        text = f"Hello, {MARK}.\n\nremember: greet {MARK}"
        assert await self.node.request("lead", text, conversation="ada", id="hi") == f"{MARK} too"

    async def traces(self, arguments):
        return await traces.in_broker(self.node.broker), await traces.in_answers(
            self.node, arguments
        )


def play(test, broker="memory", folder=None, ids=("n1",), seed=0):
    async def on(client, folder, cluster=None):
        global desk
        desk = Desk(client, folder)
        desk.cluster = cluster
        with standing_in(desk):
            async with desk.stack:
                for id in ids:
                    await desk.start(id)

                async def is_shared():
                    owners = [{one.fleet.owner_of(s) for s in SEATS} for one in desk.nodes.values()]
                    return all(one == set(ids) for one in owners)

                await desk.until(is_shared)
                try:
                    await test(desk)
                finally:
                    desk.go.set()

    async def on_server():
        async with serving(folder / "broker") as real:
            await on(real.client, folder)

    async def on_cluster():
        cluster = Cluster(folder / "cluster")
        await cluster.start()
        try:
            await on(lambda id: client_of(cluster.servers[ids.index(id)], id), folder, cluster)
        finally:
            await cluster.stop()

    if broker == "memory":
        run_virtual(lambda: on(MemoryBroker().client, None), seed=seed)
    else:
        asyncio.run(on_cluster() if broker == "cluster" else on_server())
