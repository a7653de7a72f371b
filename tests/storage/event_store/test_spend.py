"""The kept sums of spend, compared with the sums of the events themselves."""

import random
from datetime import timedelta

import pytest

from crewlet.events import types
from crewlet.storage.event_store import reader, spend
from crewlet.storage.event_store import store as store_module
from crewlet.storage.event_store.rows import ReadTooSlow, Sum, micros
from crewlet.storage.event_store.schema import DAY
from tests.storage.event_store.samples import NOON, event
from tests.storage.event_store.test_reads import run

HOUR = timedelta(hours=1)
WEEK = (NOON - timedelta(days=7), NOON + HOUR)


def request(at, seat="dev", model="m", cost=0.1):
    rounds = [{"model": model, "input_tokens": 3, "output_tokens": 2, "cost_usd": cost}]
    return event(types.AGENT_PHASE_COMPLETED, at=at, agent_role=seat, rounds=rounds)


def expected(events, since, until, seat=""):
    sums = {}
    for one in events:
        [used], own = one.value("rounds", list, []), one.value("agent_role", str, "")
        if since <= one.timestamp < until and seat in ("", own):
            cost, day = used["cost_usd"], one.timestamp.date().isoformat()
            amounts = (1, 3, 2, 0, round((cost or 0) * 1e9), cost is None)
            for name in (("day", day), ("seat", own), ("model", used["model"]), ("work_item", "")):
                sums.setdefault(name, []).append(amounts)
    return {Sum(*name, *map(sum, zip(*rows, strict=True))) for name, rows in sums.items()}


@pytest.fixture
def rows_read(monkeypatch):
    """The number of rows that each read took from the days."""
    counts, apply = [], spend.Period.apply

    def counting(period, changes):
        counts.append(sum(len(change.rows) for change in changes.values()))
        apply(period, changes)

    monkeypatch.setattr(spend.Period, "apply", counting)
    return counts


@pytest.mark.parametrize("seed", range(4))
def test_sums_stay_exact_while_the_period_moves_and_late_events_arrive(seed):
    rng, events = random.Random(seed), []

    async def test(store):
        since, until = NOON - 70 * HOUR, NOON - 20 * HOUR
        for _ in range(80):
            for _ in range(rng.randrange(3)):
                cost = rng.choice((None, 0.1, 0.000000007, 12.345678901))
                at = NOON - rng.randrange(100) * HOUR
                events.append(request(at, rng.choice("abc"), rng.choice("xy"), cost))
                store.add(events[-1])
                store.add(rng.choice(events))  # a refill brings events again
            since += rng.randint(-8, 8) * HOUR
            until += rng.randint(-8, 8) * HOUR
            for seat in ("", "a"):
                found = await store.spend(since, until, seat)
                assert set(found) == expected(events, since, until, seat)

    run(test, [])


@pytest.mark.real
def test_a_repeated_read_takes_only_the_rows_that_differ(rows_read, tmp_path):
    events = [request(NOON - n * HOUR, f"s{n}") for n in range(50)]

    async def test(store):
        since, until = NOON - 49 * HOUR, NOON + HOUR
        await store.spend(since, until)
        await store.spend(since, until)
        events.append(request(NOON - 30 * HOUR))
        store.add(events[-1])
        await store.flush()
        found = await store.spend(since + HOUR, until + HOUR)
        assert set(found) == expected(events, since + HOUR, until)
        assert rows_read == [50, 0, 2]

    run(test, events, tmp_path)


@pytest.mark.parametrize("refilled", [False, True])
def test_a_day_that_was_deleted_or_replaced_is_not_counted_from_memory(refilled):
    old = NOON - timedelta(days=2)
    lost, last, today = request(old, "lost"), request(old + HOUR), request(NOON)
    again = [request(old, "other"), last] if refilled else []  # the same last row and rowid

    async def test(store):
        assert set(await store.spend(*WEEK)) == expected([lost, last, today], *WEEK)
        store._days.remove(micros(old) // DAY)
        for one in again:
            store.add(one)
        assert set(await store.spend(*WEEK)) == expected([*again, today], *WEEK)

    run(test, [lost, last, today])


def test_a_read_that_ran_out_of_time_is_continued_by_the_next(rows_read, monkeypatch):
    events = [request(NOON - timedelta(days=n)) for n in range(5)]
    late = iter([False, False, True, *[False] * 5])
    monkeypatch.setattr(
        store_module, "Reader", lambda days, _, report: reader.Reader(days, late.__next__, report)
    )

    async def test(store):
        with pytest.raises(ReadTooSlow):
            await store.spend(*WEEK)
        assert set(await store.spend(*WEEK)) == expected(events, *WEEK)
        assert rows_read == [2, 3]

    run(test, events)


def test_a_period_with_too_many_groups_is_not_kept(rows_read, monkeypatch):
    monkeypatch.setattr(spend, "MAX_CACHED_GROUPS", 3)

    async def test(store):
        assert await store.spend(*WEEK) == await store.spend(*WEEK)
        assert rows_read == [1, 1]

    run(test, [request(NOON)])


def test_the_largest_cost_does_not_overflow():
    events = [request(NOON, cost=1e12), request(NOON, cost=1e12), request(NOON + HOUR)]

    async def test(store):
        assert set(await store.spend(*WEEK)) == expected(events, *WEEK)

    run(test, events)
