"""Three whole nodes in virtual time, whose identity logs lag, lose their quorum and restart."""

import asyncio
from random import Random

import pytest

from actors.admin import Refused
from crewlet.features.people.identity.directory import STREAM
from crewlet.framework.failures import explained
from crewlet.web.api import bindings
from tests.features.people.identity.workload import COMPANY, Workload
from tests.node.operated import on_nodes
from tests.web.api.served import bearer, client

SEEDS = range(20)


class Simulated:
    def __init__(self, nodes, rng):
        self.nodes, self.rng = nodes, rng
        self.clients = [client(node) for node in nodes]
        self.server = nodes[0].node.broker._broker

    async def call(self, verb, /, **args):
        try:
            return await self.rng.choice(self.nodes).ask(verb, **args)
        except Exception as error:
            return (error.failure if isinstance(error, Refused) else explained(error)).code

    async def status(self, secret, line, body):
        http = self.rng.choice(self.clients)
        return (await http.request(*line.split(), json=body, headers=bearer(secret))).status_code

    async def trouble(self):
        logs, fault = self.server.logs, self.rng.choice(("lag",) * 3 + ("quorum", "down", "gap"))
        followers = [one for one in logs.followers if one.open and one.stream == STREAM]
        lagging = self.rng.sample(followers, min(1, len(followers))) if fault == "lag" else []
        logs.quorum, self.server.down = fault != "quorum", fault == "down"
        if fault == "gap":
            logs.interrupt(STREAM)
        for follower in lagging:
            follower.pause()
        await asyncio.sleep(self.rng.uniform(0.5, 4))
        for follower in lagging:
            follower.resume()
        logs.quorum, self.server.down = True, False
        await asyncio.sleep(self.rng.uniform(0, 2))


def simulate(seed, faults=10):
    played = []

    async def test(*nodes):
        fleet = Simulated(nodes, Random(seed))
        played.append(work := Workload(fleet, fleet.rng, nodes[0].node.parts.clock.now))
        await work.start()
        running = asyncio.create_task(work.run())
        for _ in range(faults):
            await fleet.trouble()
        work.ending = True
        await running
        await asyncio.sleep(5)
        assert len({node.node.parts.state_logs.replica("iam").digest() for node in nodes}) == 1

    on_nodes(test, "n1", "n2", "n3", company=COMPANY)
    return played[0]


@pytest.mark.certifies(760, 761)
@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in SEEDS[1:])]
)
def test_no_ended_token_acts_and_no_valid_one_gets_401(seed):
    work = simulate(seed)
    assert work.violations == []
    assert min(work.counts["valid token: 200"], work.counts["ended token: 401"]) > 10


@pytest.mark.long
@pytest.mark.parametrize("flaw", ["an act reads at stale", "a stale row refuses a token"])
def test_the_simulation_finds_a_flaw(monkeypatch, flaw):
    if flaw == "an act reads at stale":
        resolve = bindings.Bindings.resolve
        monkeypatch.setattr(bindings.Bindings, "resolve", lambda b, g, fresh=False: resolve(b, g))
    else:
        monkeypatch.setattr(bindings, "_is_recent_enough", lambda person, grant: True)
    assert any(simulate(seed).violations for seed in SEEDS)
