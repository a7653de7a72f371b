"""Followers: at most fifty per conversation, kept for thirty days; a failed read is an error."""

import asyncio
from datetime import timedelta

import pytest

from crewlet.broker.coordination.store import FOLLOWERS
from crewlet.errors import StoreUnavailable
from crewlet.events import types
from crewlet.inbound.followers import (
    KEPT,
    MAX_FOLLOWERS,
    REWRITE_AFTER,
    Followers,
    joined_by_router,
)
from crewlet.turn import TurnEvent
from tests.inbound.inbound_bench import START, Bench, on_a_bench

CONVERSATION = "github:acme/rocket#7"


def test_seats_follow_in_the_order_in_which_they_joined() -> None:
    async def play(bench: Bench) -> None:
        await bench.followers.joined(CONVERSATION, ["dev", "ops"], at=START)
        await bench.followers.joined(CONVERSATION, ["ci", "dev"], at=START)
        assert await bench.followers.of(CONVERSATION, at=START) == ("dev", "ops", "ci")
        assert await bench.followers.of("github:acme/rocket#8", at=START) == ()

    on_a_bench(play)


@pytest.mark.certifies(120)
def test_an_empty_identity_has_no_followers_and_skips_the_store() -> None:
    async def play(bench: Bench) -> None:
        bench.store_down(True)
        await bench.followers.joined("", ["dev"], at=START)
        await bench.followers.joined(CONVERSATION, [], at=START)
        assert await bench.followers.of("", at=START) == ()
        bench.store_down(False)
        assert await bench.client.store.list(FOLLOWERS) == []

    on_a_bench(play)


def test_an_unavailable_store_raises() -> None:
    async def play(bench: Bench) -> None:
        await bench.followers.joined(CONVERSATION, ["dev"], at=START)
        bench.store_down(True)
        with pytest.raises(StoreUnavailable):
            await bench.followers.of(CONVERSATION, at=START)
        with pytest.raises(StoreUnavailable):
            await bench.followers.joined(CONVERSATION, ["ops"], at=START)
        bench.store_down(False)
        assert await bench.followers.of(CONVERSATION, at=START) == ("dev",)

    on_a_bench(play)


@pytest.mark.parametrize("value", [b"", b"\xff", b"{}", b'{"identity":"x","seats":{"dev":7}}'])
def test_an_unreadable_row_raises(value: bytes) -> None:
    async def play(bench: Bench) -> None:
        await bench.followers.joined(CONVERSATION, ["dev"], at=START)
        (entry,) = await bench.client.store.list(FOLLOWERS)
        await bench.client.store.put(FOLLOWERS, entry.key, value)
        with pytest.raises(StoreUnavailable, match="cannot be read"):
            await bench.followers.of(CONVERSATION, at=START)
        with pytest.raises(StoreUnavailable, match="cannot be read"):
            await bench.followers.joined(CONVERSATION, ["ops"], at=START)

    on_a_bench(play)


def test_a_seat_leaves_thirty_days_after_it_was_last_active() -> None:
    async def play(bench: Bench) -> None:
        later = START + timedelta(days=20)
        await bench.followers.joined(CONVERSATION, ["dev", "ops"], at=START)
        await bench.followers.joined(CONVERSATION, ["ops"], at=later)
        last = START + KEPT + REWRITE_AFTER
        assert await bench.followers.of(CONVERSATION, at=last) == ("dev", "ops")
        assert await bench.followers.of(CONVERSATION, at=last + timedelta(seconds=1)) == ("ops",)
        await bench.followers.joined(CONVERSATION, ["ci"], at=later + KEPT + REWRITE_AFTER)
        assert await bench.followers.of(CONVERSATION, at=later) == ("ops", "ci")  # dev was evicted

    on_a_bench(play)


def test_a_conversation_is_kept_for_thirty_days_after_its_last_activity() -> None:
    async def play(bench: Bench) -> None:
        await bench.followers.joined(CONVERSATION, ["dev"], at=bench.clock.now())
        await asyncio.sleep((KEPT + REWRITE_AFTER).total_seconds() - 10)
        await bench.followers.joined(CONVERSATION, ["ops"], at=bench.clock.now())
        await asyncio.sleep(20)
        assert await bench.followers.of(CONVERSATION, at=bench.clock.now()) == ("ops",)
        await asyncio.sleep((KEPT + REWRITE_AFTER).total_seconds())
        assert await bench.client.store.list(FOLLOWERS) == []

    on_a_bench(play)


