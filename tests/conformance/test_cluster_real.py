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
from tests.conformance.real_harness import RealHarness

pytestmark = pytest.mark.long


class Members:
    """A fleet's broker. Clients connect to the members in rotation."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._turns = itertools.count()

    def client(self, node_id: str) -> CompanyBroker:
        return self._cluster.client(next(self._turns) % 3)

    async def restart(self) -> None:
        raise NotImplementedError


@pytest.fixture(scope="module")
def members(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Members]:
    cluster = Cluster(tmp_path_factory.mktemp("cluster"))
    runner.run(cluster.start())
    yield Members(cluster)
    runner.run(cluster.stop())


RACES_THE_MAJORITY = {
    "a_recall_that_races_mail_returns_what_was_sent",
    "a_cancelled_fetch_strands_nothing",
    "a_release_that_races_mail_hands_it_back_in_order",
}
"""A shared reader on a cluster does not keep these promises. Their leased variants must pass."""


def _mark(case: Case) -> pytest.MarkDecorator:
    if case.name in RACES_THE_MAJORITY:
        reason = "a delivery that races the UNSUB may wait for its ack window (docs/adr/0003)"
        return pytest.mark.xfail(reason=reason, raises=AssertionError, strict=False)
    return pytest.mark.certifies(9, *case.lines)


CASES = [
    pytest.param(case, id=case.name, marks=_mark(case))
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
