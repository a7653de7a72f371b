"""Folding finished turns: what it leaves, what a crash or a slow node changes, and migration."""

import asyncio
import functools
import json
import random
from datetime import timedelta

import pytest

from actors.system import LoopClock, run_virtual
from crewlet.agents.conversation.memory.log_lines import lines_of
from crewlet.agents.conversation.transcripts.interrupted import INTERRUPTED
from crewlet.agents.conversation.transcripts.listing import (
    conversations_by_digest,
    logs_page,
    turns_page,
)
from crewlet.agents.conversation.transcripts.sweeper import Sweeper, erase_ended_turns
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.agents.conversation.transcripts.upgrade import MOVE_LOGS
from crewlet.broker.coordination.archive import OPEN_TURNS, TRANSCRIPTS
from crewlet.broker.coordination.store import CONVERSATIONS
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.errors import StoreUnavailable
from tests.agents.sessions import Seat, call, on_seat
from tests.agents.test_log import said, shown
from tests.end_to_end.commands import nats_server
from tests.upgrade.steps import run_step

pytestmark = [pytest.mark.slow, pytest.mark.certifies(400)]

DAY_S = 24 * 3600
STEPS = ("get", "create", "update", "put", "names", "following", "erase")


async def turn(seat, event, rounds=2, conversation="c1"):
    session = await seat.open(event, conversation=conversation)
    for number in range(rounds):
        await session.call(call("comment", text=f"{event} {number}"))
    await session.log.end(f"answer to {event}")
    seat.context.over = True
    return session


async def lines(seat, conversation="c1", limit=1000):
    rows, _ = await turns_page(seat.logs, "dev", conversation, limit)
    return list(lines_of(rows))


async def swept(seat):
    """Sweep as a node that has just started, and wait for the erasures."""
    sweeper = Sweeper(seat.logs, "n1", lambda handle: "n1")
    for _ in range(3):
        await sweeper.sweep()
        await asyncio.sleep(70)


async def migrated(seat):
    seat.format_2 = False
    seat.restart()
    await run_step(MOVE_LOGS, seat.store)


async def keys(seat):
    buckets = (CONVERSATIONS, OPEN_TURNS, TRANSCRIPTS)
    return [key for bucket in buckets for key in await seat.store.names(bucket, "")]


def die_at(store, step):
    """Die before or after a request, and at each later one. Returns a function that ends this."""
    left = [step]

    def watched(real):
        async def act(*args):
            left[0] -= 1
            result = await real(*args) if left[0] > 0 else None
            left[0] -= 1
            if left[0] <= 0:
                raise StoreUnavailable("the node died")
            return result

        return act

    for name in STEPS:
        setattr(store, name, watched(getattr(store, name)))

    def revive():
        for name in STEPS:
            delattr(store, name)
        return left[0] <= 0

    return revive


@on_seat
async def test_a_conversation_keeps_one_key_however_many_turns_and_rounds_it_had(seat):
    for number in range(5):
        await turn(seat, f"e{number}", rounds=11)
    before = await lines(seat)
    assert len(before) == 5 * 25
    await asyncio.sleep(70)
    assert await keys(seat) == [key_of("dev", "c1")]
    seat.restart()
    assert await lines(seat) == before
    assert (await seat.open("e4")).log.answer == "answer to e4"
    assert "answer to e3" in shown(await seat.open("next"))


@on_seat
async def test_a_turn_of_one_answer_takes_two_fenced_writes(seat):
    record, written = seat.store.record, []
    seat.store.record = lambda bucket, rows, fence: (
        written.append(rows) or record(bucket, rows, fence)
    )
    log = (await seat.open("a")).log
    await log.append(said("hello"), with_next=True)
    await log.end("hello")
    assert [type(rows).__name__ for rows in written] == ["NewRows"] * 2
    assert (await seat.open("a")).log.messages == log.messages


