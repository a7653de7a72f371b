"""Each refusal of a read or a write, produced by its cause on whole nodes and seen over HTTP."""

import asyncio
from random import Random

import apsw
import httpx2
import msgspec
import pytest
from msgspec.structs import replace

from crewlet import topics
from crewlet.company.node_file import RetentionSettings
from crewlet.storage.statelog import envelope
from crewlet.storage.statelog.operation_id import new_op_id
from crewlet.storage.statelog.own_records import GENERATION, Generation
from crewlet.storage.statelog.refusals import HEARTBEAT_S, READ_REFUSALS, WRITE_REFUSALS
from crewlet.storage.statelog.retention.rows import RETENTION
from tests.storage.statelog.served import LOG, on_fleet

pytestmark = pytest.mark.slow

TWO_BEATS_S = 2 * HEARTBEAT_S + 5


async def append_like_the_first(node, fleet, **changes):
    """Append a record as another build would write it."""
    first = msgspec.json.decode(fleet.logs.get(LOG).entries[0].body, type=envelope.Envelope)
    op = new_op_id(node.node.clock.now(), Random(1))
    record = replace(first, op=op, bases={}, node="n9", **changes)
    await node.node.broker.logs.append(LOG, record.subject, envelope.encode(record))


def hold_deliveries(fleet):
    """Delay what the broker sends to the nodes that run now."""
    followers = list(fleet.logs.followers)
    for follower in followers:
        follower.pause()
    return lambda: [follower.resume() for follower in followers]


# Each cause gets a node with the item ENG-1. It may return the node to ask, or a response.


async def failing_disk(node, fleet):
    node.break_disk()
    assert (await node.file_item()).json()["outcome"] == "pending"


async def lagging_copy(node, fleet):
    node.break_disk()
    other = await fleet.start("n2")
    for _ in range(3):
        await other.file_item()
    await other.node.stop()  # or it would answer in place of the lagging copy
    return await node.read(max_lag_seq=2)


async def disk_failing_for_a_minute(node, fleet):
    await failing_disk(node, fleet)
    await asyncio.sleep(70)


async def unreadable_file(node, fleet):
    def fail(*_):
        raise apsw.IOError("disk I/O error")

    node.file.db.exec_trace = fail


async def lost_majority(node, fleet):
    fleet.logs.quorum = False


async def broker_down(node, fleet):
    fleet.broker.down = True


async def full_log(node, fleet):
    await node.node.broker.logs.set_capacity(LOG, fleet.logs.get(LOG).bytes)


async def sealed_stream(node, fleet):
    fleet.logs.seal(LOG)


async def newer_record(node, fleet):
    await append_like_the_first(node, fleet, v=99)


async def unreadable_record(node, fleet):
    await append_like_the_first(node, fleet, scope=())


async def trimmed_without_a_peer(node, fleet):
    await node.file_item()
    await node.node.stop()
    fleet.logs.get(LOG).purge(2, "")
    return await fleet.start("n2")


async def unreadable_floor(node, fleet):
    await node.node.broker.store.put(RETENTION, "floor.tracker", b"\xff")
    await asyncio.sleep(TWO_BEATS_S)


async def eviction(node, fleet):
    other = await fleet.start("n2")
    await other.replica.evict("n1")
    await other.node.stop()


async def maintenance_mode(node, fleet):
    return await fleet.start("n2", retention=RetentionSettings(mode="maintenance"))


async def deleted_stream(node, fleet):
    fleet.logs.delete(LOG)
    await asyncio.sleep(5)


async def purge_that_is_not_yet_known(node, fleet):
    resume = hold_deliveries(fleet)
    assert (await (await fleet.start("n2")).http.delete("/work/ENG-1")).is_success
    asyncio.get_running_loop().call_later(1, resume)
    return await node.change(labels={"add": ["late"]})


async def new_generation(node, fleet, abandons=()):
    resume = hold_deliveries(fleet)
    body = msgspec.Raw(msgspec.json.encode(Generation(2, (1, 1), abandons)))
    subject = topics.state_record("tracker", GENERATION, "2")
    await append_like_the_first(node, fleet, kind=GENERATION, subject=subject, body=body)
    asyncio.get_running_loop().call_later(1, resume)


async def new_generation_without_the_old(node, fleet):
    await new_generation(node, fleet, abandons=(1,))


async def low_message_limit(node, fleet):
    stored = fleet.logs.get(LOG)
    stored.spec = replace(stored.spec, max_record_bytes=100)


