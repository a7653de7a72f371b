"""The rate limit: off by default, fleet-wide, and open if the store is unavailable."""

import asyncio
from datetime import timedelta
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import structs

from actors.delivery import Ack, Nak
from actors.ports import TooLarge
from crewlet import topics
from crewlet.broker.coordination.store import RATES, Conflict
from crewlet.broker.memory.client import MemoryClient
from crewlet.errors import StoreUnavailable
from crewlet.inbound.rate_limit import SKEW_S, RateLimiter, RateWindow, counted
from crewlet.sources.skip_reasons import PHRASES, RATE_LIMITED
from tests.inbound.inbound_bench import START, Bench, on_a_bench
from tests.inbound.test_router import RouterRig, delivery, with_router

pytestmark = pytest.mark.certifies(109)


@given(limit=st.integers(1, 5), seconds=st.lists(st.integers(0, 6), max_size=60))
def test_no_second_exceeds_the_limit(limit: int, seconds: list[int]) -> None:
    """Each second gets its full limit, regardless of the previous second."""
    last: RateWindow | None = None
    got: dict[int, int] = {}
    for second in sorted(seconds):
        window = counted(last, second, limit)
        if window is not None:
            last = window
            got[second] = got.get(second, 0) + 1
    assert got == {second: min(limit, seconds.count(second)) for second in set(seconds)}


def test_a_clock_that_is_a_little_behind_counts_in_the_open_window() -> None:
    assert counted(RateWindow(10, 1), 10 - SKEW_S, 2) == RateWindow(10, 2)
    assert counted(RateWindow(10, 2), 9, 2) is None


def test_a_clock_far_ahead_does_not_block_later_notifications() -> None:
    assert counted(RateWindow(9999, 2), 10, 2) == RateWindow(10, 1)


def test_concurrent_notifications_are_allowed_up_to_the_limit() -> None:
    async def play(bench: Bench) -> None:
        limiter = RateLimiter(bench.client.store)
        calls = (limiter.lets("a-1", 3, wake=f"w{n}", at=START) for n in range(3))
        assert sum(await asyncio.gather(*calls)) == 3
        assert not await limiter.lets("a-1", 3, wake="w3", at=START)
        assert await limiter.lets("a-2", 3, wake="w4", at=START)
        assert await limiter.lets("a-1", 3, wake="w5", at=START + timedelta(seconds=1))

    on_a_bench(play)


def test_without_a_limit_the_store_is_not_used() -> None:
    class Store:
        def __getattr__(self, verb: str) -> Any:
            raise AssertionError(f"{verb} was called")

    async def play(bench: Bench) -> None:
        assert await RateLimiter(Store()).lets("a-1", 0, wake="w", at=START)  # type: ignore[arg-type]

    on_a_bench(play)


@pytest.mark.parametrize("error", [StoreUnavailable("no answer"), Conflict("always first")])
def test_a_failing_store_allows_the_notification(error: Exception) -> None:
    class Store:
        async def get(self, *_: object) -> Any:
            return None

        async def put(self, *_: object) -> int:
            return 1

        async def create(self, *_: object) -> int:
            raise error

    async def play(bench: Bench) -> None:
        assert await RateLimiter(Store()).lets("a-1", 1, wake="w", at=START)  # type: ignore[arg-type]

    on_a_bench(play)


def test_an_unreadable_window_is_kept_and_drops_nothing() -> None:
    async def play(bench: Bench) -> None:
        await bench.client.store.put(RATES, "notify.a-1", b"nonsense")
        limiter = RateLimiter(bench.client.store)
        assert await limiter.lets("a-1", 1, wake="w1", at=START)
        assert await limiter.lets("a-1", 1, wake="w2", at=START)
        assert (await bench.client.store.get(RATES, "notify.a-1")).value == b"nonsense"

    on_a_bench(play)


