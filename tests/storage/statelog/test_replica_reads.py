"""The four levels, barriers, bounds and the order of refusals."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet.broker.logs import Appended, LogEntry, LogState
from crewlet.storage.statelog import reads
from crewlet.storage.statelog.answers import Freshness, Lag
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.progress import Progress
from crewlet.storage.statelog.reads import Health
from crewlet.storage.statelog.refusals import BadParams
from crewlet.testing.statelog.registers import BUMP, MULTIPLY, OLD_REGISTERS, SET
from tests.storage.statelog.replicas import BARRIER, STREAM, refused, settle, with_fleet

LEVELS = ("linearizable", "session", "stale", "consistent_prefix")
START = Position(STREAM, 1, 0)


async def slow_ack(send):
    ack = await send()
    await asyncio.sleep(1)
    return ack


@pytest.mark.certifies(222, 228, 240, 242)
@with_fleet
async def test_each_level_names_itself_and_the_position_of_the_write(fleet):
    a, b = await fleet.nodes("ab")
    written = await a.write(SET, "k", 5)
    assert str(written.position) == f"{STREAM}@1:1"
    for level in LEVELS:
        answer = await b.answer("k", level, min_position=Position.parse(str(written.position)))
        assert (answer.value, answer.level, answer.position) == (5, level, written.position)
        assert answer.lag == (None if level == "consistent_prefix" else Lag(0, 0.0))


@pytest.mark.certifies(223)
@with_fleet
async def test_a_linearizable_read_waits_for_what_was_written_before_it(fleet):
    a, b = await fleet.nodes("ab")
    b.link.hold()
    await a.write(SET, "k", 5)
    assert await b.get("k", "stale") is None
    await refused("behind", b.get("k"))
    asyncio.get_running_loop().call_later(1, b.link.release)
    assert await b.get("k") == 5


@with_fleet
async def test_an_idle_node_reads_right_after_the_acknowledgement(fleet):
    a = await fleet.node("a")
    await a.write(SET, "k", 5)
    a.link.hold()
    began = fleet.clock.monotonic()
    assert [await a.get("k") for _ in range(3)] == [5, 5, 5]
    assert (fleet.clock.monotonic(), a.replica.checkpoint.seq) == (began, 1)


def test_an_acknowledgement_fills_only_its_own_hole_and_none_after_a_doubt():
    progress = Progress(BARRIER)
    state = LogState(first=1, last=0, bytes=0, max_bytes=1, identity="x")
    progress.follow(state, 0)
    progress.acknowledge(2, progress.epoch)
    assert progress.reached == 0
    progress.hear([LogEntry(1, "record", b"", 0)], 0, 0)
    assert progress.reached == 0
    progress.commit(1, 0.1)
    assert progress.reached == 2
    assert not progress.hear([LogEntry(2, "record", b"", 0)], 0, 0)
    before = progress.epoch
    progress.restart(1)
    progress.follow(state, 0)
    progress.acknowledge(2, before)
    assert progress.reached == 1


@pytest.mark.certifies(224)
@with_fleet
async def test_readers_share_only_a_barrier_that_was_sent_after_they_arrived(fleet):
    a, b = await fleet.nodes("ab")
    b.link.on_append = slow_ack
    early = [asyncio.create_task(b.get("k")) for _ in range(50)]
    await settle()
    b.link.hold()
    await a.write(SET, "k", 5)
    late = [asyncio.create_task(b.get("k")) for _ in range(50)]
    early.pop(0).cancel()
    assert await asyncio.gather(*early) == [None] * 49
    asyncio.get_running_loop().call_later(1.5, b.link.release)
    assert await asyncio.gather(*late) == [5] * 50
    assert len(b.link.appends) == 2


@pytest.mark.certifies(225)
@with_fleet
async def test_a_barrier_has_no_message_id_and_a_duplicate_proves_nothing(fleet):
    a = await fleet.node("a")
    await a.get("k")
    assert [(one.subject, one.message_id) for one in fleet.log.entries] == [(BARRIER, "")]

    async def duplicate(send):
        return Appended((await send()).seq, duplicate=True)

    a.link.on_append = duplicate
    await refused("broker_refused", a.get("k"))


@pytest.mark.certifies(226, 227)
@with_fleet
async def test_the_weaker_levels_make_no_broker_call(fleet):
    a = await fleet.node("a")
    written = await a.write(SET, "k", 5)
    a.link.calls.clear()
    for level in LEVELS[1:]:
        assert await a.get("k", level, min_position=written.position) == 5
    assert a.link.calls == []


@pytest.mark.certifies(226, 239, 241, 249)
@with_fleet
async def test_an_invalid_request_is_refused_before_the_state_of_the_node(fleet):
    a = await fleet.node("a")
    a.replica.set_floor(None)
    for level, freshness, text in [
        ("session", {}, "min_position.*linearizable.*max_lag_seq"),
        ("stale", {"min_position": Position("OTHER", 1, 1)}, "another log"),
        ("linearizable", {"max_lag_seq": 5}, "bound a read at stale"),
        ("consistent_prefix", {"max_lag_seconds": 1.0}, "bound a read at stale"),
        ("stale", {"max_lag_seconds": float("nan")}, "or more"),
        ("stale", {"max_lag_seq": -1}, "or more"),
    ]:
        with pytest.raises(BadParams, match=text):
            await a.get("k", level, **freshness)


@pytest.mark.certifies(226, 240, 244)
@pytest.mark.parametrize("level", LEVELS)
@with_fleet
async def test_a_position_that_is_not_reached_in_two_seconds_is_behind(fleet, level):
    a = await fleet.node("a")
    began = fleet.clock.monotonic()
    refusal = await refused("behind", a.get("k", level, min_position=Position(STREAM, 1, 9)))
    assert (fleet.clock.monotonic() - began, refusal.retry_after_s) == (pytest.approx(2), 4)


@pytest.mark.certifies(228, 238, 239)
@with_fleet
async def test_the_bound_is_checked_against_the_lag_after_the_wait(fleet):
    a, b = await fleet.nodes("ab")
    b.link.hold()
    for _ in range(5):
        written = await a.write(BUMP, "k")
    await b.beat()
    assert (await b.answer("k", "stale")).lag == Lag(5, None)
    assert await b.get("k", "stale", max_lag_seq=5) is None
    await refused("too_stale", b.get("k", "stale", max_lag_seq=4))
    asyncio.get_running_loop().call_later(1, b.link.release)
    answer = await b.answer("k", "stale", max_lag_seq=1, min_position=written.position)
    assert (answer.value, answer.lag) == (5, Lag(0, 0.0))


@pytest.mark.certifies(238, 244)
def test_the_seconds_of_a_lag_come_from_the_drain_rate():
    progress = Progress(BARRIER)
    progress.follow(LogState(first=1, last=0, bytes=0, max_bytes=1, identity="x"), 0)
    progress.hear([LogEntry(seq, "record", b"", 0) for seq in range(1, 11)], 700, 0)
    progress.commit(10, 0.1)
    lag = progress.lag(1)
    assert (lag.records, lag.seconds) == (700, pytest.approx(7))
    assert Health(position=START, reached=0, lag=lag).drain_s == lag.seconds
    assert reads.too_stale(Freshness(max_lag_seconds=6.9, max_lag_seq=900), lag)
    assert not reads.too_stale(Freshness(max_lag_seconds=7.1), lag)


@with_fleet
async def test_the_lag_is_unknown_after_two_missed_heartbeats(fleet):
    a = await fleet.node("a")
    await asyncio.sleep(36)
    assert (await a.answer("k", "stale")).lag is None
    await refused("too_stale", a.get("k", "stale", max_lag_seq=100))
    await a.beat()
    assert (await a.answer("k", "stale", max_lag_seq=100)).lag == Lag(0, 0.0)


@with_fleet
async def test_purged_barriers_are_no_lag_and_no_loss(fleet):
    a = await fleet.node("a")
    for value in (1, 2):
        await a.get("k")
        await a.write(SET, "k", value)
    await a.get("k")
    fleet.log.purge(99, BARRIER)
    b = await fleet.node("b")
    await b.beat()
    answer = await b.answer("k", "stale")
    assert (answer.value, answer.lag) == (2, Lag(0, 0.0))
    assert await b.get("k") == 2


@pytest.mark.certifies(249, 250)
def test_the_order_of_refusals():
    faults = [
        ("evicted", {"evicted": True}),
        ("floor_unknown", {"floor": None}),
        ("below_floor", {"below_floor": True}),
        ("wrong_stream", {"wrong_stream": "x"}),
        ("stalled", {"stalled": "x"}),
        ("deferred_scope_unknown", {"scope_unknown": True}),
        ("maintenance", {"mode": "seal"}),
    ]
    health = Health(position=START, reached=0)
    for code, fields in reversed(faults):
        health = replace(health, **fields)
        assert reads.plan(Freshness(level="linearizable"), health).code == code
    prefix, stalled = (
        Freshness(level="consistent_prefix"),
        Health(position=START, reached=4, halted="x"),
    )
    assert reads.plan(prefix, replace(stalled, floor=5)) == reads.Serve()
    assert reads.plan(prefix, replace(stalled, floor=6)).code == "stalled"
    assert reads.plan(prefix, replace(stalled, floor=6, halted="")).code == "behind"


@pytest.mark.certifies(249, 264)
@with_fleet
async def test_what_happens_during_the_wait_is_seen_after_it(fleet):
    a, old = await fleet.node("a"), await fleet.node("old", OLD_REGISTERS)
    for code, act in (("deferred", a.write(MULTIPLY, "k")), ("evicted", a.replica.evict("old"))):
        position = Position(STREAM, 1, fleet.log.last + 1)
        key = "k" if code == "deferred" else "other"
        read = asyncio.create_task(refused(code, old.get(key, "session", min_position=position)))
        await settle()
        await act
        await read


@pytest.mark.certifies(251)
@with_fleet
async def test_no_quorum_and_no_answer_are_different_refusals(fleet):
    a = await fleet.node("a")
    fleet.broker.logs.quorum = False
    await refused("no_quorum", a.get("k"))
    fleet.broker.down = True
    await refused("broker_unreachable", a.get("k"))
    assert await a.get("k", "stale") is None


@pytest.mark.certifies(227, 252)
@with_fleet
async def test_a_full_or_sealed_log_costs_only_linearizable_reads(fleet):
    a = await fleet.node("a")
    written = await a.write(SET, "k", 5, padding="x" * 1000)
    await a.link.set_capacity(STREAM, fleet.log.bytes + 10)
    await refused("log_full", a.get("k"))
    await a.link.set_capacity(STREAM, 2**30)
    fleet.broker.logs.seal(STREAM)
    assert "sealed" in (await refused("broker_refused", a.get("k"))).detail
    for level in LEVELS[1:]:
        assert await a.get("k", level, min_position=written.position) == 5


@with_fleet
async def test_a_stop_answers_the_waiting_readers(fleet):
    a = await fleet.node("a")
    a.link.on_append = slow_ack
    readers = []
    for level in ("linearizable", "linearizable", "session"):
        read = a.get("k", level, min_position=Position(STREAM, 1, 9))
        readers.append(asyncio.create_task(refused("stalled", read)))
        await settle()
    await a.replica.stop()
    await asyncio.gather(*readers)
    assert fleet.clock.monotonic() < 0.1
