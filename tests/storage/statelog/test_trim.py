"""What the trim removes and what holds it."""

import asyncio
from functools import partial

import pytest

from crewlet.common.chores import Chore, Chores
from crewlet.errors import StoreUnavailable
from crewlet.storage.statelog.retention.rows import RETENTION, Hold, LastBackup, now_us
from crewlet.storage.statelog.retention.trimmer import FIRST_PASS_S, Trimmer
from crewlet.storage.statelog.trim import NodePosition
from crewlet.testing.statelog.domain_tester import TESTER
from crewlet.testing.statelog.registers import MULTIPLY, NAME, OLD_REGISTERS, PURGE, SET, Key
from tests.storage.statelog.kept import DAY_S, beats, with_keepers
from tests.storage.statelog.replicas import BARRIER, STREAM, refused

pytestmark = pytest.mark.certifies(267)


@with_keepers
async def test_a_stopped_node_holds_the_floor_until_it_is_evicted(fleet):
    a, b = await fleet.nodes("ab")
    await a.add(3)
    await beats()
    await b.stop()
    await a.add(4)
    floor = await fleet.trim()
    assert (floor.seq, floor.term, fleet.first) == (3, "node b", 3)
    await a.replica.evict("b")
    floor = await fleet.trim()
    assert (floor.seq, floor.term, fleet.first) == (8, "node a", 8)


@with_keepers
async def test_a_singleton_that_never_lasts_a_minute_still_trims(fleet):
    a = await fleet.node("a")
    await a.add(3)
    await beats()
    trimmer = Trimmer(fleet.client.logs, fleet.rows, fleet.clock, min_age_days=0)
    chore = Chore("trim", partial(trimmer.trim, NAME, STREAM), 60, first_s=FIRST_PASS_S)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(Chores(fleet.clock).run(chore), 10)
    assert fleet.first == 3


@with_keepers
async def test_young_records_stay(fleet):
    a = await fleet.node("a")
    await a.add(2)
    await asyncio.sleep(100)
    await a.add(3)
    floor = await fleet.trim(min_age_days=60 / DAY_S)
    assert (floor.seq, floor.term, fleet.first) == (3, "min_age", 3)
    assert (await fleet.trim(min_age_days=7)).seq == 3  # the floor never falls


@with_keepers
async def test_the_wakes_a_hold_and_the_backup_each_hold_the_floor(fleet):
    async def cursor(domain):
        return (1, 2)

    a = await fleet.node("a")
    await a.add(9)
    await fleet.rows.hold(NAME, Hold(node="x", until_us=now_us(fleet.clock) + 30 * 10**6))
    assert ((await fleet.trim()).term, fleet.first) == ("hold of x", 1)
    assert ((await fleet.trim(wait_for_backup=True)).term, fleet.first) == ("backup", 1)
    assert ((await fleet.trim(cursor=cursor)).term, fleet.first) == ("wakes", 2)
    identity = a.replica.checkpoint.identity
    await fleet.rows.note_backup(NAME, LastBackup(identity=identity, generation=1, seq=5, at_us=0))
    assert ((await fleet.trim(wait_for_backup=True)).term, fleet.first) == ("backup", 5)


@pytest.mark.parametrize("term", ["positions", "holds", "backup", "wakes"])
@with_keepers
async def test_an_unreadable_term_blocks(fleet, term):
    async def cursor(domain):
        if term == "wakes":
            raise StoreUnavailable("no answer")

    a = await fleet.node("a")
    await a.add(3)
    await beats()
    keys = {"positions": f"position.{NAME}.x", "holds": f"hold.{NAME}.x"}
    await fleet.client.store.put(RETENTION, keys.get(term, f"backup.{NAME}"), b"\xff")
    floor = await fleet.trim(cursor=cursor, wait_for_backup=term == "backup")
    assert (floor.seq, floor.term, floor.blocked, fleet.first) == (0, term, True, 1)


@with_keepers
async def test_nothing_is_purged_unless_the_floor_is_published(fleet):
    async def fail(*args):
        raise StoreUnavailable("no answer")

    await (await fleet.node("a")).add(3)
    fleet.rows.publish = fail
    with pytest.raises(StoreUnavailable):
        await fleet.trim()
    assert fleet.first == 1


@with_keepers
async def test_a_node_that_registers_during_a_pass_loses_no_record(fleet):
    publish = fleet.rows.publish

    async def register_first(*args):
        row = NodePosition(node="new", identity="", generation=1, seq=0, applied_through=0)
        await fleet.rows.report(NAME, row)
        await publish(*args)

    await (await fleet.node("a")).add(3)
    fleet.rows.publish = register_first
    assert ((await fleet.trim()).seq, fleet.first) == (3, 1)
    new = await fleet.node("new")
    assert await new.get("a") == 3


@with_keepers
async def test_a_node_registers_before_it_first_follows(fleet):
    await fleet.node("a")
    seen, follow = [], type(fleet.client.logs).follow

    async def watched(self, *args):
        seen.append([row.node for row in await fleet.rows.positions(NAME)])
        return await follow(self, *args)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(type(fleet.client.logs), "follow", watched)
        await fleet.node("b")
    assert seen == [["a", "b"]]


@with_keepers
async def test_a_retained_record_stays_in_the_log_until_it_is_applied(fleet):
    a, old = await fleet.node("a"), await fleet.node("old", OLD_REGISTERS)
    await a.add(3)
    await a.write(MULTIPLY, "a", 5)
    await a.add(2, "b")
    assert ((await fleet.trim()).term, fleet.first) == ("node old", 3)
    upgraded = await fleet.restart(old)
    assert (await upgraded.get("a"), (await fleet.trim()).seq) == (15, 6)