async def record_removed_by_hand(node, fleet):
    await node.file_item()
    await node.file_item()
    stored = fleet.logs.get(LOG)
    stored.purge(3, stored.entries[1].subject)
    return await node.change("ENG-2", state="doing")


async def operation_id_of_another_write(node, fleet):
    return await node.change(state="doing", op_id=(await node.file_item()).json()["op_id"])


async def restore_behind_a_peer(node, fleet):
    backup = fleet.logs.copy(LOG)
    await node.file_item()
    await asyncio.sleep(TWO_BEATS_S)
    fleet.logs.restore(backup)
    other = await fleet.start("n2")
    await asyncio.sleep(TWO_BEATS_S)
    return other


async def eviction_repeated_after_readmission(node, fleet):
    await fleet.start("n2")
    await asyncio.sleep(2)
    evict = {"node": "n2", "force": True}
    rows = (await node.http.post("/acts/retention.evict", json=evict)).json()["rows"]
    again = {**evict, "op_id": rows[0]["op_id"]}
    assert (await node.http.post("/acts/retention.evict", json=again)).json()["rows"] == rows
    assert (await node.http.post("/acts/retention.readmit", json={"node": "n2"})).is_success
    return await node.http.post("/acts/retention.evict", json=again)


READS = {
    "behind": (failing_disk, 4),
    "too_stale": (lagging_copy, None),
    "stalled": (disk_failing_for_a_minute, 4),
    "no_quorum": (lost_majority, 4),
    "broker_unreachable": (broker_down, 4),
    "log_full": (full_log, None),
    "broker_refused": (sealed_stream, None),
    "deferred": (newer_record, None),
    "deferred_scope_unknown": (unreadable_record, None),
    "below_floor": (trimmed_without_a_peer, 15),
    "floor_unknown": (unreadable_floor, 15),
    "evicted": (eviction, None),
    "maintenance": (maintenance_mode, None),
    "wrong_stream": (deleted_stream, None),
}
WRITES = {
    **{code: READS[code] for code in WRITE_REFUSALS if code in READS},
    "eviction_unknown": (unreadable_file, 4),
    "deleted": (purge_that_is_not_yet_known, None),
    "abandoned": (new_generation_without_the_old, None),
    "overtaken": (new_generation, None),
    "record_too_large": (low_message_limit, None),
    "skew": (record_removed_by_hand, None),
    "op_reused": (operation_id_of_another_write, None),
    "log_truncated": (restore_behind_a_peer, None),
    "superseded": (eviction_repeated_after_readmission, None),
}
ONLY_BARRIERS = {"no_quorum", "broker_unreachable", "log_full", "broker_refused", "maintenance"}


async def caused(fleet, cause):
    node = await fleet.start()
    assert (await node.file_item()).json()["key"] == "ENG-1"
    result = await cause(node, fleet) or node
    await asyncio.sleep(0.1)
    return result


def check(response, row, after_s):
    body = response.json()
    assert (response.status_code, body.get("error"), body.get("hint")) == (503, row.code, row.hint)
    assert (body["retry"], body.get("retry_after_s")) == (after_s is not None, after_s)
    assert response.headers.get("retry-after") == (after_s and str(after_s))
    assert row.hint in body["message"]


@pytest.mark.certifies(247, 248, 250, 251, 252, 253)
@pytest.mark.parametrize("code", READ_REFUSALS)
def test_a_read_is_refused_for_its_cause(code):
    cause, after_s = READS[code]

    async def test(fleet):
        node = await caused(fleet, cause)
        if isinstance(node, httpx2.Response):
            check(node, READ_REFUSALS[code], after_s)
            return
        check(
            await node.read("/work/ENG-1", read_level="linearizable"), READ_REFUSALS[code], after_s
        )
        weaker = [
            (await node.read("/work/ENG-1", read_level=level)).is_success
            for level in ("stale", "consistent_prefix")
        ]
        stale = code in ONLY_BARRIERS or code == "behind"
        assert weaker == [stale, stale or code == "stalled"]
        foreign = await node.read(min_position="CREWLET_PAGES_LOG@1:1")
        assert (foreign.status_code, foreign.json()["error"]) == (400, "bad_params")

    on_fleet(test)


@pytest.mark.certifies(254, 255)
@pytest.mark.parametrize("code", WRITE_REFUSALS)
def test_a_write_is_refused_for_its_cause(code):
    cause, after_s = WRITES[code]

    async def test(fleet):
        node = await caused(fleet, cause)
        response = node if isinstance(node, httpx2.Response) else await node.change(state="doing")
        check(response, WRITE_REFUSALS[code], after_s)

    on_fleet(test)
