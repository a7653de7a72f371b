"""Usage and vectors on three whole nodes, under seeded faults of their logs, in virtual time."""

import asyncio
from contextlib import suppress
from random import Random

import msgspec
import pytest

from crewlet.broker.logs import LogMissing, LogUnreachable
from crewlet.broker.memory.state_logs import MemoryStateLogs
from crewlet.features.knowledge.vectors.feature import SPEC as VECTORS
from crewlet.features.spending.usage.feature import SPEC as USAGE
from tests.features.derived.endpoint import Endpoint, search_key
from tests.storage.statelog.served import USING, on_fleet

STREAMS = (USAGE.stream, VECTORS.stream)
COMPANY = USING + search_key()
WORDS = ("rollback", "release", "outage", "signin", "invoice", "backup")


class Run:
    """A run loses either logs or event stores. Usage cannot survive the loss of both."""

    def __init__(self, fleet, model, seed):
        self.fleet, self.model, self.random = fleet, model, Random(seed)
        self.loses = self.lose_log if seed % 2 else self.lose_node
        self.nodes, self.pages, self.backups, self.late = {}, {}, [], []
        self.tokens, self.faulty = 0, True

    async def turn(self, turn):
        async with turn.phase("work") as phase:
            phase.add_round("big", input_tokens=(tokens := self.random.randrange(1, 999)))
        self.tokens += tokens

    async def append(self, real, *args, **options):
        """Lose the request or its answer, or store the record long after its writer gave up."""
        chance = self.random.random() if self.faulty and args[1] in STREAMS else 1
        if chance > 0.2:
            return await real(*args, **options)

        async def late():
            await asyncio.sleep(self.random.choice((0, 90)))
            with suppress(Exception):
                await real(*args, **options)

        if chance > 0.05:
            self.late.append(asyncio.create_task(late()))
        await asyncio.sleep(1)
        raise LogUnreachable("the answer was lost")

    async def work(self, node):
        for seat in ("dev", "ops"):
            await node.ask("send", handle=seat, text="go")

    async def write(self, node):
        title, body = f"Page {len(self.pages)}", " ".join(self.random.choices(WORDS, k=5))
        answer = await node.http.post("/pages", json={"title": title, "body": body})
        self.pages[answer.json()["id"]] = True

    async def change(self, node):
        if self.pages:
            id = self.random.choice(sorted(self.pages))
            change = {"append": self.random.choice(WORDS)}
            if not self.pages[id] or self.random.random() < 0.4:
                change, self.pages[id] = {"trashed": self.pages[id]}, not self.pages[id]
            answer = await node.http.patch(f"/pages/{id}", json=change)
            assert answer.is_success, answer.text

    async def read(self, node):
        assert (await node.read("/pages/search", query="undo deployment")).is_success
        answer = await node.read("/usage", by="model")
        assert answer.status_code in (200, 503)
        assert not answer.is_success or self.counted(answer) <= self.tokens

    async def trouble(self, node):
        with suppress(LogMissing):
            self.backups.append(self.fleet.logs.copy(self.random.choice(STREAMS)))
        self.fleet.logs.interrupt(self.random.choice(STREAMS))
        self.model.response = self.random.choice((None, None, (503, {})))

    async def lose_log(self, node):
        if self.backups and self.random.random() < 0.6:
            self.fleet.logs.restore(self.random.choice(self.backups))
        else:
            self.fleet.logs.delete(self.random.choice(STREAMS))

    async def lose_node(self, node):
        """The node's event store is in memory, so it ends with the node."""
        self.faulty = False
        await asyncio.sleep(100)
        await node.ask("token.revoke", name=f"ci-{node.node.node_id}")
        await node.node.stop()
        await self.start(node.node.node_id)
        self.faulty = True

    async def start(self, id):
        self.nodes[id] = await self.fleet.start(id, COMPANY, self.turn)

    def counted(self, answer):
        return sum(row["tokens"] for row in answer.json()["rows"] if row["key"] == "big")

    async def play(self):
        for id in ("n1", "n2", "n3"):
            await self.start(id)
        steps = (*(self.work, self.write, self.change, self.read) * 3, self.trouble, self.loses)
        for step in (*self.random.sample(steps, len(steps)), *self.random.choices(steps, k=20)):
            await step(self.nodes[self.random.choice(sorted(self.nodes))])
            await asyncio.sleep(self.random.choice((0.1, 0.1, 3, 30)))
        self.faulty, self.model.response = False, None
        await asyncio.sleep(220)
        await self.check()

    async def check(self):
        nodes = list(self.nodes.values())
        assert [self.counted(await one.read("/usage", by="model")) for one in nodes] == [
            self.tokens
        ] * 3
        found = [(await one.read("/pages/search", query="undo crash")).json() for one in nodes]
        assert all((one["ranking"], one["unembedded"]) == ("hybrid", 0) for one in found)
        assert found[0]["hits"] == found[1]["hits"] == found[2]["hits"]
        bodies = [one.body for one in self.fleet.logs.get(VECTORS.stream).entries if one.body]
        stored = {msgspec.msgpack.decode(body)["id"] for body in bodies}
        assert stored == {id for id, is_live in self.pages.items() if is_live}
        assert [await one.one("alarms.local") for one in nodes] == [{"alarms": []}] * 3


@pytest.mark.certifies(670, 671)
@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=[pytest.mark.long] * (n != 1)) for n in range(20)]
)
def test_all_nodes_end_with_the_true_usage_and_the_same_vectors(seed, monkeypatch):
    async def test(fleet):
        run, real = Run(fleet, Endpoint(monkeypatch), seed), MemoryStateLogs.append
        monkeypatch.setattr(MemoryStateLogs, "append", lambda *a, **k: run.append(real, *a, **k))
        await run.play()

    on_fleet(test)