def test_a_known_follower_is_written_at_most_once_an_hour() -> None:
    """Activity that was not written still keeps the seat for thirty more days."""

    async def play(bench: Bench) -> None:
        async def revision() -> int:
            (entry,) = await bench.client.store.list(FOLLOWERS)
            return entry.revision

        await bench.followers.joined(CONVERSATION, ["dev"], at=START)
        first = await revision()
        await bench.followers.joined(CONVERSATION, ["dev"], at=START + REWRITE_AFTER)
        assert await revision() == first
        await bench.followers.joined(CONVERSATION, ["dev", "ops"], at=START + REWRITE_AFTER)
        second = await revision()
        assert second > first
        last = START + 2 * REWRITE_AFTER
        await bench.followers.joined(
            CONVERSATION, ["dev"], at=last
        )  # covered by the write of an hour earlier
        assert await revision() == second
        assert await bench.followers.of(CONVERSATION, at=last + KEPT) == ("dev", "ops")

    on_a_bench(play)


def test_a_join_based_on_a_stale_read_loses_no_follower() -> None:
    async def play(bench: Bench) -> None:
        seen = await bench.followers.look(CONVERSATION, at=START)
        await bench.followers.joined(CONVERSATION, ["dev"], at=START)
        await bench.followers.joined(CONVERSATION, ["ops"], at=START, seen=seen)
        assert await bench.followers.of(CONVERSATION, at=START) == ("dev", "ops")

    on_a_bench(play)


def test_the_longest_inactive_follower_is_evicted() -> None:
    async def play(bench: Bench) -> None:
        for number in range(MAX_FOLLOWERS):
            at = START + timedelta(minutes=number)
            await bench.followers.joined(CONVERSATION, [f"s{number}"], at=at)
        later = START + timedelta(hours=2)
        await bench.followers.joined(CONVERSATION, ["s0"], at=later)
        await bench.followers.joined(CONVERSATION, ["new"], at=later)
        now = await bench.followers.of(CONVERSATION, at=later)
        assert len(now) == MAX_FOLLOWERS
        assert {"s0", "new"} <= set(now)
        assert "s1" not in now

    on_a_bench(play)


def test_more_than_fifty_at_once_leaves_fifty() -> None:
    async def play(bench: Bench) -> None:
        await bench.followers.joined(CONVERSATION, [f"s{n}" for n in range(70)], at=START)
        assert await bench.followers.of(CONVERSATION, at=START) == tuple(
            f"s{n}" for n in range(20, 70)
        )

    on_a_bench(play)


def test_a_shorter_retention_ends_following_sooner() -> None:
    async def play(bench: Bench) -> None:
        followers = Followers(bench.client.store, timedelta(hours=2))
        end = START + 3 * REWRITE_AFTER
        await followers.joined(CONVERSATION, ["dev"], at=START)
        assert await followers.of(CONVERSATION, at=end) == ("dev",)
        assert await followers.of(CONVERSATION, at=end + timedelta(seconds=1)) == ()

    on_a_bench(play)


def test_concurrent_joins_on_two_nodes_lose_no_follower() -> None:
    async def play(bench: Bench) -> None:
        other = bench.broker.client("n2")
        await other.start()
        ends = [bench.followers, Followers(other.store)]
        joining = [ends[n % 2].joined(CONVERSATION, [f"s{n}"], at=START) for n in range(10)]
        await asyncio.gather(*joining)
        found = await bench.followers.of(CONVERSATION, at=START)
        assert sorted(found) == sorted(f"s{n}" for n in range(10))

    on_a_bench(play)


def test_only_a_recent_addressed_notification_counts_as_joined() -> None:
    def wake(type: str, addressed: bool) -> TurnEvent:
        return TurnEvent(id="e1", type=type, timestamp=START, addressed=addressed)

    unaddressed = wake(types.EXTERNAL_NOTIFICATION, addressed=False)
    addressed = wake(types.EXTERNAL_NOTIFICATION, addressed=True)
    assert joined_by_router([unaddressed, addressed], START + REWRITE_AFTER)
    assert not joined_by_router([addressed], START + REWRITE_AFTER + timedelta(seconds=1))
    assert not joined_by_router([unaddressed, wake(types.TASK_ASSIGNED, addressed=True)], START)
