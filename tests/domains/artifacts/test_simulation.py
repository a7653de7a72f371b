"""Seeded runs of three whole nodes, one without data, whose broker and disks fail.

Callers repeat a write with its operation id until it has an outcome."""

import asyncio
from base64 import b64decode
from contextlib import suppress
from itertools import count
from random import Random

import apsw
import pytest

from actors.admin import Refused
from actors.tasks import cancel_and_wait
from crewlet.errors import CrewletError
from crewlet.features.artifacts.collector import collect
from crewlet.storage.statelog.operation_id import new_op_id
from crewlet.testing.statelog.history import Call
from crewlet.testing.statelog.linearizability import check
from tests.domains.artifacts.served import start
from tests.statelog.served import on_fleet

LOGS = ("artifacts", "artifact_data")
STEPS = 20


class Run:
    def __init__(self, fleet, nodes, seed):
        self.fleet, self.nodes, self.random = fleet, nodes, Random(seed)
        self.calls, self.claimed, self.published, self.repeats = [], [], {}, 0
        self.now, self.numbers = asyncio.get_running_loop().time, count()

    async def send(self, kind, verb, **args):
        """The reply, or the code of a rule that said no."""
        if kind == "write":
            args["op_id"] = new_op_id(self.nodes[0].node.parts.clock.now(), self.random)
        while True:
            try:
                reply = await self.random.choice(self.nodes).one(
                    f"state.{kind}", verb=verb, args=args
                )
                if reply.get("outcome") not in ("pending", "unknown"):
                    return reply
            except Refused as refused:
                assert refused.failure.code != "damaged"
                if refused.failure.code == "version_mismatch":
                    return None
                assert "retry" in refused.failure.details, refused.failure
            self.repeats += 1
            await asyncio.sleep(0.3)

    def observed(self, key, began, action, value):
        self.calls.append(Call(key=key, action=action, value=value, began=began, ended=self.now()))

    async def caller(self):
        for _ in range(STEPS):
            await asyncio.sleep(self.random.uniform(0, 2))
            await self.random.choice((self.add, self.total, self.claim, self.publish))()

    async def add(self):
        began = self.now()
        await self.send("write", "data.put", store="t", ops=[{"add": "sum", "column": "n"}])
        self.observed("sum", began, "add", 1)

    async def total(self):
        began = self.now()
        reply = await self.send("read", "data.get", store="t", where=["id=sum"])
        self.observed("sum", began, "read", reply["rows"][0]["values"].get("n"))

    async def claim(self):
        reply = await self.send(
            "write", "data.put", store="t", ops=[{"claim": {"where": ["n=-1"]}}]
        )
        self.claimed += [row["id"] for row in reply["claimed"]]

    async def publish(self):
        began, text = self.now(), f"text {next(self.numbers)}"
        head = (await self.send("read", "artifact.show", artifact="k"))["version"]
        self.observed("head", began, "read", head - 1 or None)
        began, files = self.now(), [{"path": "a", "text": text}]
        reply = await self.send(
            "write", "artifact.publish", key="k", base_version=head, files=files
        )
        if reply is not None:
            assert (
                self.published.setdefault(head + 1, text)
                == text
                == self.published[reply["version"]]
            )
            self.observed("head", began, "add", 1)

    async def faults(self):
        broker, random = self.fleet.broker, self.random
        while True:
            await asyncio.sleep(random.uniform(0, 3))
            service = random.choice(self.nodes[:2]).node.state_logs
            kind, replica = random.randrange(5), service.replica(random.choice(LOGS))
            try:
                broker.down, broker.logs.quorum = kind == 0, kind != 1
                if kind == 2:
                    broker.logs.interrupt()
                elif kind == 3 and replica is not None:
                    replica._store._place.fault = fail
                elif kind == 4:
                    with suppress(CrewletError):
                        await collect(service, self.nodes[0].node.parts.broker.blobs)
                await asyncio.sleep(random.uniform(0.1, 7 if kind in (1, 3) else 2))
            finally:
                broker.down, broker.logs.quorum = False, True
                if replica is not None:
                    replica._store._place.fault = lambda: None


def fail():
    raise apsw.IOError("disk I/O error")


@pytest.mark.certifies(235)
@pytest.mark.sampled(every=20)
@pytest.mark.parametrize("seed", range(20))
def test_counters_claims_and_versions_are_linearizable(seed):
    async def test(fleet):
        nodes = [await start(fleet, "n1"), await start(fleet, "n2")]
        nodes.append(await start(fleet, "n3", roles=("ingress", "seats")))
        run = Run(fleet, nodes, seed)
        rows = [{"set": "sum"}, *[{"append": {"n": -1}}] * 100]
        await run.send("write", "data.put", store="t", columns={"n": "integer"}, ops=rows)
        await run.send("write", "artifact.publish", key="k", files=[{"path": "a"}])
        faults = asyncio.create_task(run.faults())
        await asyncio.gather(*(run.caller() for _ in range(4)))
        assert not faults.done()
        await cancel_and_wait(faults)
        await run.total()
        assert check(run.calls) == []
        assert sorted(map(int, run.claimed)) == list(range(2, len(run.claimed) + 2))
        head = (await run.send("read", "artifact.show", artifact="k"))["version"]
        assert sorted(run.published) == list(range(2, head + 1))
        for version, text in run.published.items():
            reply = await run.send("read", "artifact.read", artifact="k", version=version)
            assert b64decode(reply["base64"]).decode() == text
        await asyncio.sleep(60)
        for log in LOGS:
            assert len({node.node.state_logs.replica(log).digest() for node in nodes[:2]}) == 1
        assert run.repeats and run.published and run.claimed

    on_fleet(test)
