"""Messages on a log's subjects that no node wrote."""

import json

import pytest

from crewlet import topics
from crewlet.testing.statelog.registers import NAME, SET
from tests.storage.statelog.kept import beats, with_keepers
from tests.storage.statelog.replicas import STREAM, refused

SUBJECT = topics.state_record(NAME, "register", "a")


async def assert_usable(*nodes, value):
    await nodes[0].add()
    await beats()
    assert [await node.get("a") for node in nodes] == [value] * len(nodes)
    assert len({node.replica.digest() for node in nodes}) == 1
    assert not any(node.replica.checkpoint.retained for node in nodes)


@pytest.mark.parametrize(
    "data", [b"", b"hello", b"\xff", b"{}", b"[" * 50_000, b'{"v": 2, "op": "x"}'], ids=range(6)
)
@with_keepers
async def test_a_message_that_is_no_record_of_any_version_is_skipped(fleet, data):
    a, b = await fleet.nodes("ab")
    await a.add()
    await fleet.client.logs.append(STREAM, SUBJECT, data)
    await assert_usable(a, b, value=2)


@with_keepers
async def test_a_re_anchor_gives_up_a_record_whose_envelope_cannot_be_read(fleet):
    a, b = await fleet.nodes("ab")
    await a.add()
    record = json.loads((await fleet.client.logs.last(STREAM, SUBJECT)).body)
    await fleet.client.logs.append(STREAM, SUBJECT, json.dumps(record | {"scope": 7}).encode())
    await beats()
    await refused("deferred_scope_unknown", b.get("a"))
    await refused("deferred", a.write(SET, "a", 9))
    assert f"crewlet retention re-anchor {NAME}" in b.keeper.position().error

    plan = await a.re_anchor()
    assert (plan.records, [one.kind for one in plan.listed]) == (1, ["unreadable"])
    await beats()
    await assert_usable(a, b, await fleet.node("c"), value=2)
