"""Ended rows go in each fleet, whatever the roles of its nodes and however briefly they run."""

import asyncio

import pytest

from crewlet.broker.coordination.store import LEDGER, TASKS
from crewlet.node.tasks import sweep
from crewlet.turns.ledger.store import Ledger, Result
from tests.node.tasks.fleet import BROKERS, play
from tests.node.tasks.test_no_age import DAY_S, alone, rows, state

pytestmark = pytest.mark.certifies(2701)


async def stop_all(fleet):
    while fleet.nodes:
        await fleet.nodes.pop().node.stop()


async def nine_days_after_a_task(fleet):
    await fleet.far.request("dev", "ended", id="a")
    await fleet.far.pauses.pause("dev", "ada")
    await asyncio.sleep(2)
    await fleet.far.send("dev", "open", id="b")
    await stop_all(fleet)
    await asyncio.sleep(9 * DAY_S)


@pytest.mark.parametrize("role", ["seats", "ingress", "data"])
def test_a_fleet_without_a_scheduler_erases_only_ended_tasks(role):
    async def test(fleet):
        await nine_days_after_a_task(fleet)
        for id in ("n2", "n3"):
            await fleet.start(id, roles=(role,))
        await asyncio.sleep(70)
        assert await rows(fleet) == (1, 0)
        assert await state(fleet, "b") == "waiting"
        assert len(fleet.far.parts.features.open_ids) == 2, "it must see all open work"

    alone(test)


def test_a_script_on_an_outside_broker_erases_ended_tasks_as_it_stops():
    async def test(fleet):
        await nine_days_after_a_task(fleet)
        await fleet.start("n2")
        await fleet.restart()
        assert await rows(fleet) == (1, 0)

    alone(test)


def test_only_the_node_of_the_scheduler_sweeps_and_not_again_at_its_stop(monkeypatch):
    swept = []

    async def note(host):
        swept.append(host.node_id)

    async def test(fleet):
        await nine_days_after_a_task(fleet)
        monkeypatch.setattr(sweep, "sweep", note)
        for id in ("n2", "n3"):
            await fleet.start(id)
        await asyncio.sleep(70)
        await stop_all(fleet)
        assert len(swept) == 1

    alone(test)


def test_a_silent_broker_delays_the_stop_by_a_second(monkeypatch):
    async def silent(store, bucket):
        await asyncio.Event().wait()

    async def test(fleet):
        node = fleet.far
        await node.drain()
        monkeypatch.setattr(sweep, "first_row", silent)
        began = node.clock.monotonic()
        await node.stop()
        assert node.clock.monotonic() - began < 1.5

    alone(test)


@BROKERS
def test_two_sweeps_at_once_keep_the_rows_of_open_work(broker, tmp_path):
    async def test(fleet):
        node = fleet.far
        ledger = Ledger(node.broker.store)
        long_ago = node.clock.now() - sweep.OVERDUE
        needed = []
        for number in range(40):
            id = f"ended-{number}"
            if number % 8 == 0:
                id = (await node.send("dev", "later", delay_s=DAY_S)).event.id
                needed.append(id)
            await ledger.record(
                "dev", [id], turn_id="t", node="n", at=long_ago, result=Result("ack", "OK")
            )
        await asyncio.gather(*(sweep.sweep(one.node.parts.tasks._host) for one in fleet.nodes))
        assert all([await ledger.has("dev", id) for id in needed])
        for bucket in (LEDGER, TASKS):
            assert len(await node.broker.store.names(bucket, "")) == len(needed)

    play(test, broker, tmp_path)