@with_keepers
async def test_purged_barriers_are_no_loss_and_no_other_stream(fleet):
    a = await fleet.node("a")
    for _ in range(3):
        await a.get("a")
    await fleet.trim(min_age_days=7)
    assert await fleet.client.logs.last(STREAM, BARRIER) is not None  # they are younger than 60 s
    await asyncio.sleep(60)
    await fleet.trim(min_age_days=7)
    assert (fleet.first, fleet.log.state.bytes) == (4, 0)
    a = await fleet.restart(a)
    await a.add()
    await a.get("a")
    await asyncio.sleep(60)
    await fleet.trim(min_age_days=7)
    await a.stop()
    b = await fleet.node("b")  # no node could give it a copy
    assert await b.get("a") == 1
    assert await (await fleet.restart(a)).get("a") == 1


@with_keepers
async def test_an_only_node_that_was_off_for_a_month_comes_back_whole(fleet):
    a = await fleet.node("a")
    await a.get("a")
    await a.add(5)
    await a.get("a")
    await a.stop()  # before it has reported these records
    for _ in range(2):
        await asyncio.sleep(31 * DAY_S)
        a = await fleet.restart(a)
        assert (await fleet.trim(min_age_days=7)).seq == 6
        await beats()
        assert await a.get("a") == 5
        await a.stop()
    a = await fleet.restart(a)
    await a.add()
    assert await a.get("a") == 6


@pytest.mark.certifies(253)
@pytest.mark.parametrize(("mode", "first"), [("maintenance", 3), ("seal", 1)])
@with_keepers
async def test_a_node_in_a_mode_appends_nothing_and_seal_stops_the_trim(fleet, mode, first):
    a = await fleet.node("a")
    await a.add(3)
    a = await fleet.restart(a, mode=mode)
    await refused("maintenance", a.get("a"))
    await refused("broker_refused", a.write(SET, "a", 9))
    assert [await a.get("a", level) for level in ("stale", "consistent_prefix")] == [3, 3]
    assert await a.get("a", "session", min_position=a.replica.checkpoint.position) == 3
    await fleet.trim()
    assert (fleet.first, fleet.log.state.last) == (first, 3)


@with_keepers
async def test_an_unreadable_floor_refuses_after_one_heartbeat_and_clears_by_itself(fleet):
    a = await fleet.node("a")
    await a.add()
    await fleet.client.store.put(RETENTION, f"floor.{NAME}", b"[")
    await beats()
    assert await a.get("a") == 1
    await beats()
    await refused("floor_unknown", a.get("a", "stale"))
    await refused("floor_unknown", a.write(SET, "a", 9))
    await fleet.client.store.delete(RETENTION, f"floor.{NAME}")
    await asyncio.sleep(3)
    assert await a.get("a") == 1


@with_keepers
async def test_stale_reads_go_on_while_the_whole_broker_is_down(fleet):
    a = await fleet.node("a")
    await a.add()
    fleet.broker.down = True
    await beats(6)
    answer = await a.answer("a", "stale")
    assert (answer.value, answer.lag) == (1, None)
    fleet.broker.down = False


async def fail_an_append(fleet):
    """Use up a sequence without a record, as the server does on a full disk."""
    await fleet.client.logs.append(STREAM, BARRIER, b"")
    await fleet.client.logs.purge(STREAM, below=fleet.log.state.last + 1)


@pytest.mark.parametrize("case", ["one node", "two nodes", "twice", "the trim comes first"])
@with_keepers
async def test_a_failed_append_to_an_unused_log_is_no_loss(fleet, case):
    a, *_ = await fleet.nodes("ab" if case == "two nodes" else "a")
    await fail_an_append(fleet)
    if case == "the trim comes first":
        await Trimmer(fleet.client.logs, fleet.rows, fleet.clock).trim(NAME, STREAM)
    if case == "twice":
        await beats()
        await fail_an_append(fleet)
    await beats(2)
    await a.add(2)
    await fleet.trim(min_age_days=7)
    await a.stop()
    new = await fleet.node("new")
    assert new.replica.checkpoint.seq == fleet.log.state.last
    assert not new.keeper.verdict.finding


@pytest.mark.parametrize(
    ("case", "first", "unsaved"),
    [
        ("no backup", 1, False),
        ("a backup", 2, False),
        ("a second node", 6, False),
        ("an evicted second node", 1, False),
        ("nearly full", 6, True),
        ("a purge", 4, True),
    ],
)
@with_keepers
async def test_a_single_data_node_keeps_its_log_as_the_second_copy(fleet, case, first, unsaved):
    async def back_up(seq):
        made = LastBackup(identity=a.replica.checkpoint.identity, generation=1, seq=seq, at_us=0)
        await fleet.rows.note_backup(NAME, made)

    a, *_ = await fleet.nodes("ab" if "second" in case else "a")
    await a.add(3)
    if case == "a purge":
        await a.replica.write(PURGE, Key("a"), by=TESTER)
    await a.add(3, "b")
    if case == "a backup":
        await back_up(2)
    if "evicted" in case:
        await a.replica.evict("b")
    ceiling = fleet.log.state.bytes * (1.2 if case == "nearly full" else 2)
    await fleet.trim(wait_for_backup=None, ceiling=lambda *_: ceiling)
    await beats()
    assert (fleet.first, a.replica.unsaved) == (first, unsaved)
    await back_up(6)
    assert not (await fleet.trim(wait_for_backup=None)).unsaved
