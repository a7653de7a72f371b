"""No read answers from an older state than its level and its bounds allow."""

import asyncio

import pytest
from msgspec.structs import replace

from crewlet.storage.statelog import reads
from crewlet.storage.statelog.answers import Freshness, Lag
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.reads import Barrier, Health, Serve, Wait
from crewlet.storage.statelog.refusals import BadParams
from crewlet.testing.statelog.registers import MULTIPLY, OLD_REGISTERS, SET
from tests.storage.statelog.replicas import STREAM, refused, settle, with_fleet

LEVELS = ("linearizable", "session", "stale", "consistent_prefix")
HEALTHY = Health(position=Position(STREAM, 1, 5), reached=7)


@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("known", [0, 1])
@with_fleet
async def test_naming_an_older_write_does_not_make_a_read_stale(fleet, level, known):
    a, b = await fleet.nodes("ab")
    written = [await a.write(SET, "k", 0)]
    await settle()
    b.link.hold()
    written.append(await a.write(SET, "k", 1))
    asyncio.get_running_loop().call_later(1, b.link.release)
    value = await b.get("k", level, min_position=written[known].position)
    assert value == (1 if level == "linearizable" else known)


@with_fleet
async def test_a_read_without_a_level_is_not_served_as_stale(fleet):
    with pytest.raises(BadParams):
        await (await fleet.node("a")).get("k", None)


@pytest.mark.parametrize("level", LEVELS)
@with_fleet
async def test_an_older_node_refuses_at_once_only_what_a_newer_one_has_changed(fleet, level):
    new, old = await fleet.node("a"), await fleet.node("b", OLD_REGISTERS)
    await new.write(SET, "k", 2)
    await new.write(MULTIPLY, "k", 3)
    position = (await new.write(SET, "other", 1)).position
    await settle()
    await refused("deferred", old.get("k", level, min_position=position))
    assert old.link.appends == []
    assert await old.get("other", level, min_position=position) == 1


@pytest.mark.parametrize(
    ("health", "level", "mark", "expected"),
    [
        ({}, "linearizable", (1, 1), Barrier()),
        ({}, "session", (1, 7), Serve()),
        ({}, "session", (1, 8), Wait((1, 8))),
        ({}, "stale", (2, 1), Wait((2, 1))),
        ({}, "stale", (0, 99), Serve()),
        ({"mode": "seal"}, "linearizable", None, "maintenance"),
        ({"truncated": "lost"}, "linearizable", None, "wrong_stream"),
        ({"truncated": "lost"}, "session", (1, 6), "wrong_stream"),
        ({"truncated": "lost"}, "session", (1, 5), Serve()),
        ({"truncated": "lost"}, "stale", None, Serve()),
        ({"floor": 8}, "stale", None, Serve()),
        ({"floor": 9}, "stale", None, "behind"),
        ({"halted": "gate"}, "stale", None, "stalled"),
        ({"stalled": "disk"}, "stale", None, "stalled"),
        ({"stalled": "disk"}, "consistent_prefix", None, Serve()),
        ({"stalled": "disk", "floor": 9}, "consistent_prefix", None, "stalled"),
        ({"closed": True}, "consistent_prefix", None, "stalled"),
    ],
)
def test_a_copy_answers_only_what_it_can_know(health, level, mark, expected):
    freshness = Freshness(level=level, min_position=mark and Position(STREAM, *mark))
    plan = reads.plan(freshness, replace(HEALTHY, **health))
    assert getattr(plan, "code", plan) == expected


@pytest.mark.parametrize(
    ("bounds", "served", "too_stale"),
    [
        ({}, [None, Lag(99, None)], []),
        ({"max_lag_seq": 3}, [Lag(3, None), Lag(3, 99)], [None, Lag(4, 0)]),
        ({"max_lag_seconds": 2}, [Lag(99, 2)], [None, Lag(1, None), Lag(1, 2.1)]),
        ({"max_lag_seq": 3, "max_lag_seconds": 2}, [Lag(3, 2)], [Lag(4, 2), Lag(3, 3)]),
    ],
)
def test_each_bound_on_the_lag_holds_by_itself(bounds, served, too_stale):
    freshness = Freshness(level="stale", **bounds)
    assert [lag for lag in served + too_stale if reads.too_stale(freshness, lag)] == too_stale


@pytest.mark.parametrize("bound", ["max_lag_seq", "max_lag_seconds"])
def test_a_bound_that_would_be_ignored_is_refused(bound):
    assert reads.fault_of(Freshness(level="stale", **{bound: 1}), STREAM) == ""
    assert reads.fault_of(Freshness(level="stale", **{bound: -1}), STREAM)
    assert reads.fault_of(Freshness(level="consistent_prefix", **{bound: 1}), STREAM)


@pytest.mark.parametrize("level", LEVELS)
@with_fleet
async def test_a_node_that_is_evicted_during_a_read_answers_no_more(fleet, level):
    a, b = await fleet.nodes("ab")
    b.link.hold()
    await a.replica.evict("b")
    position = (await a.write(SET, "k", 1)).position
    asyncio.get_running_loop().call_later(1, b.link.release)
    await refused("evicted", b.get("k", level, min_position=position))
    b.link.appends.clear()
    await refused("evicted", b.get("k", level, min_position=position))
    assert b.link.appends == []
