"""The write path: races, each answer of the broker, and repeats of an operation."""

import asyncio
from contextlib import suppress

import pytest

from crewlet.broker.logs import LogFull, NoQuorum, RecordTooLarge, WrongSequence
from crewlet.storage.statelog import writes
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.refusals import BadParams, WriteRefused
from crewlet.storage.statelog.writes import DecideAfter, Resend
from crewlet.testing.statelog.registers import (
    ADD,
    BUMP,
    LIMIT,
    MULTIPLY,
    OLD_REGISTERS,
    PURGE,
    SET,
    SWAP,
)
from tests.storage.statelog.replicas import STREAM, refused, settle, with_fleet


def release_soon(member):
    asyncio.get_running_loop().call_later(0.5, member.link.release)


async def lose_ack(send):
    await send()
    raise NoQuorum("no acknowledgement")


@pytest.mark.certifies(221)
@with_fleet
async def test_concurrent_writers_lose_no_update(fleet):
    members = await fleet.nodes("abc")
    written = await asyncio.gather(*(one.write(ADD, "k") for one in members for _ in range(16)))
    assert sorted(one.result["value"] for one in written) == list(range(1, 49))
    await settle()
    assert len({one.replica.digest() for one in members}) == 1


@with_fleet
async def test_writers_on_one_node_take_turns_and_never_race(fleet):
    a = await fleet.node("a")
    await asyncio.gather(*(a.write(ADD, "k") for _ in range(16)))
    assert [options["expect"] for _, options in a.link.appends] == list(range(16))


@with_fleet
async def test_a_record_without_bases_sends_no_expectation(fleet):
    a, b = await fleet.nodes("ab")
    await asyncio.gather(*(one.write(BUMP, "k") for one in (a, b) for _ in range(8)))
    assert [options["expect"] for _, options in a.link.appends] == [None] * 8
    assert await a.get("k") == 16


@with_fleet
async def test_the_base_catches_what_the_broker_lets_pass_after_a_trim(fleet):
    a, b = await fleet.nodes("ab")
    b.link.hold()
    await a.write(ADD, "k")
    await a.write(SET, "other")
    await settle()
    fleet.log.purge(2, "")
    release_soon(b)
    assert (await b.write(ADD, "k")).result == {"value": 2}
    assert [options["expect"] for _, options in b.link.appends] == [0, 3]


@with_fleet
async def test_a_trimmed_subject_is_written_with_an_expectation_of_zero(fleet):
    a = await fleet.node("a")
    await a.write(ADD, "k")
    await a.write(SET, "other")
    fleet.log.purge(2, "")
    assert (await a.write(ADD, "k")).result == {"value": 2}
    assert [options["expect"] for _, options in a.link.appends[2:]] == [1, 0]


@pytest.mark.parametrize(
    ("expected", "last", "generation_start", "first", "step"),
    [
        (5, 0, 0, 6, Resend(0)),
        (5, 9, 0, 0, DecideAfter(9)),
        (5, 3, 7, 1, Resend(3)),
        (5, 6, 7, 1, Resend(6)),
        (5, 3, 0, 1, "skew"),
        (5, 0, 0, 1, "skew"),
    ],
)
def test_what_a_wrong_sequence_means(expected, last, generation_start, first, step):
    found = writes.after_conflict(
        expected=expected, last=last, generation_start=generation_start, first=first
    )
    assert getattr(found, "code", found) == step


@with_fleet
async def test_a_subject_that_lost_its_last_record_is_skew(fleet):
    a = await fleet.node("a")
    await a.write(ADD, "k")
    await a.write(ADD, "k")
    fleet.log.newest[fleet.log.entries[0].subject] = fleet.log.entries[0]
    await refused("skew", a.write(ADD, "k"))


@pytest.mark.parametrize(("quorum", "outcome"), [(True, "applied"), (False, "unknown")])
@with_fleet
async def test_a_record_that_only_a_deposed_leader_refused_is_not_skew(fleet, quorum, outcome):
    a = await fleet.node("a")
    await a.write(ADD, "k")
    await a.write(ADD, "k")

    async def two_leaders(send):
        if not quorum:
            a.link.hold()
        await send()
        a.link.on_append = lambda send: send()
        fleet.broker.logs.quorum = quorum
        raise WrongSequence(1)

    a.link.on_append = two_leaders
    assert (await a.write(ADD, "k")).outcome == outcome


@pytest.mark.parametrize("op_id", [False, True])
@with_fleet
async def test_a_lagging_copy_neither_rejects_nor_skips_a_write(fleet, op_id):
    a, b = await fleet.nodes("ab")
    await a.write(SET, "k", 5)
    await settle()
    for command, args in ((SET, (5,)), (SWAP, (7, 5))):
        b.link.hold()
        await a.write(SET, "k", 7)
        release_soon(b)
        written = await b.write(command, "k", *args, op_id=(op_id and fleet.op_id()) or None)
        assert (written.outcome, await a.get("k")) == ("applied", 5)
    assert (await b.write(SET, "k", 5)).outcome == "unchanged"
    with pytest.raises(Rejected, match="k is 5"):
        await b.write(SWAP, "k", 1, 2)


