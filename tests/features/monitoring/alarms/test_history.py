"""The alarm about incomplete history reads, from the reads themselves."""

import asyncio
from datetime import timedelta

from actors.system import run_virtual
from crewlet.features.monitoring.alarms.facts import NodeFacts
from crewlet.features.monitoring.alarms.rules import node_alarms
from crewlet.storage.event_store.rows import moment
from crewlet.storage.history.arguments import TurnsArgs
from crewlet.storage.history.coverage import Member
from tests.storage.history.fleets import Fleet


async def alarms_after_a_read(fleet):
    await fleet.history.turns(TurnsArgs())
    reads, partial = fleet.history.recent_reads()
    counts = {"reads": reads, "partial_reads": partial, "missing": fleet.history.recently_missing()}
    return node_alarms(NodeFacts(node="n0", now=fleet.clock.now(), **counts))


def test_it_names_a_node_that_has_left_and_ends_when_it_says():
    async def main():
        fleet = Fleet(1)
        left = fleet.now - int(timedelta(days=30, minutes=-10).total_seconds() * 1e6)
        fleet.members.append(Member("old", left))
        await asyncio.sleep(9 * 60)
        (alarm,) = await alarms_after_a_read(fleet)
        assert "old: it has left the fleet" in alarm.text and "start" not in alarm.fix
        assert f"after {moment(left) + timedelta(days=30):%Y-%m-%d %H:%M} UTC" in alarm.fix
        await asyncio.sleep(301)
        assert await alarms_after_a_read(fleet) == []
        assert fleet.history.recently_missing() == ()

    run_virtual(main)


def test_it_names_a_silent_node_and_promises_no_date():
    async def main():
        fleet = Fleet(2)
        fleet.scripted = {"n1": None}
        (alarm,) = await alarms_after_a_read(fleet)
        assert "n1: no answer" in alarm.text
        assert "network of n1" in alarm.fix and "UTC" not in alarm.fix

    run_virtual(main)
