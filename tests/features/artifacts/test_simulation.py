"""Seeded runs of three whole nodes, one without data, whose broker and disks fail."""

import asyncio
from contextlib import suppress
from random import Random

import apsw
import pytest

from actors.admin import Refused
from actors.tasks import cancel_and_wait
from crewlet.errors import CrewletError
from crewlet.features.artifacts.files.collector import collect
from tests.features.artifacts.served import start
from tests.features.artifacts.workload import LOGS, Workload
from tests.storage.statelog.served import on_fleet

CALLERS = 4
STEPS = 20


def fail():
    raise apsw.IOError("disk I/O error")


async def trouble(broker, holders, random):
    while True:
        await asyncio.sleep(random.uniform(0, 3))
        node = random.choice(holders).node
        kind = random.choice(("down", "no quorum", "reconnect", "disk", "collect"))
        replica = node.state_logs.replica(random.choice(LOGS))
        try:
            broker.down, broker.logs.quorum = kind == "down", kind != "no quorum"
            if kind == "reconnect":
                broker.logs.interrupt()
            elif kind == "disk" and replica is not None:
                replica._store._file.fault = fail
            elif kind == "collect":
                with suppress(CrewletError):
                    await collect(node.state_logs, node.parts.broker.blobs)
            await asyncio.sleep(random.uniform(0.1, 2 if kind == "down" else 7))
        finally:
            broker.down, broker.logs.quorum = False, True
            if replica is not None:
                replica._store._file.fault = lambda: None


@pytest.mark.certifies(235)
@pytest.mark.sampled(every=20)
@pytest.mark.parametrize("seed", range(20))
def test_counters_claims_and_versions_are_linearizable(seed):
    async def test(fleet):
        holders, random = [await start(fleet, "n1"), await start(fleet, "n2")], Random(seed)
        nodes = [*holders, await start(fleet, "n3", roles=("ingress", "seats"))]

        async def call(verb, args):
            try:
                return [await random.choice(nodes).one(verb, **args)]
            except Refused as refused:
                return refused.failure.code

        async def caller():
            for _ in range(STEPS):
                await work.step()
            while not work.has_met_all():
                await work.step()

        work = Workload(call, random, nodes[0].node.parts.clock.now)
        await work.start()
        faults = asyncio.create_task(trouble(fleet.broker, holders, random))
        await asyncio.gather(*(caller() for _ in range(CALLERS)))
        assert not faults.done()
        await cancel_and_wait(faults)
        await work.verify()
        await asyncio.sleep(60)
        for log in LOGS:
            assert len({one.node.state_logs.replica(log).digest() for one in holders}) == 1

    on_fleet(test)
