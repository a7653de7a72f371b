"""Properties of the merges over seeded random fleets, with ties, duplicates and cut replies."""

import random
from collections import Counter
from fnmatch import fnmatchcase

import pytest

from actors.system import run_virtual
from crewlet.events import types
from crewlet.storage.event_store.rows import Key, micros, moment, row_of
from crewlet.storage.history.arguments import (
    ById,
    ConversationsArgs,
    EventsArgs,
    SeriesArgs,
    SpendArgs,
    TurnsArgs,
)
from crewlet.storage.history.merge import merge_pages
from crewlet.storage.history.wire import MAX_REPLY_BYTES, NO_BODY
from tests.storage.history.fleets import SECOND, Fleet, random_attempts, random_events, walk

SEEDS = pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(6), id="few"),
        pytest.param(range(6, 70), id="many", marks=pytest.mark.long),
    ],
)


def for_each(seeds, test) -> None:
    async def main() -> None:
        for seed in seeds:
            try:
                await test(random.Random(seed))
            except AssertionError as error:
                error.add_note(f"seed {seed}")
                raise

    run_virtual(main)


def random_fleet(rng: random.Random) -> Fleet:
    size = rng.randint(2, 4)
    return Fleet(size, [rng.choice((1, 900, 10**6)) for _ in range(size)])


@pytest.mark.certifies(193)
def test_a_walk_sees_each_key_once_wherever_the_nodes_stop() -> None:
    for seed in range(600):
        rng = random.Random(seed)
        keys = [Key(rng.randrange(5), rng.choice("abcd")) for _ in range(15)]
        nodes = [sorted(set(rng.sample(keys, rng.randrange(9))), reverse=True) for _ in range(3)]
        seen, before, limit = [], Key(9, ""), rng.randint(1, 5)
        while before is not None:
            pages = []
            for node in nodes:
                older, count = [key for key in node if key < before], rng.randint(1, limit)
                pages.append((older[:count], older[count - 1] if len(older) > count else None))
            page, before = merge_pages(pages, lambda key: key, limit)
            assert (page, before) == merge_pages(pages[::-1], lambda key: key, limit)
            seen += page
        assert seen == sorted({key for node in nodes for key in node}, reverse=True), seed


@SEEDS
@pytest.mark.certifies(187, 193, 197)
def test_a_walk_over_cut_replies_has_each_matching_event_once(seeds) -> None:
    async def test(rng: random.Random) -> None:
        fleet = random_fleet(rng)
        events = random_events(fleet, rng, 20)
        for event in events:
            for node in rng.sample(sorted(fleet.stores), rng.choice((1, 1, 2))):
                fleet.add(node, event)
        seat, type = rng.choice(("", "dev")), rng.choice(("*", "seat_*", "seat_paused"))
        rows = (row_of(event) for event in events if fnmatchcase(event.type, type))
        wanted = sorted((row.key for row in rows if seat in ("", row.seat)), reverse=True)
        args = EventsArgs(seat=seat, type=type, limit=rng.randint(1, 7))
        assert [row.key for row in await walk(fleet.history.events, args)] == wanted
        assert [each.row.key for each in await walk(fleet.history.details, args)] == wanted
        assert [e.row.key for e in (await fleet.history.details(args, 9)).rows] == wanted[:9]

    for_each(seeds, test)


@SEEDS
@pytest.mark.certifies(194)
def test_the_bars_count_exactly_the_rows_of_whole_steps_up_to_the_instant(seeds) -> None:
    async def test(rng: random.Random) -> None:
        fleet = random_fleet(rng)
        events = random_events(fleet, rng, 20)
        for event in (*events, fleet.event("from a fast clock", -0.001)):
            fleet.add(rng.choice(sorted(fleet.stores)), event)
        since, step_s = fleet.now - rng.randrange(20, 90) * SECOND, rng.choice((1, 5, 13))
        series = await fleet.history.series(SeriesArgs(since=moment(since), step_s=step_s))
        counts, failures = Counter(), Counter()
        for row in map(row_of, events):
            if (start := micros(row.at) - micros(row.at) % (step_s * SECOND)) >= since:
                counts[start] += 1
                failures[start] += row.failed
        assert {micros(bar.at): bar.count for bar in series.bars if bar.count} == counts
        assert {micros(bar.at): bar.failed for bar in series.bars if bar.failed} == +failures

    for_each(seeds, test)


