"""Tasks after days and weeks, on a real server whose TTLs are shortened to a second a day."""

import asyncio
import contextlib
import os
import signal
from datetime import UTC, datetime

import pytest
from structlog.testing import capture_logs

from crewlet import Node
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.store import LEDGER, OWNERSHIP, TASKS, Bucket
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.rewind import STREAM
from crewlet.company import parse_company
from crewlet.errors import StoreUnavailable
from crewlet.node.tasks import sweep
from crewlet.node.tasks.cancels import CANCELS, forget_seat
from crewlet.node.tasks.timers import Timers
from crewlet.node.timer_rows import TIMERS
from crewlet.turns.settling.reflect_outbox import UNSENT
from tests.broker.real import eventually
from tests.weeks import clock
from tests.weeks.clock import SteppedClock, days, speed_up

pytestmark = [pytest.mark.real, pytest.mark.timeout(300), pytest.mark.certifies(2400)]

COMPANY = "{name: Weeks, roles: [{name: desk}]}"
DAY_S = 86_400
WITHIN_S = 60.0
SCHEDULER = "worker:scheduler"
FILLER = Bucket("filler", log=OWNERSHIP)


class Desk:
    def __init__(self, data, **options):
        self.clock = SteppedClock(datetime.now(UTC))
        self.began = self.clock.now()
        self.texts = []
        company = parse_company(COMPANY)
        self.node = Node(
            company, turn=self._turn, data=data, clock=self.clock, web=False, admin=False, **options
        )

    async def _turn(self, turn):
        self.texts += [event.body for event in turn.events]
        return "done"

    async def on_day(self, number):
        await self.clock.step_to(self.began + days(number))

    async def state(self, id):
        return (await self.node.status("desk", id)).state

    async def reaches(self, id, state):
        async def is_there():
            return await self.state(id) == state

        await eventually(is_there, WITHIN_S)

    async def run_all_that_is_due(self):
        """Timers act in the order of their times, so a new one comes after each that is due."""
        await self.node.request("desk", "last", delay_s=0.01, expires_s=DAY_S, timeout_s=WITHIN_S)
        self.texts.remove("last")

    async def restart(self):
        await self.node.stop()
        await self.node.start()
        await self.run_all_that_is_due()

    async def values(self, bucket):
        """How many values the server keeps, also below tombstones."""
        question = {"seq": 1, "next_by_subj": names.keys_of(bucket)}
        count = 0
        while stored := await self.node.broker._api.message(STREAM, question):
            count += not names.is_marker(stored.headers)
            question["seq"] = stored.sequence + 1
        return count


def play(tmp_path, monkeypatch, test, factor=DAY_S, **options):
    async def main():
        desk = Desk(tmp_path, **options)
        monkeypatch.setattr(clock, "FACTOR", factor)
        speed_up(monkeypatch, desk.clock)
        monkeypatch.setattr(sweep, "POLL_S", 0.2)
        async with desk.node:
            await test(desk)

    asyncio.run(main())


def test_a_finished_reminder_is_forgotten_and_no_restart_runs_it(tmp_path, monkeypatch):
    async def test(desk):
        await desk.node.request("desk", "remind", id="r1", delay_s=0.1)
        await desk.on_day(2.5)
        assert await desk.node.delayed() == []
        await desk.on_day(8.5)
        await desk.reaches("r1", "unknown")
        await desk.restart()
        await desk.on_day(16)
        await desk.restart()
        assert desk.texts == ["remind"]

    play(tmp_path, monkeypatch, test)


def test_a_node_that_never_runs_for_a_minute_erases_ended_tasks_as_it_stops(tmp_path, monkeypatch):
    async def test(desk):
        monkeypatch.setattr(sweep, "POLL_S", 3600.0)
        await desk.restart()
        await desk.node.request("desk", "old", id="a")
        await desk.node.send("desk", "open", id="b", delay_s=29 * DAY_S)
        await desk.on_day(9)
        await desk.node.stop()
        await desk.node.start()
        assert [await desk.values(bucket) for bucket in (LEDGER, TASKS)] == [0, 1]
        assert await desk.state("b") == "delayed"

    play(tmp_path, monkeypatch, test)


def test_a_task_that_was_cancelled_long_before_its_time_never_runs(tmp_path, monkeypatch):
    async def test(desk):
        await desk.node.send("desk", "never", id="a", delay_s=29 * DAY_S)
        await desk.node.cancel("desk", "a")
        await desk.on_day(0.5)
        await desk.on_day(9)
        assert await desk.state("a") == "unknown"
        assert await desk.node.delayed() == []
        await desk.restart()
        await desk.on_day(30)
        await desk.run_all_that_is_due()
        assert desk.texts == []
        assert await desk.values(CANCELS) == 0

    play(tmp_path, monkeypatch, test)


async def stop_until_a_task_is_late(desk):
    await desk.node.send("desk", "late", id="a", delay_s=DAY_S)
    await desk.node.stop()
    await desk.on_day(2)


async def never(timers, key):
    await asyncio.Event().wait()


