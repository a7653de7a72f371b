"""The store's reads, compared with the same questions answered in Python."""

import asyncio
import random
import stat
from collections import Counter
from datetime import timedelta

import pytest

from crewlet.events import Trace, decode, encode, types
from crewlet.storage.event_store import reader
from crewlet.storage.event_store import store as store_module
from crewlet.storage.event_store.rows import (
    NANO,
    Filter,
    Key,
    NoEventStore,
    ReadTooSlow,
    Sum,
    micros,
    row_of,
)
from crewlet.storage.event_store.store import EventStore
from tests.storage.event_store.samples import NOON, SetClock, event, walk

KINDS = (
    types.AGENT_TURN_STARTED,
    types.AGENT_TURN_COMPLETED,
    types.TASK_ASSIGNED,
    types.AUXILIARY_SPEND,
)
TRACES = ("ab" * 16, "cd" * 16, "not hex")
FILTERS = [
    Filter(),
    Filter(seat="dev"),
    Filter(seat="dev", type=KINDS[1], failed=True),
    Filter(conversation="c1", node="n2"),
    Filter(node="gone"),
    Filter(turn="t3"),
    Filter(trace=TRACES[0], source="github"),
    Filter(trace=TRACES[2]),
    Filter(category="task", text="NEEDLE"),
    Filter(failed=True),
    Filter(feed_only=True),
    Filter(source="github", category="system"),
    Filter(type=KINDS[0], since=NOON - timedelta(days=1, seconds=30), until=NOON),
]


def mixed(seed, count=150):
    pick = random.Random(seed).choice
    return [
        event(
            pick(KINDS),
            at=NOON - timedelta(days=pick([0, 1, 3]), seconds=pick([0, 0, 1, 45, 61, 4000])),
            id=f"{pick(['', 'é', 'Z', 'same prefix '])}{number}",
            trace=Trace(pick(TRACES), "12" * 8),
            node=pick(["n1", "n2"]),
            source=pick(["", "github"]),
            agent_role=pick(["dev", "qa"]),
            turn_id=f"t{pick(range(30))}",
            conversation_key=pick(["", "c1"]),
            failed=pick([True, False, False, False]),
            summary=pick(["a needle", "hay"]),
        )
        for number in range(count)
    ]


def run(test, events, folder=None):
    async def main():
        store = EventStore(folder, SetClock())
        try:
            for one in events:
                store.add(one)
            await store.flush()
            await test(store)
        finally:
            await store.stop()

    asyncio.run(main())


@pytest.mark.certifies(165, 184, 185)
@pytest.mark.parametrize("late", [False, True])
def test_a_walk_sees_each_matching_row_once_also_if_pages_stop_early(late, monkeypatch):
    events = mixed(1)
    rows = sorted(map(row_of, events), key=lambda row: row.key, reverse=True)
    monkeypatch.setattr(reader, "FIRST_WINDOW", 5)
    monkeypatch.setattr(store_module, "Reader", lambda d, _, r: reader.Reader(d, lambda: late, r))

    async def test(store):
        for wanted in FILTERS:
            assert await walk(store.page, wanted, 7) == [r for r in rows if wanted.matches(r)]
        for wanted in (Filter(), Filter(failed=True), Filter(text="task")):
            first = {r.turn_id: r.key.microseconds for r in rows if r.type == KINDS[0]}
            having = {r.turn_id for r in rows if wanted.matches(r)}
            keys = sorted((Key(at, id) for id, at in first.items() if id in having), reverse=True)
            assert await walk(store.turn_starts, wanted, 4) == keys

    run(test, events)


