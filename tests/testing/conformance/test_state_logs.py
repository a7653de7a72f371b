"""The state logs of the in-memory broker, a single server, a leaf and a cluster pass one suite."""

import asyncio

import pytest

from crewlet.broker.memory import MemoryBroker
from crewlet.testing.conformance import blob_cases, log_cases
from tests.testing.conformance import memory_run
from tests.testing.conformance.real_harness import RealHarness
from tests.testing.conformance.test_cluster_real import members
from tests.testing.conformance.test_leaf_real import leaf
from tests.testing.conformance.test_real import embedded, external

__all__ = ["embedded", "external", "leaf", "members"]

CASES = (*log_cases, *blob_cases)

CAN_RESTART = {"external": True, "embedded": True, "leaf": False, "members": False}

SLOW = {
    "a_blob_survives_a_restart",
    "a_paused_follower_stops_within_a_backlog_and_resumes_without_a_gap",
    "a_log_survives_a_restart_and_its_followers_doubt_once",
}


@pytest.mark.parametrize(
    "case", [case for case in CASES if case.needs != "restart"], ids=lambda case: case.name
)
def test_in_memory(case):
    for seed, duplicates_first in enumerate((False, True)):
        broker = MemoryBroker()
        broker.logs.duplicates_first = duplicates_first
        memory_run.run(case, seed=seed, broker=broker)


@pytest.mark.real
@pytest.mark.parametrize(
    ("server", "case"),
    [
        pytest.param(
            server,
            case,
            id=f"{server}-{case.name}",
            marks=[] if server == "external" and case.name not in SLOW else [pytest.mark.long],
        )
        for server, can_restart in CAN_RESTART.items()
        for case in CASES
        if case.needs is None or (case.needs == "restart" and can_restart)
    ],
)
def test_on_jetstream(server, case, runner, request):
    harness = RealHarness(request.getfixturevalue(server), case.name)

    async def main():
        try:
            async with asyncio.timeout(60):
                await case.run(harness)
        finally:
            await harness.close()

    runner.run(main())
