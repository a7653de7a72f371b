"""The store of `crewlet up`: refilled from JetStream after a kill and after the loss of a file."""

import asyncio
import json
import shutil

import pytest

from actors.system import SystemClock
from crewlet.broker.server.space import space_of
from crewlet.events import decode, types
from crewlet.storage.event_store.rows import Filter
from crewlet.storage.event_store.store import EventStore
from crewlet.storage.event_store.writer import FULL, KILLED, needed
from tests.broker.test_full_disk import small_disk  # noqa: F401
from tests.end_to_end.harness import Company, comment, until
from tests.storage.event_store.samples import walk

pytestmark = pytest.mark.long


def stored(company):
    """Return the rows, the deliveries and the gaps, read from a copy of the store."""
    copy = company.folder / "copy"
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(company.data / "record", copy)

    async def read():
        store = EventStore(copy, SystemClock())
        rows = await walk(store.page)
        deliveries, _ = await store.page(Filter(category="webhook"))
        bodies = await store.bodies([row.key for row in deliveries])
        await store.stop()
        return rows, [decode(bytes(one.body)) for one in bodies], store.health().gaps

    return asyncio.run(read())


def refilled(company):
    path = company.data / "record" / "gaps.json"
    return path.exists() and json.loads(path.read_text())["refill_from"] is None


@pytest.mark.certifies(163, 182)
def test_a_killed_node_and_a_lost_store_are_refilled(tmp_path):
    company, sent = Company(tmp_path), json.dumps(comment(1, "@octo-dev look"), indent=3).encode()
    with company.running() as node:
        for _ in range(2):
            assert node.post("issue_comment", None, body=sent, delivery="d1") == 202
        for _ in range(300):  # more than one page of a refill
            node.call("seat.pause", handle="qa")
            node.call("seat.resume", handle="qa")
        until(lambda: node.events("agent_turn_completed"), 60)
        node.send("dev", "last")
        node.kill()
    node = company.start(wait=False)
    try:
        until(node.try_status, 60)
        until(lambda: len(node.events("agent_turn_completed")) == 2 and refilled(company), 60)
    finally:
        node.end()
    rows, (delivery,), gaps = stored(company)
    assert delivery.value("text", str, "").encode() == sent
    assert [(gap.reason, gap.refill) for gap in gaps] == [(KILLED, "done")]
    assert sum(row.type == types.SEAT_RESUMED for row in rows) == 300
    shutil.rmtree(company.data / "record")
    with company.running():
        until(lambda: refilled(company), 60)
    lost = {row.key: row.type for row in rows}
    for row in stored(company)[0]:
        lost.pop(row.key, None)
    mailbox_only = {types.TASK_ASSIGNED, types.EXTERNAL_NOTIFICATION, types.TURN_COMPLETED}
    assert set(lost.values()) <= mailbox_only


@pytest.mark.certifies(182)
def test_mail_is_worked_on_a_real_disk_that_is_too_full_for_the_store(tmp_path, small_disk):  # noqa: F811
    company, ballast = Company(tmp_path), small_disk / "ballast"
    company.data = small_disk / "data"
    gaps = company.data / "record" / "gaps.json"
    with company.running() as node:
        space = space_of(small_disk)
        ballast.write_bytes(bytes(space.free - needed(space) + 2**19))
        node.send("dev", "while full")
        until(company.lines, 60)
        until(lambda: FULL in gaps.read_text(), 60)
        assert not space_of(small_disk).low
        ballast.unlink()
        until(lambda: refilled(company), 100)
    rows, _, found = stored(company)
    assert [(gap.reason, gap.refill) for gap in found] == [(FULL, "done")]
    assert sum(row.type == types.AGENT_TURN_COMPLETED for row in rows) == 1