@pytest.mark.certifies(229)
@with_fleet
async def test_a_write_waits_for_the_nodes_last_write_on_any_subject(fleet):
    a = await fleet.node("a")
    a.link.hold()
    op_id = fleet.op_id()
    pending = await a.write(ADD, "k", op_id=op_id)
    assert (pending.outcome, pending.position.seq) == ("pending", 1)
    assert "record 1" in (await refused("behind", a.write(SET, "other"))).detail
    release_soon(a)
    assert (await a.write(ADD, "k", op_id=op_id)).result == {"value": 1}
    assert fleet.log.last == 1


@pytest.mark.certifies(257)
@pytest.mark.parametrize("command", [ADD, BUMP], ids=["based", "free"])
@with_fleet
async def test_a_lost_acknowledgement_is_found_on_the_log(fleet, command):
    a = await fleet.node("a")
    a.link.on_append = lose_ack
    assert (await a.write(command, "k")).outcome == "applied"
    assert fleet.log.last == 1


@with_fleet
async def test_the_same_bytes_are_sent_until_the_broker_answers(fleet):
    a = await fleet.node("a")
    a.link.delay_appends()
    asyncio.get_running_loop().call_later(1, a.link.heal)
    assert (await a.write(BUMP, "k")).outcome == "applied"
    assert len(a.link.appends) > 2
    assert len({options["message_id"] for _, options in a.link.appends}) == 1


@pytest.mark.certifies(257)
@pytest.mark.parametrize("command", [ADD, BUMP], ids=["based", "free"])
@pytest.mark.parametrize("lands", ["before", "unseen", "after"])
@with_fleet
async def test_the_repeat_of_an_unknown_write_takes_effect_once(fleet, command, lands):
    a, b = await fleet.nodes("ab")
    late = a.link.delay_appends()
    unknown = await a.write(command, "k")
    assert (unknown.outcome, unknown.position) == ("unknown", None)
    await asyncio.sleep(300)
    if lands == "unseen":
        b.link.hold()
        release_soon(b)
    if lands != "after":
        await late[0]()
        await settle()
    repeat = await b.write(command, "k", op_id=unknown.op_id)
    with suppress(WrongSequence):
        await late[0]()
    assert (repeat.outcome, repeat.result, await b.get("k")) == ("applied", {"value": 1}, 1)


@pytest.mark.certifies(257)
@with_fleet
async def test_a_refusal_after_an_unanswered_append_is_unknown(fleet):
    a = await fleet.node("a")
    errors = iter([NoQuorum("no acknowledgement"), LogFull("full")])

    async def fail(send):
        raise next(errors)

    a.link.on_append = fail
    assert (await a.write(BUMP, "k")).outcome == "unknown"


@pytest.mark.certifies(257)
@with_fleet
async def test_once_a_repeat_is_answered_the_late_first_attempt_has_no_effect(fleet):
    a, b = await fleet.nodes("ab")
    late = a.link.delay_appends()
    unknown = await a.write(SET, "k", 5)
    await b.write(BUMP, "k", 5)  # moves no base
    assert (await b.write(SET, "k", 5, op_id=unknown.op_id)).outcome == "unchanged"
    await b.write(BUMP, "k", 1)
    await late[0](expect=None)
    assert await b.get("k") == 6
    with pytest.raises(Rejected, match="use a new id"):
        await b.write(SET, "k", 5, op_id=unknown.op_id)


@with_fleet
async def test_a_rejection_at_apply_reaches_the_writer_and_each_repeat(fleet):
    a, b = await fleet.nodes("ab")
    op_id = fleet.op_id()
    for member in (a, b):
        with pytest.raises(Rejected, match="would be"):
            await member.write(BUMP, "k", LIMIT + 1, op_id=op_id)


@pytest.mark.certifies(258)
@with_fleet
async def test_an_operation_id_names_one_write(fleet):
    a, b = await fleet.nodes("ab")
    op_id = fleet.op_id()
    b.link.hold()
    await a.write(SET, "k", 5, op_id=op_id)
    release_soon(b)
    await refused("op_reused", b.write(SET, "other", 5, op_id=op_id))
    await refused("op_reused", a.write(SET, "k", 6, op_id=op_id))
    assert (await a.get("k"), await a.get("other")) == (5, None)