@on_seat
async def test_a_slow_attempt_does_not_overwrite_the_row_of_a_later_one(seat):
    slow, record, written = await seat.open("a"), seat.store.record, []
    await (await seat.open("a")).log.append(said("later"))
    await asyncio.sleep(31)
    seat.store.record = lambda bucket, rows, fence: (
        written.append(rows) or record(bucket, rows, fence)
    )
    with pytest.raises(StoreUnavailable):
        await slow.log.append(said("slow"))
    assert {type(rows) for rows in written} == {dict}


@pytest.mark.parametrize("format_2", [False, True], ids=["fold", "migration"])
def test_a_crash_at_any_request_loses_and_repeats_nothing(format_2):
    large = random.Random(1).randbytes(300_000).hex()

    async def fill(seat, step):
        await turn(seat, "a")
        await (await seat.open("b")).log.append(said(large if step % 8 == 0 else "b"))
        await turn(seat, "b")
        await seat.die_in(await seat.open("c"), call("comment", text="c"))
        return seat

    async def crash_at(step):
        before = await lines(await fill(Seat(), step))
        seat = await fill(Seat(format_2=format_2), step)
        seat.restart()
        revive = die_at(seat.store, step)
        for _ in range(2):
            try:
                await (migrated(seat) if format_2 else swept(seat))
            except StoreUnavailable:
                await asyncio.sleep(70)
        died = revive()
        await migrated(seat)
        assert await lines(seat) == before
        await swept(seat)
        assert await lines(seat) == before
        assert set(await keys(seat)) - {"dev.parts"} == {key_of("dev", "c1")}
        again = await seat.open("c")
        assert (await again.call(call("comment", text="c"))).unknown
        assert len(seat.board.effects) == 5 and "answer to b" in again.log.summary()
        return died

    step = 1
    while run_virtual(functools.partial(crash_at, step)):
        step += 3 if format_2 else 1  # most requests of a migration only read
    assert step > 20


@on_seat
async def test_a_turn_that_is_folded_while_it_runs_goes_on(seat):
    running = await seat.open("a")
    await running.call(call("comment", text="one"))
    await swept(seat)
    assert await keys(seat) == [key_of("dev", "c1")]
    await running.call(call("comment", text="two"))
    await running.log.end("done")
    await asyncio.sleep(5)
    await running.log.set_note("posted", "yes")  # after the fold, and before its erasure
    await asyncio.sleep(70)
    kinds = ["start", "events", *["begun", "succeeded"] * 2, "end", "note"]
    assert [line.kind for line in await lines(seat)] == kinds
    assert await keys(seat) == [key_of("dev", "c1")]


@on_seat
async def test_an_erasure_spares_the_rows_of_the_next_turn(seat):
    await turn(seat, "a")
    await asyncio.sleep(10)
    await seat.die_in(await seat.open("b"), call("comment"))
    await asyncio.sleep(70)
    assert (await (await seat.open("b")).call(call("comment"))).unknown


@on_seat
async def test_a_reader_with_an_outdated_last_segment_still_finds_the_rows(seat):
    await turn(seat, "a")
    await asyncio.sleep(70)
    get, outdated = seat.store.get, await seat.store.get(TRANSCRIPTS, key_of("dev", "c1"))
    await turn(seat, "b")
    await asyncio.sleep(25)

    async def from_a_deposed_leader(bucket, key):
        return outdated if bucket.history else await get(bucket, key)

    seat.store.get = from_a_deposed_leader
    assert (await seat.open("b")).log.answer == "answer to b"


@pytest.mark.certifies(401)
@on_seat
async def test_a_turn_that_was_unfinished_at_the_migration_goes_on(seat):
    seat.format_2 = True
    await turn(seat, "a")
    await (await seat.open("b")).call(call("comment", text="late"))
    await migrated(seat)
    await turn(seat, "b", rounds=1)  # its rerun, in the new format
    before = await lines(seat)
    assert [line.position for line in before] == list(range(1, 15))
    await swept(seat)
    assert await lines(seat) == before and await keys(seat) == [key_of("dev", "c1")]


