"""A cluster of three passes both suites, with the clients spread over its members.

Unlike a single server, a cluster delivers a message only once a majority knows of it. It can also
reject a conditional write because of another write that is not visible yet.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterator

import pytest

from crewlet.broker.port import CompanyBroker
from crewlet.testing.conformance import Case, broker_cases, leased_cases, store_cases
from tests.broker.cluster import Cluster
from tests.conformance.real_harness import RealHarness, known_to_all

pytestmark = pytest.mark.long


class Members:
    """A fleet's broker. Clients connect to the members in rotation."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._turns = itertools.count()
        self.witnesses = [cluster.client(member) for member in range(3)]

    def client(self, node_id: str) -> CompanyBroker:
        return known_to_all(self._cluster.client(next(self._turns) % 3), self.witnesses)

    async def restart(self) -> None:
        raise NotImplementedError


@pytest.fixture(scope="module")
def members(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Members]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    runner.run(cluster.start())
    members = Members(cluster)
    for witness in members.witnesses:
        runner.run(witness.start())
    yield members
    for witness in members.witnesses:
        runner.run(witness.stop())
    runner.run(cluster.stop())


CASES = [
    pytest.param(case, id=case.name, marks=pytest.mark.certifies(9, *case.lines))
    for case in (*broker_cases, *leased_cases, *store_cases)
    if case.needs is None
]


@pytest.mark.parametrize("case", CASES)
def test_case(case: Case, runner: asyncio.Runner, members: Members) -> None:
    harness = RealHarness(members, case.name)

    async def main() -> None:
        try:
            async with asyncio.timeout(90):
                await case.run(harness)
        finally:
            await harness.close()

    runner.run(main())


@pytest.mark.certifies(404)
def test_a_reader_that_stops_leaves_no_message_to_the_ack_window(
    runner: asyncio.Runner, members: Members
) -> None:
    (case,) = (one for one in broker_cases if one.name.startswith("a_release_that_races_mail"))
    for _ in range(4):
        test_case(case, runner, members)
