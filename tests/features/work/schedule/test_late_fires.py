"""A schedule's newest missed time fires once, however late."""

import asyncio
import time
from datetime import UTC, datetime, timedelta

import pytest

from crewlet import Node
from crewlet.broker.coordination.store import SCHEDULES
from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.features.work.schedule.dispatches import DISPATCH_BUCKET
from crewlet.features.work.schedule.state import ScheduleStateStore
from tests.features.work.schedule.schedule_bench import in_a_world
from tests.node.operated import Operated

pytestmark = [pytest.mark.quick, pytest.mark.certifies(2750)]

COMPANY = """
name: Company T
roles:
  - name: Dev
    schedules: [{name: invoices, cron: 0 9 1 * *, text: Send the invoices}]
"""

FIRST = datetime(2026, 6, 1, 9, tzinfo=UTC)
MINUTE = timedelta(minutes=1)


async def work(world, until):
    worker = world.worker("a")
    await worker.begin()
    await world.until(until)
    worker.kill()
    return worker


@pytest.mark.parametrize(
    ("late", "month", "missed"),
    [(timedelta(hours=3), 6, []), (timedelta(days=29), 6, []), (timedelta(days=100), 9, [3])],
)
def test_the_newest_missed_time_fires_once(late, month, missed):
    async def play(world):
        await work(world, FIRST - MINUTE)
        await world.until(FIRST + late)
        await work(world, world.now() + MINUTE)
        await work(world, world.now() + MINUTE)
        assert await world.labels() == [f"2026-{month:02}-01T09:00+00:00"]
        assert [body.missed for _, body in await world.records() if body.missed] == missed

    in_a_world(COMPANY, FIRST - 2 * MINUTE, play)


def test_a_schedule_with_a_new_time_fires_for_no_earlier_one():
    async def play(world):
        await work(world, FIRST - MINUTE)
        await world.until(FIRST + timedelta(days=3))
        world.apply(COMPANY.replace("0 9 1", "0 10 1"))
        await work(world, world.now() + MINUTE)
        assert await world.labels() == []

    in_a_world(COMPANY, FIRST - 2 * MINUTE, play)


@pytest.mark.field("C22")
def test_a_claim_lasts_until_the_saved_state_has_passed_it(monkeypatch):
    async def fail(*_):
        raise StoreUnavailable("no answer")

    async def play(world):
        await work(world, FIRST - MINUTE)
        with monkeypatch.context() as patch:
            patch.setattr(ScheduleStateStore, "write", fail)
            await work(world, FIRST + MINUTE)
        await world.until(FIRST + timedelta(days=20))
        await work(world, world.now() + MINUTE)
        assert await world.labels() == ["2026-06-01T09:00+00:00"]

    in_a_world(COMPANY, FIRST - 2 * MINUTE, play)


@pytest.mark.parametrize("dies_after_saving", [False, True])
def test_a_passed_claim_expires(dies_after_saving):
    async def play(world):
        worker = world.worker("a")
        await worker.begin()
        store = worker.client.store
        update = store.update

        async def update_and_die(bucket, *rest):
            revision = await update(bucket, *rest)
            if bucket == SCHEDULES and dies_after_saving:
                worker.kill()
            return revision

        store.update = update_and_die
        await world.until(FIRST + MINUTE)
        worker.kill()
        assert len(await store.list(DISPATCH_BUCKET)) == 1
        await work(world, world.now() + MINUTE)
        await world.until(FIRST + timedelta(days=3))
        assert await store.list(DISPATCH_BUCKET) == []

    in_a_world(COMPANY, FIRST - 2 * MINUTE, play)


class ShiftedClock:
    def __init__(self, now):
        self._shift = now - datetime.now(UTC)

    def monotonic(self):
        return time.monotonic()

    def now(self):
        return datetime.now(UTC) + self._shift


@pytest.mark.real
def test_on_a_real_server_the_task_runs_and_the_report_counts_the_older_times(tmp_path):
    labels = asyncio.Queue()

    async def turn(turn):
        labels.put_nowait(turn.events[0].metadata["label"])

    def node_at(now):
        clock = ShiftedClock(now)
        return Node(parse_company(COMPANY), turn=turn, data=tmp_path, clock=clock, web=False)

    async def play():
        async with node_at(FIRST - timedelta(days=1)) as node:
            while not await ScheduleStateStore(node.broker.store).read():
                await asyncio.sleep(0.05)
        async with node_at(FIRST + timedelta(days=61, hours=3)) as node:
            assert await labels.get() == "2026-08-01T09:00+00:00"
            while (await Operated(node).one("report"))["missed_fires"] != 2:
                await asyncio.sleep(0.05)

    asyncio.run(asyncio.wait_for(play(), 20))
    assert labels.empty()