@pytest.mark.certifies(258)
@with_fleet
async def test_the_repeat_of_an_eviction_after_a_readmission_is_superseded(fleet):
    a = await fleet.node("a")
    op_id = fleet.op_id()
    first = await a.replica.evict("b", op_id=op_id)
    assert await a.replica.evict("b", op_id=op_id) == first
    await a.replica.readmit("b")
    await refused("superseded", a.replica.evict("b", op_id=op_id))
    assert not a.replica.checkpoint.evicted


@with_fleet
async def test_an_old_or_malformed_operation_id_is_refused(fleet):
    a = await fleet.node("a")
    used, unused = fleet.op_id(), fleet.op_id()
    first = await a.write(BUMP, "k", op_id=used)
    await asyncio.sleep(29.5 * 86_400)
    assert await a.write(BUMP, "k", op_id=used) == first
    for op_id, text in ((unused, "29 days"), ("mine", "not an operation id")):
        with pytest.raises(BadParams, match=text):
            await a.write(BUMP, "k", op_id=op_id)
    assert fleet.log.last == 1


@pytest.mark.certifies(259)
@with_fleet
async def test_a_record_that_is_too_large_names_its_size_and_the_limit(fleet):
    a = await fleet.node("a")
    refusal = await refused("record_too_large", a.write(SET, "k", padding="x" * 70_000))
    assert refusal.detail.startswith("it has 70") and refusal.detail.endswith("65536")
    assert a.link.appends == []

    async def too_large(send):
        raise RecordTooLarge.of(900, 800, "the server's max_payload")

    a.link.on_append = too_large
    assert "max_payload" in (await refused("record_too_large", a.write(SET, "k"))).detail


@pytest.mark.certifies(260)
@pytest.mark.parametrize("gate", ["evicted", "deleted"])
@with_fleet
async def test_a_dropped_record_is_refused_under_the_name_of_its_gate(fleet, gate):
    a, b = await fleet.nodes("ab")
    b.link.hold()
    await (a.replica.evict("b") if gate == "evicted" else a.write(PURGE, "k"))
    release_soon(b)
    assert "was dropped" in (await refused(gate, b.write(BUMP, "k"))).detail
    await refused(gate, b.write(BUMP, "k"))
    assert (fleet.log.last, await a.get("k")) == (2, None)


@with_fleet
async def test_a_repeat_that_a_gate_drops_reports_the_first_attempt(fleet):
    a, b = await fleet.nodes("ab")
    b.link.hold()
    first = await a.write(BUMP, "k")
    await a.write(PURGE, "k")
    release_soon(b)
    assert await b.write(BUMP, "k", op_id=first.op_id) == first


@with_fleet
async def test_an_own_record_that_is_retained_is_pending_and_never_refused(fleet):
    a, old = await fleet.node("a"), await fleet.node("old", OLD_REGISTERS)
    old.link.hold()
    await a.write(MULTIPLY, "k")
    release_soon(old)
    pending = await old.write(BUMP, "k")
    assert (pending.outcome, await a.get("k")) == ("pending", 1)
    assert await old.write(BUMP, "k", op_id=pending.op_id) == pending
    await refused("deferred", old.write(BUMP, "k"))


@with_fleet
async def test_a_full_log_still_takes_an_eviction(fleet):
    a = await fleet.node("a", max_bytes=3 * 2**20)
    with pytest.raises(WriteRefused, match="log_full"):
        for _ in range(60):
            await a.write(BUMP, "k", padding="x" * 60_000)
    assert 2 * 2**20 - 61_000 < fleet.log.bytes <= 2 * 2**20
    await a.link.set_capacity(STREAM, fleet.log.bytes + 2**20 - 1)
    await a.beat()
    await refused("log_full", a.write(BUMP, "k"))
    assert (await a.replica.evict("b")).outcome == "applied"
    await a.link.set_capacity(STREAM, 2**30)
    assert (await a.write(BUMP, "k")).outcome == "applied"


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        ("floor_unknown", lambda replica: replica.set_floor(None)),
        ("below_floor", lambda replica: replica.set_floor(9)),
        ("below_floor", lambda replica: replica.set_below_floor(True)),
        ("log_truncated", lambda replica: replica.set_truncated("b is ahead")),
        ("broker_refused", lambda replica: replica.set_mode("maintenance")),
    ],
)
@with_fleet
async def test_a_node_that_is_unfit_appends_nothing(fleet, reason, cause):
    a = await fleet.node("a")
    cause(a.replica)
    await refused(reason, a.write(SET, "k"))
    assert a.link.appends == []


@with_fleet
async def test_a_cancelled_write_releases_its_lock(fleet):
    a = await fleet.node("a")
    a.link.delay_appends()
    writes = [asyncio.create_task(a.write(ADD, "k")) for _ in range(3)]
    await settle()
    for write in writes[:2]:
        write.cancel()
    a.link.heal()
    assert (await writes[2]).result == {"value": 1}
