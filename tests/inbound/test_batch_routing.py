"""Batch routing: concurrent, ordered within a conversation, with an outcome per delivery."""

import asyncio
from collections.abc import Collection, Sequence

import pytest
from hypothesis import given
from hypothesis import strategies as st

from actors.delivery import Ack, Defer, Delivery, Nak, Outcome, PartialOutcome, Partition
from crewlet import topics
from crewlet.broker.queue.decode import read_together
from crewlet.events import Event, Trace, encode, types
from crewlet.inbound.batch_routing import (
    BEGIN_WITHIN_S,
    LATE,
    ParsedDelivery,
    keys_of,
    predecessors,
    read,
    route_batch,
)
from tests.inbound.inbound_bench import START, Bench, on_a_bench
from tests.inbound.test_router import CONVERSATION, RouterRig, delivery, with_router

KEYS = st.lists(st.none() | st.frozensets(st.sampled_from("abc")), max_size=12)


def batch_of(*events: Event) -> Partition:
    made = [
        read_together(Delivery(topics.inbound(), encode(event), 1, at, str(at)))
        for at, event in enumerate(events, 1)
    ]
    return Partition(made[0].key, tuple(made))


@given(KEYS)
def test_deliveries_with_a_shared_key_wait_for_earlier_ones(
    keys: Sequence[Collection[str] | None],
) -> None:
    waits = predecessors(keys)
    before: list[set[int]] = []
    for at, own in enumerate(waits):
        assert all(other < at for other in own)
        before.append(set(own).union(*(before[other] for other in own)))
    for at, own in enumerate(keys):
        for other in range(at):
            theirs = keys[other]
            common = own is None or theirs is None or set(own) & set(theirs)
            assert (other in before[at]) >= bool(common)


@given(st.lists(st.sampled_from("abcdefgh"), unique=True))
def test_deliveries_without_a_shared_key_do_not_wait(keys: Sequence[str]) -> None:
    assert not any(predecessors([{key} for key in keys]))


def test_the_keys_of_a_delivery_are_its_conversation_and_its_id() -> None:
    first, second = (read(delivery(id=id)) for id in ("d1", "d2"))
    common = keys_of(first) or frozenset()
    assert CONVERSATION in common
    assert common & (keys_of(second) or frozenset()) == {CONVERSATION}
    assert keys_of(read(delivery(id="d1"))) == common
    assert keys_of(read(delivery(vendor="nobody", id="d1"))) != keys_of(first)
    assert keys_of(ParsedDelivery(delivery(), fault="no body")) is not None


# -- with a fake router  -----------------------------------------------------------------------


class FakeRouter:
    """Returns scripted outcomes, and logs when each delivery starts and ends."""

    def __init__(self, bench: Bench, **outcomes: Outcome | float | Exception) -> None:
        self.bench = bench
        self.outcomes = outcomes
        self.log: list[str] = []
        self.most = self.now = 0

    async def route(self, reading: ParsedDelivery) -> Outcome:
        id = reading.event.id
        self.log.append(f"+{id}")
        self.now += 1
        self.most = max(self.most, self.now)
        scripted = self.outcomes.get(id, 1.0)
        await asyncio.sleep(scripted if isinstance(scripted, float) else 1.0)
        self.now -= 1
        self.log.append(f"-{id}")
        if isinstance(scripted, Exception):
            raise scripted
        return Ack() if isinstance(scripted, float) else scripted

    async def work(self, *ids: str) -> Outcome | PartialOutcome:
        events = [
            Event.new(types.RAW_WEBHOOK, id=id, at=START, trace=Trace.root(), source="t")
            for id in ids
        ]
        return await route_batch(batch_of(*events), self.route, self.bench.clock)


def test_unrelated_deliveries_are_routed_concurrently() -> None:
    async def main(bench: Bench) -> None:
        router = FakeRouter(bench)
        assert await router.work(*"abcdef") == Ack()
        assert router.most == 6 and bench.clock.monotonic() < 1.5

    on_a_bench(main)


def test_copies_of_one_delivery_are_routed_one_after_the_other() -> None:
    async def main(bench: Bench) -> None:
        router = FakeRouter(bench)
        assert await router.work("a", "b", "a") == Ack()
        assert router.log[:2] == ["+a", "+b"]
        assert router.log.index("+a", 1) > router.log.index("-a")

    on_a_bench(main)


@pytest.mark.certifies(129)
def test_each_delivery_gets_its_own_outcome() -> None:
    async def main(bench: Bench) -> None:
        router = FakeRouter(bench, b=Nak("no"), c=ValueError("broken"))
        outcome = await router.work(*"abcd")
        assert isinstance(outcome, PartialOutcome) and sorted(outcome.done) == ["a", "d"]
        assert outcome.rest == Nak("no; ValueError: broken")
        assert await FakeRouter(bench, a=Nak("no")).work("a", "a") == Nak("no; no")

    on_a_bench(main)


@pytest.mark.certifies(278)
def test_a_delivery_that_waited_too_long_is_requeued() -> None:
    """After 20 s the broker may redeliver it to another node."""

    async def main(bench: Bench) -> None:
        router = FakeRouter(bench, a=BEGIN_WITHIN_S)
        assert await router.work("a", "b", "a") == Ack()  # same id, so routing it once is enough
        assert router.log.count("+a") == 1
        router = FakeRouter(bench)
        keys = batch_of(*(delivery(id=id) for id in ("d1", "d2")))

        async def slow(reading: ParsedDelivery) -> Outcome:
            await asyncio.sleep(BEGIN_WITHIN_S)
            return Ack()

        outcome = await route_batch(keys, slow, bench.clock)
        assert outcome == PartialOutcome((keys.messages[0].id,), Defer(LATE, retry_after_s=0.0))

    on_a_bench(main)


# -- the router itself --------------------------------------------------------------------


@pytest.mark.certifies(115, 129)
def test_an_addressed_seat_follows_later_deliveries_of_the_same_batch() -> None:
    async def play(rig: RouterRig) -> None:
        first, second = batch_of(
            delivery("@octo-dev look", id="d1"), delivery("and this", id="d2")
        ).messages
        started = rig.router._followers.started

        async def slowly(*args, **named):
            await asyncio.sleep(1)
            return await started(*args, **named)

        rig.router._followers.started = slowly
        # Mailbox position decides the order, not the order in the partition.
        assert await rig.router.run(Partition("drained", (second, first))) == Ack()
        assert await rig.waiting() == {"dev": 2, "triage": 2}
        assert len(await rig.deliveries()) == 2

    with_router(play)