@pytest.mark.certifies(2704)
def test_a_late_task_that_is_cancelled_never_runs_and_frees_its_id(tmp_path, monkeypatch):
    async def test(desk):
        await stop_until_a_task_is_late(desk)
        with monkeypatch.context() as patch:
            patch.setattr(Timers, "_act", never)
            await desk.node.start()
            await desk.node.cancel("desk", "a")
            await desk.node.stop()
        await desk.node.start()
        await desk.run_all_that_is_due()
        await desk.on_day(2.5)
        await desk.on_day(11)
        await desk.restart()
        await desk.reaches("a", "unknown")
        await desk.node.request("desk", "new", id="a", timeout_s=WITHIN_S)
        assert desk.texts == ["new"]

    play(tmp_path, monkeypatch, test)


@pytest.mark.certifies(2704)
def test_a_stop_just_after_a_long_sleep_of_the_machine_drops_no_late_task(tmp_path, monkeypatch):
    async def test(desk):
        await desk.run_all_that_is_due()
        await desk.node.send("desk", "late", id="a", delay_s=DAY_S)
        with monkeypatch.context() as patch:
            patch.setattr(Timers, "_act", never)
            await desk.on_day(10)
            await desk.node.stop()
        with capture_logs() as logs:
            await desk.node.start()
        await desk.run_all_that_is_due()
        assert desk.texts == ["late"]
        assert not [one for one in logs if "timer" in one["event"]]

    play(tmp_path, monkeypatch, test)


@pytest.mark.certifies(2704)
def test_a_late_task_outlasts_a_run_that_was_too_short_to_release_it(tmp_path, monkeypatch):
    async def test(desk):
        await desk.run_all_that_is_due()
        await stop_until_a_task_is_late(desk)
        with monkeypatch.context() as patch:
            patch.setattr(Timers, "_act", never)
            await desk.node.start()

            async def has_scheduler():
                return not (await BucketLeases(desk.node.broker.store).read(SCHEDULER)).released

            await eventually(has_scheduler, WITHIN_S)
            await desk.node.stop()
        await desk.on_day(11)
        await desk.node.start()
        await desk.run_all_that_is_due()
        assert desk.texts == ["late"]

    play(tmp_path, monkeypatch, test)


def test_the_cancels_of_a_retired_seat_stay_deleted(tmp_path, monkeypatch):
    async def test(desk):
        store = desk.node.broker.store
        await store.put(CANCELS, "gone.a", b"{}")
        await forget_seat(store, "gone")
        await desk.on_day(2.5)
        assert await store.list(CANCELS) == []

    play(tmp_path, monkeypatch, test)


@pytest.mark.parametrize("timed", [{"delay_s": 0.1}, {"expires_s": 3600}], ids=["delay", "expiry"])
def test_an_id_serves_a_new_task_after_a_week(tmp_path, monkeypatch, timed):
    async def test(desk):
        await desk.node.request("desk", "first", id="a", **timed)
        await desk.on_day(9)
        if "expires_s" in timed:
            await desk.restart()
        assert await desk.node.request("desk", "second", id="a", timeout_s=20, **timed) == "done"
        assert desk.texts == ["first", "second"]

    play(tmp_path, monkeypatch, test)


def test_a_reflected_turn_leaves_no_event_below_its_tombstone(tmp_path, monkeypatch):
    reflected = asyncio.Event()

    async def reflect(turn):
        reflected.set()

    async def test(desk):
        await desk.node.request("desk", "x" * 50_000)
        await reflected.wait()

        async def is_deleted():
            return await desk.values(UNSENT) == 0

        await eventually(is_deleted)

    play(tmp_path, monkeypatch, test, factor=1, reflect=reflect)


@pytest.mark.certifies(2704)
def test_a_start_removes_the_cancelled_timers_that_a_killed_broker_brings_back(
    tmp_path, monkeypatch
):
    """The server undoes the removal of a file's last message, if the file has other tombstones."""
    ids = [f"{number}" for number in range(4)]

    async def test(desk):
        monkeypatch.setattr(sweep, "POLL_S", DAY_S)  # a sweep would remove them too
        broker = desk.node.broker
        store = broker.store

        async def begin_a_file():
            for _ in range(5):
                revision = await store.put(FILLER, "large", b"x" * 10**6)
            await store.erase(FILLER, "large", revision - 1)

        early = [await store.put(FILLER, id, b"") for id in ids]
        await begin_a_file()
        for id, revision in zip(ids, early, strict=True):
            await desk.node.send("desk", "never", id=id, delay_s=20 * DAY_S)
            await store.erase(FILLER, id, revision)
            await begin_a_file()
        for row in await store.list(TASKS):  # each timer must be the last message of its file
            await store.put(TASKS, row.key, row.value)
            await store.erase(TASKS, row.key, row.revision)
        for id in ids:
            await desk.node.cancel("desk", id)
        pid = broker.server_pid
        os.kill(pid, signal.SIGKILL)

        async def is_back():
            with contextlib.suppress(StoreUnavailable):
                return broker.server_pid not in (None, pid) and not await broker.store.list(TIMERS)

        await eventually(is_back, WITHIN_S)
        assert await desk.values(TIMERS) > 0, "the server has undone nothing"
        await desk.restart()
        await desk.on_day(21)
        await desk.run_all_that_is_due()
        assert await desk.node.delayed() == []
        assert desk.texts == []

    play(tmp_path, monkeypatch, test, factor=DAY_S // 2)