@pytest.mark.certifies(401)
@on_seat
async def test_a_migration_keeps_unknown_rows_and_the_age_of_each_turn(seat):
    seat.format_2 = True
    await turn(seat, "expired")
    await asyncio.sleep(20 * DAY_S)
    session = await turn(seat, "kept")
    later = b'{"row":"of_a_later_version","n":1}'
    await seat.store.create(CONVERSATIONS, f"dev.rows.{session.log.id}.15", later)
    await asyncio.sleep(15 * DAY_S)
    await migrated(seat)
    assert [line.position for line in await lines(seat)] == list(range(8, 15))
    (span,) = [one async for one in (await seat.logs.reader("dev", "c1")).turns()]
    assert bytes(span.rows[-1]) == later and await seat.store.names(CONVERSATIONS, "") == []
    await asyncio.sleep(15 * DAY_S)
    assert await keys(seat) == []


@pytest.mark.certifies(402, 2700)
@on_seat
async def test_the_retention_ends_finished_turns_and_spares_unfinished_ones(seat):
    seat.restart(timedelta(hours=2))
    await turn(seat, "a")
    for conversation in ("unfinished", "superseded"):
        await seat.die_in(await seat.open("b", conversation=conversation), call("comment"))
    await swept(seat)
    await turn(seat, "c", conversation="superseded")
    await asyncio.sleep(100 * DAY_S)
    assert await erase_ended_turns(seat.store, {"b"}, now()) >= {"b"}
    assert await lines(seat) == []
    assert "answer to c" not in str(await lines(seat, "superseded"))
    for conversation in ("unfinished", "superseded"):
        again = await seat.open("b", conversation=conversation)
        assert (await again.call(call("comment"))).unknown
        await again.log.end("done")
    await asyncio.sleep(70)
    assert await seat.store.names(INTERRUPTED, "") == []
    assert "done" in str(await lines(seat, "superseded"))


@pytest.mark.certifies(402)
@pytest.mark.parametrize("stops_after_s", [0, 10], ids=["before the fold", "before the erasure"])
def test_a_finished_turn_expires_while_its_node_is_off(stops_after_s):
    @on_seat
    async def test(seat):
        await turn(seat, "a")
        await asyncio.sleep(stops_after_s)
        seat.restart()
        await asyncio.sleep(29 * DAY_S)
        assert "answer to a" in str(await lines(seat))
        await asyncio.sleep(2 * DAY_S)
        assert await lines(seat) == []
        assert (await seat.open("a")).log.answer == "answer to a"  # it was never acknowledged
        await swept(seat)
        assert await keys(seat) == []

    test()


@pytest.mark.certifies(2700)
@on_seat
async def test_the_rows_of_a_turn_outlast_a_node_that_dies_before_their_fold(seat):
    await seat.die_in(await seat.open("b"), call("comment"))
    await asyncio.sleep(400 * DAY_S)
    assert await erase_ended_turns(seat.store, set(), now()) >= {"b"}
    assert (await (await seat.open("b")).call(call("comment"))).unknown


@pytest.mark.certifies(2700)
@on_seat
async def test_an_interrupted_turn_without_open_work_lasts_as_a_finished_one(seat):
    seat.restart(timedelta(days=2))
    await seat.die_in(await seat.open("b"), call("comment"))
    await swept(seat)
    await asyncio.sleep(DAY_S)
    assert await erase_ended_turns(seat.store, set(), now()) >= {"b"}  # its cancel must stay
    await asyncio.sleep(2 * DAY_S)
    assert await erase_ended_turns(seat.store, set(), now()) == set()
    assert await lines(seat) == []


def now():
    return LoopClock(asyncio.get_running_loop()).now()


async def all_pages(seat, limit):
    found, cursor = [], ""
    while True:
        rows, cursor = await logs_page(seat.logs, "dev", limit, cursor)
        assert len(rows) <= limit
        found += [row.conversation for row in rows]
        if not cursor:
            return found


class PlainStore:
    """It has only the methods of `Store`."""

    def __init__(self, store):
        for name in ("get", "create", "update", "put", "delete", "list", "watch", "record"):
            setattr(self, name, getattr(store, name))


