"""Copies that cannot follow their log: adoption, `wrong_stream` and the re-anchor."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet import topics
from crewlet.errors import NodeRefused
from crewlet.storage.statelog import reads
from crewlet.storage.statelog.copy import applier
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.refusals import ReadRefused
from crewlet.storage.statelog.retention import files, re_anchor
from crewlet.testing.statelog.domain_tester import TESTER
from crewlet.testing.statelog.registers import NAME, OLD_REGISTERS, SET
from tests.storage.statelog.kept import beats, with_keepers
from tests.storage.statelog.replicas import STREAM, refused, settle

pytestmark = pytest.mark.slow


async def trimmed(fleet, **options):
    """A node with five records, of which the log has only the last."""
    a = await fleet.node("a", **options)
    await a.add(5)
    await fleet.trim()
    assert fleet.first == 5
    return a


async def assert_same(*members, value):
    await members[-1].add()
    assert [await member.get("a") for member in members] == [value + 1] * len(members)
    assert len({member.replica.digest() for member in members}) == 1


@pytest.mark.certifies(266, 268)
@with_keepers
async def test_a_node_that_joins_after_a_trim_adopts_in_chunks_under_a_hold(fleet, monkeypatch):
    a, read, offsets = await trimmed(fleet), files.read_chunk, []
    op_id = fleet.op_id()
    await a.write(SET, "b", 7, op_id=op_id)
    await a.write(SET, "b", 8)
    hold, holds = fleet.client.store.put, []

    async def put(self, bucket, key, value):
        holds.append(key.startswith("hold.") and not offsets)
        return await hold.__func__(self, bucket, key, value)

    monkeypatch.setattr(type(fleet.client.store), "put", put)
    monkeypatch.setattr(files, "READ_BYTES", 8192)
    monkeypatch.setattr(files, "read_chunk", lambda path, at: offsets.append(at) or read(path, at))
    b = await fleet.node("b")
    await asyncio.sleep(1)
    assert offsets[:3] == [0, 8192, 16384]
    assert any(holds)
    assert await fleet.rows.holds(NAME) == []
    assert (await b.write(SET, "b", 7, op_id=op_id)).result == {"value": 7}  # from the ledger
    assert await b.get("b") == 8
    await assert_same(a, b, value=5)


@with_keepers
async def test_an_adoption_is_tried_again_after_an_unexpected_error(fleet, monkeypatch):
    a, adopt = await trimmed(fleet), Replica.adopt

    async def fails_once(replica, path):
        monkeypatch.setattr(Replica, "adopt", adopt)
        raise RuntimeError("unexpected")

    monkeypatch.setattr(Replica, "adopt", fails_once)
    b = await fleet.node("b")
    await beats()
    await assert_same(a, b, value=5)


@pytest.mark.certifies(268)
@with_keepers
async def test_an_evicted_node_adopts_and_serves_again_once_it_is_readmitted(fleet):
    a, b = await fleet.nodes("ab")
    await a.add()
    await b.stop()
    await a.replica.evict("b")
    await a.add(4)
    await fleet.trim()
    b = await fleet.restart(b)
    await beats()
    await refused("evicted", b.get("a", "stale"))
    await a.replica.readmit("b")
    await beats()
    await assert_same(a, b, value=5)


@pytest.mark.parametrize("loss", ["deleted", "corrupt"])
@with_keepers
async def test_a_node_whose_file_is_lost_adopts(fleet, tmp_path, loss):
    b = await fleet.node("b", file=tmp_path / "b.db")
    a = await trimmed(fleet)
    await b.stop()
    b.file.unlink() if loss == "deleted" else b.file.write_bytes(b"no database" * 999)
    b = await fleet.restart(b)
    await beats()
    await assert_same(a, b, value=5)


@pytest.mark.parametrize("damage", ["in transit", "at the source"])
@with_keepers
async def test_a_damaged_snapshot_is_not_adopted(fleet, monkeypatch, damage):
    a, read, sha256 = await trimmed(fleet), files.read_chunk, files.sha256

    def spoil(path):
        whole = path.read_bytes()
        path.write_bytes(whole[:8192] + b"\xff" * 4096 + whole[12288:])
        return sha256(path)

    if damage == "in transit":
        monkeypatch.setattr(files, "read_chunk", lambda path, at: read(path, at)[:-1] + b"\x01")
    else:
        monkeypatch.setattr(files, "sha256", spoil)
    b = await fleet.node("b")
    await asyncio.sleep(1)
    await refused("below_floor", b.get("a", "consistent_prefix"))
    assert "could not be adopted" in b.keeper.position().error
    assert ("digest" in b.keeper.position().error) == (damage == "in transit")
    monkeypatch.undo()
    await beats()
    await assert_same(a, b, value=5)


@with_keepers
async def test_a_copy_of_a_newer_version_is_not_adopted(fleet):
    await trimmed(fleet)
    old = await fleet.node("old", OLD_REGISTERS)
    await beats()
    assert "upgrade this node" in old.keeper.position().error


@pytest.mark.certifies(266)
@with_keepers
async def test_without_a_copy_anywhere_a_node_names_the_ways_out_and_waits(fleet):
    a = await trimmed(fleet)
    await a.stop()
    b = await fleet.node("b")
    await beats(3)
    await refused("below_floor", b.get("a"))
    await refused("below_floor", b.write(SET, "a", 1))
    assert f"crewlet retention re-anchor {NAME}" in (await fleet.rows.positions(NAME))[1].error
    a = await fleet.restart(a)
    await beats()
    await assert_same(a, b, value=5)


@with_keepers
async def test_a_log_whose_last_copy_is_lost_can_start_again_empty(fleet):
    a = await trimmed(fleet)
    await a.stop()
    a = await fleet.node("a")
    plan = await a.re_anchor()
    assert (plan.keeps_until, plan.records, plan.trimmed) == (None, 1, True)
    await assert_same(a, value=0)


@with_keepers
async def test_records_that_were_purged_by_hand_count_as_lost(fleet):
    a = await fleet.node("a")
    await a.add(3)
    await fleet.client.logs.purge(STREAM, below=3)
    await a.get("a")
    await asyncio.sleep(60)
    await fleet.trim(min_age_days=7)  # its purge of barriers must not explain the loss
    b = await fleet.node("b")
    await beats()
    await assert_same(a, b, value=3)


async def replace_log(fleet, how, copy):
    fleet.broker.logs.restore(copy)
    if how in ("deleted", "recreated"):
        fleet.broker.logs.delete(STREAM)
    if how == "recreated":
        await fleet.client.logs.ensure(fleet.members[0].replica.spec)
    for _ in range(9 if how == "written past" else 0):
        await fleet.client.logs.append(STREAM, topics.state_record(NAME, "register", "x"), b"{}")


@pytest.mark.certifies(261, 268)
@pytest.mark.parametrize("how", ["restored", "written past", "recreated", "deleted"])
@with_keepers
async def test_another_log_is_refused_until_one_node_is_re_anchored(fleet, how):
    a, b = await fleet.nodes("ab")
    await a.add(2)
    copy = fleet.broker.logs.copy(STREAM)
    await a.add(4)
    await replace_log(fleet, how, copy)
    await beats()
    await refused("wrong_stream", a.get("a", "consistent_prefix"))
    await refused("wrong_stream", b.write(SET, "a", 1))
    assert f"crewlet retention re-anchor {NAME}" in b.keeper.position().error
    fleet.broker.down = True
    await a.stop()
    assert a.file.db.execute("SELECT wrong_stream FROM log_checkpoint").get
    fleet.broker.down = False
    a = await fleet.restart(a)
    await refused("wrong_stream", a.get("a", "stale"))

    plan = await a.re_anchor()
    assert (plan.keeps.seq, plan.generation) == (6, 2)
    assert plan.records == (9 if how == "written past" else 0)
    assert [one.node for one in plan.copies] == ["b"]
    await assert_same(a, value=6)
    await beats()
    await assert_same(a, b, await fleet.node("c"), value=7)
    assert (await fleet.trim()).generation == 2
    assert fleet.first == a.replica.checkpoint.seq
    await assert_same(await fleet.restart(a), b, value=8)


@with_keepers
async def test_wrong_stream_clears_when_the_right_log_is_back(fleet):
    a = await fleet.node("a")
    await a.add()
    older = fleet.broker.logs.copy(STREAM)
    await a.add()
    right = fleet.broker.logs.copy(STREAM)
    fleet.broker.logs.restore(older)
    await beats()
    await refused("wrong_stream", a.get("a"))
    fleet.broker.logs.restore(right)
    await beats()
    await assert_same(a, value=2)


@pytest.mark.parametrize("winner", ["ahead", "behind"])
@with_keepers
async def test_writes_and_fresh_reads_beside_a_peer_ahead_of_the_log_are_refused(fleet, winner):
    ahead, behind = await fleet.nodes("ab")
    await ahead.add(2)
    copy = fleet.broker.logs.copy(STREAM)
    await behind.stop()
    await ahead.add(3)
    fleet.broker.logs.restore(copy)
    await beats()
    behind = await fleet.restart(behind)
    await beats()
    await refused("log_truncated", behind.write(SET, "a", 9))
    for _ in range(5):  # barriers take the log past the other copy
        await behind.link.append(STREAM, topics.state_barrier(NAME), b"{}")
    await beats()
    await refused("log_truncated", behind.write(SET, "a", 9))
    assert await behind.get("a", "stale") == 2
    assert await behind.get("a", "session", min_position=behind.replica.checkpoint.position) == 2
    lost = ahead.replica.checkpoint.position
    await refused("wrong_stream", behind.get("a", "session", min_position=lost))
    await refused("wrong_stream", behind.get("a", "linearizable"))
    await {"ahead": ahead, "behind": behind}[winner].re_anchor()
    await beats(2)
    await assert_same(ahead, behind, value=5 if winner == "ahead" else 2)


@with_keepers
async def test_a_linearizable_read_on_a_truncated_log_would_go_back_in_time(fleet, monkeypatch):
    """The history that makes contract line 254 refuse such a read."""
    monkeypatch.setattr(reads, "_needs_later_records", lambda *_: False)
    ahead, behind = await fleet.nodes("ab")
    await ahead.add(2)
    copy = fleet.broker.logs.copy(STREAM)
    await behind.stop()
    await ahead.add(3)
    assert await ahead.get("a", "linearizable") == 5
    fleet.broker.logs.restore(copy)
    await beats()
    behind = await fleet.restart(behind)
    await beats()
    assert await behind.get("a", "linearizable") == 2
    await ahead.re_anchor()
    await beats(2)
    assert await behind.get("a", "linearizable") == 5


@with_keepers
async def test_a_re_anchor_is_refused_where_it_is_not_needed(fleet, monkeypatch):
    a = await trimmed(fleet)
    with pytest.raises(NodeRefused, match="needs no re-anchor"):
        await re_anchor.plan(a.keeper)
    monkeypatch.setattr(files, "sha256", lambda path: "so that the adoption fails")
    with pytest.raises(NodeRefused, match="a has a sound copy"):
        await re_anchor.plan((await fleet.node("b")).keeper)


@pytest.mark.parametrize("step", ["_rewrite", "_publish_floor"])
@with_keepers
async def test_a_re_anchor_that_is_interrupted_still_ends_in_one_history(fleet, monkeypatch, step):
    def die(*args):
        raise OSError("the node dies")

    a, b = await fleet.nodes("ab")
    await a.add()
    copy = fleet.broker.logs.copy(STREAM)
    await a.add(7)
    await fleet.trim()  # the floor is now beyond the end of the restored log
    fleet.broker.logs.restore(copy)
    monkeypatch.setattr(re_anchor, step, die)
    with pytest.raises(OSError, match="dies"):
        await a.re_anchor()
    monkeypatch.undo()
    a = await fleet.restart(a)
    if step == "_rewrite":
        await a.re_anchor()
    await beats(2)
    await assert_same(a, b, value=8)
    await fleet.trim()
    await beats()
    await assert_same(a, b, value=9)


@with_keepers
async def test_two_nodes_cannot_open_the_same_generation(fleet):
    a, b = await fleet.nodes("ab")
    await a.add()
    fleet.broker.logs.delete(STREAM)
    late = await re_anchor.plan(b.keeper)
    await a.re_anchor()
    with pytest.raises(NodeRefused, match="another node"):
        await re_anchor.re_anchor(b.keeper, late, TESTER)
    await beats()
    await assert_same(a, b, value=1)


@with_keepers
async def test_a_re_anchor_readmits_the_last_node(fleet):
    a, b = await fleet.nodes("ab")
    await a.add()
    await a.replica.evict("b")
    await a.stop()
    await b.re_anchor()
    await assert_same(b, value=1)


@pytest.mark.field("C46")
@with_keepers
async def test_a_node_that_catches_up_is_as_fresh_as_what_it_has_applied(fleet, monkeypatch):
    a, b = await fleet.nodes("ab")
    await b.stop()
    await a.add(400)
    last, commit = a.replica.checkpoint.position, applier.Applier._commit

    async def slowly(self):
        write = self._store.write

        async def delayed(job):
            await asyncio.sleep(0.5)
            return await write(job)

        self._store.write = delayed
        await commit(self)
        self._store.write = write

    monkeypatch.setattr(applier, "BATCH_RECORDS", 10)
    monkeypatch.setattr(applier.Applier, "_commit", slowly)
    b, served = await fleet.restart(b), set()
    bounds = [{"max_lag_seq": 100}, {"max_lag_seconds": 1}]
    await refused("behind", b.get("a", "session", min_position=last))
    await refused("behind", b.get("a"))
    await asyncio.sleep(5)
    b = await fleet.restart(b)
    while (value := (answer := await b.answer("a", "stale")).value) < 400:
        assert answer.lag.records >= 400 - value
        for bound, allowed in zip(bounds, (100, 20), strict=True):
            try:
                assert 400 - await b.get("a", "stale", **bound) <= allowed
                served.add(allowed)
            except ReadRefused as refusal:
                served.add(refusal.code)
        await asyncio.sleep(0.25)
    assert served == {"too_stale", 100, 20}
    assert await b.get("a") == 400


async def found_wrong_by_a_deposed_leader(fleet, member):
    """For two heartbeats the member reads a log that ends one record too early."""

    async def old_state(stream):
        return replace(fleet.log.state, last=member.replica.checkpoint.seq - 1)

    member.link.state = old_state
    await beats(2)
    assert member.keeper.position().finding == "past_end"
    await member.stop()


@pytest.mark.certifies(261, 266)
@with_keepers
async def test_a_finding_that_the_trim_keeps_from_being_disproved_ends_by_adoption(fleet, tmp_path):
    a, b = await fleet.nodes("ab")
    await a.add(2)
    await a.replica.evict("b")
    await settle()
    await found_wrong_by_a_deposed_leader(fleet, b)
    await a.add()
    await fleet.trim()
    assert fleet.first == b.replica.checkpoint.seq + 1
    await a.replica.readmit("b")
    b = await fleet.restart(b, folder=tmp_path)
    await beats(2)
    await assert_same(a, b, value=3)
    assert [path.name for path in tmp_path.glob("*.db")] == [f"{NAME}.generation-1.record-3.db"]


@pytest.mark.certifies(261)
@with_keepers
async def test_a_finding_stands_when_other_means_have_removed_the_last_record_of_the_copy(fleet):
    a, b = await fleet.nodes("ab")
    await a.add(2)
    await found_wrong_by_a_deposed_leader(fleet, b)
    await fleet.client.logs.purge(STREAM, below=3)
    b = await fleet.restart(b)
    await beats(2)
    await refused("wrong_stream", b.get("a", "stale"))


@pytest.mark.certifies(223, 268)
@with_keepers
async def test_a_read_that_waits_for_its_barrier_is_not_answered_from_an_adopted_copy(fleet):
    """Each position of the next generation would count as past that barrier."""
    a, b = await fleet.nodes("ab")
    await b.replica.evict("a")
    await settle()
    b.link.hold()
    await a.re_anchor()
    await a.add()
    reading = asyncio.create_task(b.get("a"))
    await settle()
    assert not reading.done()
    await b.keeper.beat()
    await refused("wrong_stream", reading)
    await settle()
    assert b.replica.checkpoint.generation == 2