@given(passes=st.lists(st.tuples(st.integers(0, 5), st.integers(0, 30)), max_size=40))
def test_a_retried_notification_counts_once_and_gets_the_same_answer(
    passes: list[tuple[int, int]],
) -> None:
    """Each of `passes` is one of six notifications and the seconds before it arrives.

    Gaps of nearly a minute are excluded, because a delivery is retried every 30 s.
    """

    async def play(bench: Bench) -> None:
        limiter = RateLimiter(bench.client.store)
        answers: dict[int, set[bool]] = {}
        counted_in: dict[int, int] = {}
        last: dict[int, float] = {}
        for wake, later_s in passes:
            await asyncio.sleep(later_s)
            at = bench.clock.now()
            if at.timestamp() - last.get(wake, at.timestamp()) > 50.0:
                continue
            last[wake] = at.timestamp()
            first = wake not in answers
            lets = await limiter.lets("a-1", 1, wake=f"w{wake}", at=at)
            answers.setdefault(wake, set()).add(lets)
            if first and lets:
                second = int(at.timestamp())
                counted_in[second] = counted_in.get(second, 0) + 1
            await limiter.lets("a-1", 1, wake=f"w{wake}", at=at)
        assert all(len(each) == 1 for each in answers.values())
        assert all(n == 1 for n in counted_in.values())

    on_a_bench(play)


# -- in the router --------------------------------------------------------------------


def limited(rig: RouterRig, limit: int) -> None:
    seats = (structs.replace(seat, agent_id=f"a-{seat.handle}") for seat in rig.company.seats)
    rig.company = structs.replace(rig.company, seats=tuple(seats), notification_rate_limit=limit)


@pytest.mark.certifies(127)
def test_notifications_over_the_limit_are_recorded_as_skipped() -> None:
    async def play(rig: RouterRig) -> None:
        limited(rig, 2)
        for n in range(3):
            assert await rig.route(delivery(id=f"d{n}")) == Ack()
        assert await rig.waiting() == {"dev": 2, "triage": 2}
        skips = await rig.skips()
        assert [(skip.reason, skip.recipients) for skip in skips] == [
            (RATE_LIMITED, ("dev",)),
            (RATE_LIMITED, ("triage",)),
        ]
        assert RATE_LIMITED in PHRASES and "limit" in skips[0].detail
        await asyncio.sleep(1.0)
        await rig.route(delivery(id="d9"))
        assert await rig.waiting() == {"dev": 3, "triage": 3}

    with_router(play)


def test_a_company_without_a_limit_drops_nothing() -> None:
    async def play(rig: RouterRig) -> None:
        for n in range(50):
            await rig.route(delivery(id=f"d{n}"))
        assert await rig.waiting() == {"dev": 50, "triage": 50}
        assert await rig.bench.client.store.list(RATES) == []

    with_router(play)


def test_a_retried_delivery_does_not_use_the_limit_twice() -> None:
    """One of two seats fails. The retry uses none of the other seat's limit.

    A dropped notification stays dropped, because its skip is already recorded.
    """

    async def play(rig: RouterRig) -> None:
        limited(rig, 1)
        publish, blocked = MemoryClient.publish, topics.inbox("triage")

        class FailingClient(MemoryClient):
            async def publish(
                self, topic: str, body: bytes, *, message_id: str, within_s: float | None = None
            ) -> Any:
                if topic == blocked:
                    raise TooLarge("not this one")
                return await publish(self, topic, body, message_id=message_id)

        rig.bench.client.__class__ = FailingClient
        assert isinstance(await rig.route(delivery(id="d1")), Nak)
        assert await rig.route(delivery(id="d2")) == Ack()  # dropped for both
        await asyncio.sleep(30.0)
        rig.bench.client.__class__ = MemoryClient
        assert await rig.route(delivery(id="d1")) == Ack()
        assert await rig.route(delivery(id="d3")) == Ack()
        assert await rig.waiting() == {"dev": 2, "triage": 2}

    with_router(play)
