"""JetStream passes both suites, with an external and an embedded server."""

import asyncio
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.port import CompanyBroker
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.testing.conformance import Case, broker_cases, leased_cases, store_cases
from tests.testing.conformance.real_harness import SAMPLED, Real, RealHarness
from tests.testing.conformance.server import NatsServer

pytestmark = pytest.mark.real

LINES = {"external": (2, 8), "embedded": (2, 4, 6)}


class External:
    """`type: nats`: a server that an operator runs."""

    def __init__(self, folder: Path) -> None:
        self._server = NatsServer(folder)
        self._server.start()

    def client(self, node_id: str) -> CompanyBroker:
        return JetStreamBroker(Address((self._server.url,), name=node_id))

    async def restart(self) -> None:
        self._server.restart()

    async def close(self) -> None:
        self._server.stop()


class Embedded:
    """`type: embedded`: a child process that syncs each write to disk."""

    def __init__(self, folder: Path) -> None:
        self._server = EmbeddedServer(folder, sync="always")

    async def start(self) -> None:
        await self._server.start()

    def client(self, node_id: str) -> CompanyBroker:
        address = self._server.address
        return JetStreamBroker(
            Address(address.servers, name=node_id, user=address.user, password=address.password)
        )

    async def restart(self) -> None:
        """Kill the server and wait for its automatic restart."""
        old = self._server.pid
        assert old is not None
        # nats-server stores delivery counts up to 0.1 s late, and an earlier kill loses some.
        server, written = psutil.Process(old), -1
        for _ in range(20):
            if written == (written := server.io_counters().write_bytes):
                break
            await asyncio.sleep(0.3)
        os.kill(old, signal.SIGKILL)
        async with asyncio.timeout(20):
            while self._server.pid in (old, None):
                await asyncio.sleep(0.01)

    async def close(self) -> None:
        await self._server.stop()


@pytest.fixture(scope="module")
def external(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Real]:
    real = External(tmp_path_factory.mktemp("external"))
    yield real
    runner.run(real.close())


@pytest.fixture(scope="module")
def embedded(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Real]:
    real = Embedded(tmp_path_factory.mktemp("embedded"))
    runner.run(real.start())
    yield real
    runner.run(real.close())


SMOKE = {
    "embedded-the_count_rises_by_one_and_outlives_the_client",
    "embedded-leased_messages_settled_out_of_order_do_not_reach_the_successor",
    "embedded-a_dead_letter_keeps_body_reason_and_count",
    "embedded-of_racing_writers_one_wins",
    "embedded-a_stale_fence_is_refused_and_nothing_is_written",
}

CASES = [
    pytest.param(
        broker,
        case,
        id=f"{broker}-{case.name}",
        marks=[
            pytest.mark.certifies(*LINES[broker], *case.lines),
            *SAMPLED[broker],
            *([pytest.mark.quick] if f"{broker}-{case.name}" in SMOKE else []),
        ],
    )
    for broker in LINES
    for case in (*broker_cases, *leased_cases, *store_cases)
    if case.needs != "virtual_time"
]


@pytest.mark.parametrize(("broker", "case"), CASES)
def test_case(
    broker: str, case: Case, runner: asyncio.Runner, request: pytest.FixtureRequest
) -> None:
    harness = RealHarness(request.getfixturevalue(broker), case.name)

    async def main() -> None:
        try:
            async with asyncio.timeout(45):
                await case.run(harness)
        finally:
            await harness.close()

    runner.run(main())
