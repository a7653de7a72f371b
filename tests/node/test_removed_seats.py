"""A removed seat that holds something waits for a person, however long that takes."""

import asyncio
from datetime import UTC, datetime

import pytest

from crewlet.features.knowledge.learning.lesson import Version
from crewlet.features.knowledge.learning.lessons import Lessons
from crewlet.node.tasks import service
from crewlet.turn import Suspend
from tests.node.revised import FIRST
from tests.node.test_retirement import (  # noqa: F401
    DAY_S,
    WITHOUT,
    _hourly_scheduler,
    boxes,
    left_behind,
    over_days,
    record,
)

pytestmark = [pytest.mark.slow, pytest.mark.certifies(2751)]


async def handler(turn):
    return Suspend("run-1") if turn.text == "a long one" else "done"


async def message(one):
    await one.one("seat.pause", handle="ops")
    await one.node.send("ops", "waits")


async def delayed_task(one):
    await one.node.send("ops", "later", delay_s=30 * DAY_S)


async def run(one):
    await one.node.send("ops", "a long one")


async def lesson(one):
    at = datetime(2026, 1, 1, tzinfo=UTC)
    version = Version(state="active", text="Be brief.", source="person", at=at)
    await one.node.parts.features.get(Lessons).change("ops", "tone", version.written_to, "ann")


async def asked(one):
    return [row for row in (await one.one("report"))["needs_you"] if row["code"] == "removed_seat"]


@pytest.mark.parametrize(
    "leave", [pytest.param(message, marks=pytest.mark.quick), delayed_task, run, lesson]
)
def test_only_a_person_retires_a_seat_that_holds_something(leave):
    async def test(fleet):
        one = fleet["n1"]
        await leave(one)
        await asyncio.sleep(60)
        held = f"ops was removed with 1 {leave.__name__.replace('_', ' ')}"
        assert held in (await one.one("apply", text=WITHOUT))["warning"]
        await asyncio.sleep(1.2 * DAY_S)
        assert (await record(one, "ops")).state == "absent"
        (row,) = await asked(one)
        assert row["text"].startswith(held) and "`crewlet seat retire ops`" in row["fix"]
        assert held in (await one.one("why", handle="ops"))["text"]

        assert (await one.one("seat.retire", handle="ops", yes="ops"))["changed"]
        assert not await boxes(one, "ops") and not await asked(one)
        assert not (await one.one("seat.retire", handle="ops", yes="ops"))["changed"]
        assert not await one.node.parts.features.get(Lessons).of_seat("ops")

    over_days(test, handler=handler)


@pytest.mark.quick
def test_any_node_retires_a_seat_at_once_but_only_a_removed_one_and_only_when_confirmed():
    async def test(fleet):
        await left_behind(fleet)
        for one in (fleet["n1"], fleet["n2"]):
            assert (await one.refused("seat.retire", handle="ops", yes="y")).code == "unconfirmed"
            assert (await one.refused("seat.retire", handle="dev", yes="dev")).code == "not_so"
            assert (await one.refused("seat.retire", handle="x", yes="x")).code == "unknown_seat"
        assert len(await boxes(one, "ops")) == len(await boxes(one, "dev")) == 3
        rows = [await fleet[id].one("seat.retire", handle="ops", yes="ops") for id in ("n2", "n1")]
        assert rows[0]["node"] == rows[1]["node"] and "3 messages" in rows[0]["note"]
        assert not await boxes(one, "ops")

    over_days(test, "n1", "n2")


def test_the_handle_brings_everything_back_after_days():
    async def test(fleet):
        one = fleet["n1"]
        await lesson(one)
        await left_behind(fleet, mail=1)
        await asyncio.sleep(1.2 * DAY_S)
        await one.one("apply", text=FIRST)
        await one.one("seat.resume", handle="ops")
        await fleet.owned("ops")
        await asyncio.sleep(60)
        assert [body for _, _, body in fleet.worked] == ["left 0"]
        assert len(await one.node.parts.features.get(Lessons).of_seat("ops")) == 1
        assert not await asked(one)

    over_days(test)


@pytest.mark.quick
def test_a_retirement_under_way_ends_no_task_of_a_seat_that_is_back(monkeypatch):
    async def test(fleet):
        one = fleet["n1"]
        await left_behind(fleet)

        async def after_the_return(*args, take=service.take):
            monkeypatch.setattr(service, "take", take)
            await one.one("apply", text=FIRST)
            await one.node.send("ops", "new", id="new")
            return await take(*args)

        monkeypatch.setattr(service, "take", after_the_return)
        refusal = await one.refused("seat.retire", handle="ops", yes="ops")
        assert (await one.node.status("ops", "new")).state == "waiting"
        assert "ops is in the company again" in refusal.message

    over_days(test)