@on_seat
async def test_a_plain_store_keeps_large_turns_and_ends_them_with_the_retention(seat):
    inner, seat.store = seat.store, PlainStore(seat.store)
    large = said(random.Random(1).randbytes(400_000).hex())
    for event in "abc":
        await (await seat.open(event)).log.append(large)
        await turn(seat, event)
    before = await lines(seat)
    await swept(seat)
    assert not await inner.list(OPEN_TURNS) and await lines(seat) == before
    assert json.dumps(large) in shown(await seat.open("c"))
    await asyncio.sleep(31 * DAY_S)
    assert await lines(seat) == []


@pytest.mark.certifies(403)
@pytest.mark.parametrize("is_plain", [False, True])
@pytest.mark.parametrize("format_2", [False, True])
def test_pages_have_each_log_and_each_turn_once(format_2, is_plain):
    async def main():
        seat, names = Seat(format_2=format_2), [f"c{n}" for n in range(12)]
        seat.store = PlainStore(seat.store) if is_plain else seat.store
        for number, name in enumerate([*names, *["c3"] * 50]):
            await turn(seat, f"e{number}", 0, name)
            await asyncio.sleep(10)
        await asyncio.sleep(70)
        await migrated(seat)
        await seat.open("running", conversation="c5")
        expected = ["c5", "c3", *(one for one in reversed(names) if one not in ("c3", "c5"))]
        for limit in (1, 2, 5, 100):
            assert await all_pages(seat, limit) == expected
        positions, before = [], 0
        while not positions or before:
            rows, before = await turns_page(seat.logs, "dev", "c3", 7, before)
            assert len(rows) <= 21
            positions = [position for position, _ in rows] + positions
        assert positions == list(range(1, 51 * 3 + 1))
        for name in ("c3", "c5"):
            digest = key_of("dev", name).split(".")[1]
            assert await conversations_by_digest(seat.logs, "dev", digest) == {name}

    run_virtual(main)


@pytest.mark.certifies(403)
@on_seat
async def test_a_page_of_logs_reads_little_of_a_large_store(seat):
    for number in range(120):
        await turn(seat, "a", 0, f"c{number}")
    await asyncio.sleep(70)
    following, asked = seat.store.following, []
    seat.store.following = lambda *args: asked.append(args) or following(*args)
    rows, cursor = await logs_page(seat.logs, "dev", 10)
    assert len(rows) == 10 and cursor and len(asked) < 100


@pytest.mark.real
def test_a_real_server_keeps_one_subject_for_a_conversation(tmp_path, monkeypatch):
    monkeypatch.setattr("crewlet.agents.conversation.transcripts.service.ERASE_AFTER_S", 0)
    monkeypatch.setattr("crewlet.agents.conversation.transcripts.service.PACK_AFTER_S", 0)
    large = said(random.Random(1).randbytes(400_000).hex())

    async def main(url):
        broker = JetStreamBroker(Address((url,), name="n1"))
        await broker.start()
        try:
            seat = Seat(broker.store, format_2=True)
            await turn(seat, "old")
            await migrated(seat)
            await (await seat.open("new")).log.append(large)
            await turn(seat, "new")
            await turn(seat, "other", conversation="c2")
            await seat.logs.idle()  # without its delay, an erasure could overtake the read
            before = await lines(seat)
            sweeper = Sweeper(seat.logs, "n1", lambda handle: "n1")
            while len(found := await keys(seat)) > 3:
                await sweeper.sweep()
            assert set(found) == {key_of("dev", "c1"), key_of("dev", "c2"), "dev.parts"}
            assert await lines(seat) == before and len(before) == 15
            assert sorted(await all_pages(seat, 1)) == ["c1", "c2"]
            assert json.dumps(large) in shown(await seat.open("new"))
        finally:
            await seat.logs.stop()
            await broker.stop()

    with nats_server(tmp_path) as url:
        asyncio.run(main(url))