@SEEDS
@pytest.mark.certifies(195)
def test_turns_that_are_split_over_nodes_equal_the_same_turns_on_one(seeds) -> None:
    async def test(rng: random.Random) -> None:
        split, one = random_fleet(rng), Fleet(1)
        attempts = random_attempts(one, rng, 7)
        for events in attempts:
            split.add(rng.choice(sorted(split.stores)), *events)
            one.add("n0", *events)
        rng.shuffle(split.members)
        limit, since = rng.randint(1, 4), moment(one.now - 320 * SECOND)
        for wanted in ({}, {"failed": True}, {"seat": "dev", "since": since}):
            whole = await one.history.turns(TurnsArgs(**wanted))
            paged = await walk(split.history.turns, TurnsArgs(limit=limit, **wanted))
            assert paged == list(whole.rows)
        turns = (await one.history.turns(TurnsArgs())).rows
        assert sorted(turn.id for turn in turns) == [f"t{n}" for n in range(7)]
        assert (await split.history.turn(ById(turns[0].id))).summary == turns[0]

        conversations = await walk(split.history.conversations, ConversationsArgs(limit=limit))
        assert conversations == list((await one.history.conversations(ConversationsArgs())).rows)
        assert len(conversations) == len({turn.conversation for turn in turns} - {""})
        for row in conversations:
            own = [turn for turn in turns if turn.conversation == row.key]
            assert (row.turns, row.tokens) == (len(own), sum(turn.tokens for turn in own))

        spend, whole = await split.history.spend(SpendArgs()), await one.history.spend(SpendArgs())
        assert spend.total == whole.total
        assert spend.total.tokens == sum(turn.tokens for turn in turns)
        assert spend.total.cost_usd == len(attempts) / 10
        assert sum(group.tokens for group in spend.by_model) == spend.total.tokens
        assert spend.by_seat == whole.by_seat or not spend.coverage.complete

    for_each(seeds, test)


@pytest.mark.certifies(197)
def test_large_events_shorten_a_page_and_lose_their_bodies_in_a_trace() -> None:
    async def test(_: random.Random) -> None:
        fleet = Fleet(2)
        fleet.add("n1", *(fleet.event(f"e{n}", n, text="x" * 400_000) for n in range(3)))
        page = await fleet.history.details(EventsArgs())
        assert [each.row.id for each in page.rows] == ["e0", "e1"] and page.cursor
        trace = await fleet.history.trace(ById("a" * 32))
        assert sorted(each.event == NO_BODY for each in trace.rows) == [False, False, True]
        assert fleet.largest_reply <= MAX_REPLY_BYTES
        fleet.add("n1", fleet.event("big", 9, text="x" * 2 * MAX_REPLY_BYTES))
        assert len((await fleet.history.event(ById("big"))).event) > 2 * MAX_REPLY_BYTES

    for_each([0], test)


@pytest.mark.certifies(197)
def test_a_long_trace_keeps_its_beginning_and_its_end() -> None:
    async def test(_: random.Random) -> None:
        fleet = Fleet(2)
        for n in range(520):
            fleet.add("n0" if n % 50 == 0 else "n1", fleet.event(str(n), 600 - n))
        trace = await fleet.history.trace(ById("a" * 32))
        assert [int(each.row.id) for each in trace.rows] == [*range(250), *range(270, 520)]
        assert trace.omitted == 20

    for_each([0], test)


def test_the_wait_between_two_attempts_is_no_working_time() -> None:
    async def test(_: random.Random) -> None:
        fleet, turn = Fleet(2), {"turn_id": "t", "agent_role": "dev"}
        for node, ago, outcome in (("n0", 800, "suspend"), ("n1", 20, "ack")):
            start = fleet.event(f"s{ago}", ago, types.AGENT_TURN_STARTED, resumed=ago < 99, **turn)
            end = fleet.event(
                f"e{ago}", ago - 3, types.AGENT_TURN_COMPLETED, outcome=outcome, **turn
            )
            fleet.add(node, start, end)
        (row,) = (await fleet.history.turns(TurnsArgs())).rows
        assert (row.duration_s, row.worked_s) == (783, 6)

    for_each([0], test)


def test_a_turn_without_an_end_is_running_and_shows_its_open_phase() -> None:
    async def test(_: random.Random) -> None:
        fleet, turn = Fleet(2), {"turn_id": "t", "agent_role": "dev"}
        fleet.add("n0", fleet.event("task", 9, types.TASK_ASSIGNED, text="fix it"))
        fleet.add("n1", fleet.event("s", 8, types.AGENT_TURN_STARTED, triggers=["task"], **turn))
        fleet.add("n1", fleet.event("p", 7, types.AGENT_PHASE_STARTED, phase="plan", **turn))
        found = await fleet.history.turn(ById("t"))
        assert (found.summary.outcome, found.summary.ended_at) == ("running", None)
        assert [each.text for each in found.input] == ["fix it"]
        assert [(phase.name, phase.duration_s) for phase in found.phases] == [("plan", None)]
        for id, kinds in (("t", ("turn",)), ("p", ("event",)), ("dev", ("seat",)), ("?", ())):
            assert (await fleet.history.find(ById(id))).kinds == kinds

    for_each([0], test)