def test_counts_equal_rows():
    events = mixed(2)
    rows = [row_of(one) for one in events]

    async def test(store):
        for wanted in FILTERS:
            for step in (7, 60, 3600, 86400):
                found = [r for r in rows if wanted.matches(r)]
                starts = [micros(r.at) // (step * 10**6) * step * 10**6 for r in found]
                buckets = await store.counts(wanted, step)
                assert {one.microseconds: one.count for one in buckets} == Counter(starts)
                assert sum(one.failed for one in buckets) == sum(r.failed for r in found)

    run(test, [*events, *events[:40]])


@pytest.mark.real
@pytest.mark.certifies(183, 186)
def test_files_are_private_and_events_come_back_whole_after_a_restart(tmp_path):
    trace = Trace.root()
    events = [
        event(at=NOON - timedelta(hours=9 * n), trace=trace, turn_id="t", text="ü" * 400 * n)
        for n in range(5)
    ]

    async def write(store):
        assert await store.insert([encode(one) for one in events] + [b"no event"]) == 3
        modes = {stat.S_IMODE(path.stat().st_mode) for path in (tmp_path / "r").iterdir()}
        assert modes == {0o600}

    async def read(store):
        assert len(await walk(store.page)) == 5
        assert bytes((await store.event(events[4].id)).body) == encode(events[4])
        assert await store.event(events[4].id, micros(NOON)) is None
        found, left_out = await store.trace(trace.trace_id, limit=3)
        assert [decode(bytes(one.body)) for one in found] == [events[4], events[3], events[0]]
        assert left_out == 2
        keys = [row_of(events[1]).key, Key(1, "missing"), row_of(events[3]).key]
        assert [one.row.key for one in await store.bodies(keys)] == keys[::2]
        assert len(await store.turn_events(["t", "other"], micros(events[2].timestamp))) == 3
        await store.stop()
        with pytest.raises(NoEventStore):
            await store.page(Filter())

    run(write, events[:2] * 2, tmp_path / "r")
    run(read, [], tmp_path / "r")
    assert {path.name for path in (tmp_path / "r").glob("*.db")} == {
        "2026-12-23.db",
        "2026-12-24.db",
    }


def test_searched_text_has_no_special_characters():
    texts = ["100%", "a_b", "' OR 1=1 --", '"x" NEAR(y)*', "back\\slash", ":text ?1", "plain"]

    async def test(store):
        for text in [*texts, "%", "\\"]:
            rows, _ = await store.page(Filter(text=text))
            assert {row.summary for row in rows} == {one for one in texts if text in one}
        assert await store.page(Filter(seat="' OR 1=1 --", text="\0")) == ([], None)

    run(test, [event(summary=text) for text in texts])


def test_spend_is_summed_by_day_seat_model_and_the_work_item_of_the_turn():
    item = {"backend": "github", "id": "1", "key": "acme/app#1"}
    rounds = [
        {"model": "big", "input_tokens": 100, "output_tokens": 10, "cost_usd": 0.5},
        {"model": "small", "input_tokens": 7},
    ]
    phases = [
        event(types.AGENT_PHASE_COMPLETED, at=at, agent_role="dev", turn_id="t", rounds=rounds)
        for at in (NOON, NOON + timedelta(hours=1))
    ]
    start = event(at=NOON - timedelta(days=1), turn_id="t", work_item=item)

    async def test(store):
        for hours, times in ((24, 2), (1, 1)):
            sums = await store.spend(start.timestamp, NOON + timedelta(hours=hours))
            both = (2 * times, 107 * times, 10 * times, 0, NANO // 2 * times, times)
            assert set(sums) == {
                Sum("day", "2026-12-24", *both),
                Sum("seat", "dev", *both),
                Sum("work_item", "github acme/app#1", *both),
                Sum("model", "big", times, 100 * times, 10 * times, 0, NANO // 2 * times, 0),
                Sum("model", "small", times, 7 * times, 0, 0, 0, times),
            }

    run(test, [start, *phases, phases[0]])


@pytest.mark.real
def test_a_sum_that_is_out_of_time_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(store_module, "READ_S", -1)

    async def test(store):
        with pytest.raises(ReadTooSlow):
            await store.counts(Filter(), 1)

    run(test, [event()], tmp_path)
