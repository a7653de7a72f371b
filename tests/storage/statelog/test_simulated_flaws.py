"""Flaws that the simulation and its invariants exposed, each reduced to one case."""

import asyncio
from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.storage.statelog.copy import transaction
from crewlet.storage.statelog.copy.decisions import EVICT
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.own_records import Eviction, Generation
from crewlet.storage.statelog.position import NEVER
from crewlet.testing.statelog import DomainTester
from crewlet.testing.statelog.registers import PURGE, REGISTERS, SET, Amount, Key
from tests.storage.statelog.replicas import refused, settle, with_fleet
from tests.storage.statelog.test_fold import evict, generation_record, offer


@pytest.mark.parametrize("readmitted", [False, True])
def test_a_copy_stops_at_the_re_anchor_of_a_node_that_was_evicted(readmitted):
    copy = DomainTester(REGISTERS)
    evict(copy, "tester")
    if readmitted:
        evict(copy, "tester", evicted=False)
    before = copy.position
    record = replace(generation_record(copy, Generation(2, NEVER)), seen=NEVER)
    assert offer(copy, record).foreign
    assert copy.position == before


@pytest.mark.parametrize(("command", "args"), [(PURGE, Key("a")), (EVICT, Eviction("b", True))])
def test_a_record_at_which_a_copy_halts_does_not_expire_its_ledger(command, args):
    copy = DomainTester(REGISTERS)
    copy.write(SET, Amount("a"))
    digest = copy.digest()
    copy.now += timedelta(days=40)
    assert offer(copy, replace(copy.propose(command, args), v=9)).halted
    assert copy.digest() == digest


@with_fleet
async def test_a_slow_attempt_has_no_effect_after_its_repeat_was_answered_unchanged(fleet):
    slow, other = await fleet.nodes("ab")
    op_id, gate = fleet.op_id(), asyncio.Event()

    async def after_the_gate(send):
        await gate.wait()
        return await send()

    slow.link.on_append = after_the_gate
    first = asyncio.create_task(slow.write(SET, "a", 5, op_id=op_id))
    await settle()
    await other.write(SET, "a", 5)
    assert (await other.write(SET, "a", 5, op_id=op_id)).outcome == "unchanged"
    await other.write(SET, "a", 7)
    gate.set()
    with pytest.raises(Rejected, match="use a new id"):
        await first
    assert await other.get("a") == 7


@pytest.mark.certifies(257)
@pytest.mark.parametrize("lags", [False, True])
@with_fleet
async def test_a_request_that_a_frozen_node_reads_after_its_repeat_undoes_nothing(fleet, lags):
    frozen, other = await fleet.nodes("ab")
    op_id = fleet.op_id()
    if lags:
        frozen.link.hold()
    await other.write(SET, "a", 5)
    assert (await other.write(SET, "a", 5, op_id=op_id)).outcome == "unchanged"
    await other.write(SET, "a", 7)
    await settle()
    late = asyncio.create_task(frozen.write(SET, "a", 5, op_id=op_id))
    await settle()
    if lags:
        frozen.link.release()
    with pytest.raises(Rejected, match="use a new id"):
        await late
    assert await other.get("a") == 7
    assert (await other.write(SET, "a", 5)).outcome == "applied"


@with_fleet
async def test_a_read_that_sees_its_own_eviction_before_the_applier_reports_it_is_refused(fleet):
    evicted, other = await fleet.nodes("ab")
    evicted.link.hold()
    await other.replica.evict("a")
    transaction.apply_batch(evicted.file.db, REGISTERS, fleet.log.entries[-1:])  # the writer thread
    await refused("evicted", evicted.get("a", "stale"))


@with_fleet
async def test_a_restore_between_the_check_and_the_follower_is_found(fleet):
    a = await fleet.node("a")
    await a.write(SET, "kept", 1)
    backup = fleet.broker.logs.copy(REGISTERS.stream)
    await a.write(SET, "lost", 1)
    follow = a.link.follow

    async def after_a_restore(*args):
        a.link.follow = follow
        await asyncio.sleep(1)
        fleet.broker.logs.restore(backup)
        b = await fleet.node("b")
        for key in ("other", "later"):
            await b.write(SET, key, 1)
        return await follow(*args)

    a.link.follow = after_a_restore
    fleet.broker.logs.interrupt()
    await asyncio.sleep(10)
    assert a.replica.checkpoint.seq == 2
    await refused("wrong_stream", a.get("later", "stale"))
