"""The report claims no more than its records have."""

import asyncio
from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.broker.coordination.store import CONFIG
from crewlet.events import Event, Trace
from crewlet.events.bodies import BackupRequested
from crewlet.features.landing.checks.machine.landing import Item
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.storage.statelog.retention.rows import LastBackup, now_us
from tests.features.landing.checks.exploration import START, finding, work
from tests.features.supervision.report.night import play


@pytest.mark.parametrize("missing", [(), ("pages",)])
def test_a_backup_that_left_out_a_part_does_not_count(missing):
    async def test(night):
        node = night.first.node
        made = LastBackup(identity="", generation=1, seq=1, at_us=now_us(node.clock))
        await node.parts.features.get(NodeRetention).rows.note_backup("tracker", made)
        body = BackupRequested(dir="b", finished=True, streams=1, missing=missing)
        node.queue.record_soon(
            Event.new(body.TYPE, at=node.clock.now(), trace=Trace.root(), body=body)
        )
        await asyncio.sleep(1)
        assert (await night.report())["backup_overdue"] == bool(missing)

    play(test)


@pytest.mark.parametrize(("days_ago", "missing"), [(0, ["cost"]), (9, [])])
def test_the_cost_is_incomplete_if_events_of_its_time_were_lost(days_ago, missing):
    async def test(night):
        node = night.first.node
        until = node.clock.now() - timedelta(days=days_ago)
        await node.broker.store.put(CONFIG, "events.lost", until.isoformat().encode())
        assert list((await night.report())["coverage"]["missing"]) == missing

    play(test)


def test_a_closed_item_has_its_verdict_before_the_checks_event_is_stored():
    async def test(night):
        await night.new(assignee="code")
        item = Item("ENG-1", (await night.item("ENG-1")).id)
        merged = replace(work("abc"), check=finding("merged", "abc"))
        row = replace(START, state="merged", work=merged, items=(item,))
        await LandingStore(night.first.node.broker.store).write(None, row, 0)
        await night.set("ENG-1", state="done")
        assert (await night.report())["done"][0]["verdict"] == "merged"

    play(test)
