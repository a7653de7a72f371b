"""A write to a state log claims no more than its node knows, whatever happens during the call."""

import asyncio
from datetime import timedelta

import apsw
import pytest
from msgspec.structs import replace

from crewlet.broker.logs import Appended, LogFull, LogUnreachable, WrongSequence
from crewlet.storage.statelog.copy import writer
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.storage.statelog.refusals import BadParams
from crewlet.storage.statelog.sqlite import store
from crewlet.testing.statelog.registers import ADD, BUMP, SET
from tests.storage.statelog.replicas import BARRIER, STREAM, refused, settle, with_fleet


@with_fleet
async def test_a_write_that_loses_each_race_gives_up_and_has_no_effect(fleet):
    a, b = await fleet.nodes("ab")

    async def overtaken(send):
        await b.write(ADD, "k")
        await asyncio.sleep(1.5)
        return await send()

    a.link.on_append = overtaken
    assert "other writes" in (await refused("behind", a.write(ADD, "k"))).detail
    assert await b.get("k") == 7


@with_fleet
async def test_an_acknowledgement_from_a_shorter_log_confirms_nothing(fleet):
    a = await fleet.node("a")
    await a.write(BUMP, "k")
    a.link.on_append = lambda send: asyncio.sleep(0, Appended(1, duplicate=False))
    assert (await a.write(BUMP, "k")).outcome == "unknown"


@pytest.mark.parametrize("is_recreated", [True, False])
@with_fleet
async def test_a_write_is_not_forced_onto_a_log_that_may_be_another(fleet, is_recreated):
    a = await fleet.node("a")
    await a.write(ADD, "k")
    known = await a.link.state(STREAM)

    async def state(stream):
        del a.link.state
        if is_recreated:
            return replace(known, identity="another", first=9)
        raise LogUnreachable("no answer")

    async def conflict(send):
        a.link.heal()
        a.link.state = state
        raise WrongSequence(0)

    a.link.on_append = conflict
    await refused("wrong_stream" if is_recreated else "behind", a.write(ADD, "k"))
    assert await a.get("k") == 1


@with_fleet
async def test_a_node_with_a_slow_clock_cannot_repeat_a_forgotten_write(fleet, monkeypatch):
    monkeypatch.setattr(writer, "_MAX_AGE", timedelta(days=99))
    a = await fleet.node("a")
    with pytest.raises(BadParams, match="days old"):
        await a.write(BUMP, "k", op_id=derived_op_id(fleet.clock.now() - timedelta(days=31)))
    assert await a.get("k") is None


@with_fleet
async def test_a_node_that_cannot_read_its_copy_writes_nothing(fleet, monkeypatch):
    def unreadable(*args):
        raise apsw.IOError("a bad block")

    a = await fleet.node("a")
    monkeypatch.setattr(store.Store, "read_now", unreadable)
    await refused("eviction_unknown", a.write(BUMP, "k"))
    assert a.link.appends == []


@with_fleet
async def test_a_slow_write_takes_no_effect_after_its_repeat_was_told_of_none(fleet):
    a, b = await fleet.nodes("ab")
    op_id = fleet.op_id()

    async def overtaken(send):
        a.link.heal()
        await b.write(SET, "k", 5)
        assert (await b.write(SET, "k", 5, op_id=op_id)).outcome == "unchanged"
        await b.write(SET, "k", 6)
        return await send()

    a.link.on_append = overtaken
    with pytest.raises(Rejected, match="use a new id"):
        await a.write(SET, "k", 5, op_id=op_id)
    assert await a.get("k") == 6


@pytest.mark.parametrize(("error", "code"), [(LogFull, "log_full"), (LogUnreachable, "behind")])
@with_fleet
async def test_nothing_is_called_unchanged_without_a_look_at_the_logs_end(fleet, error, code):
    async def fail(send):
        raise error("no")

    a = await fleet.node("a")
    await a.write(SET, "k", 5)
    a.link.appends.clear()
    assert (await a.write(SET, "k", 5)).outcome == "unchanged"
    assert [subject for subject, _ in a.link.appends] == [BARRIER]
    a.link.on_append = fail
    await refused(code, a.write(SET, "k", 5))


@with_fleet
async def test_a_repeat_is_unknown_until_its_first_attempt_is_shut_out(fleet):
    a = await fleet.node("a")
    await a.write(SET, "k", 5)
    await settle()
    a.link.hold()
    assert (await a.write(SET, "k", 5, op_id=fleet.op_id())).outcome == "unknown"


@with_fleet
async def test_a_silent_broker_is_tried_for_five_seconds_and_no_older_record_counts(fleet):
    a = await fleet.node("a")
    await a.write(ADD, "k")
    a.link.delay_appends()
    began = fleet.clock.monotonic()
    assert (await a.write(ADD, "k")).outcome == "unknown"
    assert fleet.clock.monotonic() - began == pytest.approx(5)
    assert [one["within_s"] for _, one in a.link.appends[-2:]] == pytest.approx([2, 1.9])


@with_fleet
async def test_a_write_that_the_broker_has_already_is_applied_once(fleet):
    a, b = await fleet.nodes("ab")

    async def unanswered(send):
        a.link.heal()
        await send()
        await b.write(BUMP, "k")
        raise LogUnreachable("no answer")

    a.link.on_append = unanswered
    assert ((await a.write(BUMP, "k")).result, await a.get("k")) == ({"value": 1}, 2)


@with_fleet
async def test_an_unanswered_attempt_has_no_effect_after_its_call_said_unchanged(fleet):
    a, b = await fleet.nodes("ab")
    late = []

    async def delayed(send):
        a.link.heal()
        late.append(send)
        await b.write(BUMP, "k", 5)  # moves no base
        raise LogUnreachable("no answer")

    a.link.on_append = delayed
    assert (await a.write(SET, "k", 5)).outcome == "unchanged"
    await b.write(BUMP, "k")
    await late[0](expect=None)
    assert await b.get("k") == 6


@with_fleet
async def test_a_write_is_not_pending_on_a_log_that_was_replaced(fleet):
    a = await fleet.node("a")
    backup = fleet.broker.logs.copy(STREAM)
    await a.write(BUMP, "k")
    a.link.hold()
    asyncio.get_running_loop().call_later(1, fleet.broker.logs.restore, backup)
    assert (await a.write(BUMP, "k")).outcome == "unknown"


@with_fleet
async def test_a_late_acknowledgement_does_not_let_a_write_pass_its_nodes_last_one(fleet):
    a = await fleet.node("a")

    async def overtaken(send):
        a.link.heal()
        ack = await send()
        await settle()
        a.link.hold()
        assert (await a.write(BUMP, "k")).outcome == "pending"
        return ack

    a.link.on_append = overtaken
    await a.write(BUMP, "k")
    assert "record 2" in (await refused("behind", a.write(SET, "other"))).detail
