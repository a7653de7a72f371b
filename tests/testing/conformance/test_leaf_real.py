"""Runs the suites with clients alternating between a member and its leaf.

Unlike on a single server, a pull keeps receiving for its first 2 s, so ending it takes that long.
Messages in transit when it ends do not arrive and are requeued.
"""

import asyncio
import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.connection import DOMAIN
from crewlet.broker.port import CompanyBroker
from crewlet.broker.server.embedded import EmbeddedServer
from crewlet.broker.settings import LeafSettings, leaf_link
from crewlet.testing.conformance import Case, broker_cases, leased_cases, store_cases
from tests.broker.leaves import LEAF_SECRET, Hub
from tests.broker.real import until
from tests.broker.servers import Proxy
from tests.testing.conformance.real_harness import RealHarness, known_to_all

pytestmark = pytest.mark.real

OFTEN = {
    "a_message_handed_out_is_nobody_else_s",
    "a_hand_back_is_confirmed_at_the_head",
    "a_recalled_fetch_ends_at_once_and_strands_nothing",
    "a_cancelled_fetch_strands_nothing",
    "a_release_that_races_mail_hands_it_back_in_order",
    "an_abandoned_fetch_ends_empty_and_swallows_nothing",
    "reclaim_hands_back_in_order_and_with_counts",
    "the_largest_message_fits_into_a_dead_letter",
    "leased_a_waiting_fetch_gets_the_messages_of_another_client",
    "leased_requeue_order_and_counts_survive_a_hand_off",
    "leased_messages_settled_out_of_order_do_not_reach_the_successor",
    "leased_a_crash_counts_only_the_turns_that_began",
    "leased_another_group_gets_every_message_that_the_owner_settles",
    "every_server_answers_across_clients",
    "nobody_serving_is_an_empty_answer_at_once",
    "recent_are_the_newest_and_the_oldest_of_them_first",
    "an_update_needs_the_last_revision",
    "a_watch_hears_what_is_there_then_what_is_written",
    "what_was_recorded_is_there",
    "nothing_is_recorded_after_the_seat_changed_hands",
}
"""The cases that a leaf is most likely to break. The others run with `-m long`."""

LATENCY_S = 0.005
"""Of the leaf's link. A case that races news between the two servers loses each time."""


class AtALeaf:
    """A member and its leaf. Clients connect to the two in rotation."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._hub = folder, Hub(folder)
        self._link = Proxy(f"127.0.0.1:{self._hub.leaf_port}", delay_s=LATENCY_S)
        self._turns = itertools.count()

    async def start(self) -> None:
        url = (await self._link.start()).removeprefix("nats://")
        link = leaf_link(LeafSettings(urls=(url,), secret=LEAF_SECRET), "leaf")
        self._leaf = EmbeddedServer(self._folder / "leaf", sync=None, leaf=link)
        await asyncio.gather(self._hub.server.start(), self._leaf.start())
        await until(lambda: "Leafnode connection created" in self._leaf.log.read_text())
        self._witnesses = [self._client(turn, f"witness-{turn}") for turn in range(2)]
        for witness in self._witnesses:
            await witness.start()

    def client(self, node_id: str) -> CompanyBroker:
        return known_to_all(self._client(next(self._turns), node_id), self._witnesses)

    def _client(self, turn: int, node_id: str) -> CompanyBroker:
        if turn % 2:
            return self._hub.client(node_id)
        return JetStreamBroker(replace(self._leaf.address, name=node_id, domain=DOMAIN))

    async def restart(self) -> None:
        raise NotImplementedError

    async def stop(self) -> None:
        await asyncio.gather(*(witness.stop() for witness in self._witnesses))
        await asyncio.gather(self._hub.server.stop(), self._leaf.stop())
        await self._link.stop()


@pytest.fixture(scope="module")
def leaf(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[AtALeaf]:
    leaf = AtALeaf(tmp_path_factory.mktemp("leaf"))
    runner.run(leaf.start())
    yield leaf
    runner.run(leaf.stop())


CASES = [
    pytest.param(
        case,
        id=case.name,
        marks=[
            pytest.mark.certifies(10, *case.lines),
            *([] if case.name in OFTEN else [pytest.mark.long]),
        ],
    )
    for case in (*broker_cases, *leased_cases, *store_cases)
    if case.needs is None
]


@pytest.mark.parametrize("case", CASES)
def test_case(case: Case, runner: asyncio.Runner, leaf: AtALeaf) -> None:
    harness = RealHarness(leaf, case.name)

    async def main() -> None:
        try:
            async with asyncio.timeout(60):
                await case.run(harness)
        finally:
            await harness.close()

    runner.run(main())
