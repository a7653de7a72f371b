"""The repair of the timers on a real server, with rows as 0.9.0 has left them."""

import asyncio
import contextlib
import itertools
from datetime import UTC, datetime, timedelta

import msgspec
import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from actors.fleet.lease import Lease
from actors.system import SystemClock
from crewlet import topics
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.coordination.store import TASKS
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.rewind import STREAM, CheckedApi
from crewlet.events import Event, Trace, encode, types
from crewlet.events.bodies import TaskAssigned
from crewlet.events.bodies.tasks import EXPIRES_AT, TASK_ID
from crewlet.events.ids import named_id
from crewlet.node.tasks.cancels import CANCELS
from crewlet.node.tasks.owner import EXPIRED
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.node.tasks.upgrade import evidence
from crewlet.node.tasks.upgrade import timers as repair
from crewlet.node.tasks.upgrade.scheduler import scheduler_ran_until
from crewlet.node.timer_rows import ROWS, TIMERS, Timer, key_of
from crewlet.turns.ledger.store import Ledger, begun_key
from crewlet.turns.messages.cancelled import note_cancelled
from tests.broker.real import connected
from tests.upgrade.steps import run_step

pytestmark = [pytest.mark.real, pytest.mark.certifies(2401)]

INBOX = topics.inbox_of("desk")
SCHEDULER = "worker:scheduler"


def day(number):
    return datetime.now(UTC) + timedelta(days=number)


def event_id(id):
    return named_id("desk", id)


class Rows:
    """Writes without a TTL, and so without a rollup. What has expired is not written at all."""

    def __init__(self, broker):
        self.broker = broker
        self.store = broker.store
        self.tasks = TaskRows(broker.store, SystemClock())

    async def put(self, bucket, key, value):
        await self.store.put(replace(bucket, age_s=None), key, msgspec.json.encode(value))

    async def timer(self, kind, id, at):
        timer = Timer(kind, "desk", event_id(id), id, at)
        await self.put(TIMERS, timer.key, timer)

    async def row(self, name, /, **fields):
        await self.put(TASKS, event_id(name), TaskRow("desk", **fields))

    async def delayed(self, id, at):
        await self.timer("due", id, at)
        await self.row(id, id=id, due_at=at)

    async def publish(self, id, expires_at):
        payload = {TASK_ID: id, EXPIRES_AT: expires_at}
        body = TaskAssigned(handle="desk", text=id)
        task = Event.new(
            types.TASK_ASSIGNED,
            id=event_id(id),
            at=day(0),
            trace=Trace.root(),
            payload=payload,
            body=body,
        )
        return (await self.broker.publish(INBOX.topic, encode(task), message_id=id)).position

    async def expiring(self, id, at, has_row=True):
        position = await self.publish(id, at)
        await self.timer("expiry", id, at)
        if has_row:
            await self.row(id, id=id, position=position)

    async def record(self, key, at, result=None):
        await Ledger(self.store).record("desk", [key], turn_id="", node="n", at=at, result=result)

    async def lease(self, resource, **fields):
        leases = BucketLeases(self.store)
        lease = Lease(resource=resource, owner="n/1", node="n", epoch=1, session=1)
        lease = replace(await leases.read(resource) or lease, **fields)
        await leases.write(lease)
        return (await self.store.writes(names.LEASES, resource.replace(":", ".")))[-1].at

    async def live(self):
        return {ROWS.codec.decode(entry.value).id for entry in await self.store.list(TIMERS)}

    async def may_read(self, bucket, key):
        """The values that the key has now, or will have when the later ones expire."""
        return [one.entry for one in await self.store.writes(bucket, key) if not one.entry.gone]

    async def clear(self):
        await self.broker._api.call(f"STREAM.PURGE.{STREAM}")

    async def repair(self):
        with capture_logs() as logs:
            await run_step(repair.REMOVE_RETURNED, self.broker, SystemClock())
        return logs


def play(folder, test):
    async def main():
        async with connected(folder) as broker:
            await broker.ensure(INBOX)
            await test(Rows(broker))

    asyncio.run(main())


@contextlib.contextmanager
def before_each_request(call):
    """`call` gets the request's number. The requests that it makes itself do not count."""
    ask, numbers, inside = CheckedApi.ask, itertools.count(), set()

    async def asking(*words, **named):
        if (task := asyncio.current_task()) not in inside:
            inside.add(task)
            try:
                await call(next(numbers))
            finally:
                inside.remove(task)
        return await ask(*words, **named)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CheckedApi, "ask", asking)
        yield


WAITING = {"ahead", "unreleased", "sent again", "expiring", "held for weeks"}
CANCELLED = ("cancelled today", "cancelled weeks ago")


async def write_weeks(rows):
    await rows.delayed("ahead", day(3))
    await rows.delayed("unreleased", day(-2))
    await rows.timer("due", "finished", day(-9))
    await rows.delayed("released", day(-2))
    await rows.row("released", id="released", position=1)
    await rows.delayed("lost", day(-9))
    for id in CANCELLED:
        await rows.delayed(id, day(9))
    await note_cancelled(rows.store, "desk", [event_id("cancelled today")], day(0))
    await rows.row("cancelled today", id="cancelled today", cancelled=True)
    await rows.store.delete(TIMERS, key_of("due", "desk", event_id("cancelled today")))
    await rows.put(CANCELS, f"desk.{event_id('cancelled weeks ago')}", {})
    await rows.store.delete(CANCELS, f"desk.{event_id('cancelled weeks ago')}")
    await rows.put(CANCELS, f"desk.{event_id('sent again')}", {})
    await rows.delayed("sent again", day(9))
    await rows.store.delete(CANCELS, f"desk.{event_id('sent again')}")
    await rows.lease(SCHEDULER, released=True)


async def write_expiries(rows, suffix=""):
    await rows.expiring(f"held for weeks{suffix}", day(2), has_row=False)
    await rows.expiring(f"expiring{suffix}", day(2))
    await rows.expiring(f"begun{suffix}", day(2))
    await rows.record(begun_key(event_id(f"begun{suffix}")), day(0))
    await rows.timer("expiry", f"gone{suffix}", day(2))
    await rows.timer("expiry", f"other expiry{suffix}", day(2))
    position = await rows.publish(f"other expiry{suffix}", day(5))
    await rows.row(f"other expiry{suffix}", position=position)


async def check_weeks(rows, waiting):
    assert await rows.live() == waiting
    for key in await rows.store.names(TIMERS, ""):
        assert {
            ROWS.codec.decode(one.value).id for one in await rows.may_read(TIMERS, key)
        } <= waiting
    for id in (*CANCELLED, "lost", "released"):
        assert not any(b"due_at" in one.value for one in await rows.may_read(TASKS, event_id(id)))
    assert (await rows.tasks.get(event_id("cancelled today"))).cancelled
    assert (await rows.tasks.get(event_id("released"))).position == 1


@pytest.mark.quick
def test_only_the_timers_of_waiting_tasks_stay_and_the_log_says_what_went(tmp_path):
    async def test(rows):
        await write_weeks(rows)
        await write_expiries(rows)
        for id, days_ago in {"skipped": 2, "expired at its release": 0}.items():
            await rows.timer("expiry", id, day(-9))
            await rows.record(event_id(id), day(-days_ago), EXPIRED)
            await rows.row(id, id=id, position=99)
        logs = await rows.repair()
        await check_weeks(rows, WAITING)
        lost = {one["id"] for one in logs if one["event"] == "task_was_lost"}
        assert lost == {"lost", "skipped"}
        assert [one["timers"] for one in logs if one["event"] == "returned_timers_removed"] == [9]
        assert await rows.repair() == []

    play(tmp_path, test)


@pytest.mark.quick
def test_a_late_task_waits_if_no_scheduler_has_run_since_its_time(tmp_path):
    async def test(rows):
        await rows.timer("due", "without a row", day(-9))
        await rows.delayed("restored", day(-9))
        assert await rows.repair() == []
        assert await rows.live() == {"without a row", "restored"}

    play(tmp_path, test)


@pytest.mark.quick
def test_the_scheduler_ran_until_the_last_renewal_of_its_session(tmp_path):
    async def test(rows):
        assert await scheduler_ran_until(rows.store) is None
        await rows.lease("node:n")
        taken = await rows.lease(SCHEDULER)
        assert await scheduler_ran_until(rows.store) == taken
        renewed = await rows.lease("node:n")
        await rows.lease("node:n", released=True)  # by a peer, which may start days later
        await rows.lease("node:n", released=False, epoch=2, session=2)
        assert await scheduler_ran_until(rows.store) == renewed
        released = await rows.lease(SCHEDULER, released=True)
        assert await scheduler_ran_until(rows.store) == released

    play(tmp_path, test)


def test_an_expiry_stays_if_a_long_inbox_may_have_its_task(tmp_path, monkeypatch):
    monkeypatch.setattr(evidence, "MAX_PEEKED", 1)

    async def test(rows):
        await rows.publish("first", day(1))
        await rows.expiring("second", day(2), has_row=False)
        await rows.repair()
        assert await rows.live() == {"second"}

    play(tmp_path, test)


class Killed(BaseException):
    pass


def test_the_next_start_finishes_a_repair_that_was_killed_at_any_request(tmp_path, monkeypatch):
    monkeypatch.setattr(repair, "AT_ONCE", 1)

    async def test(rows):
        for last in itertools.count():

            async def kill(number, last=last):
                if number == last:
                    raise Killed

            await rows.clear()
            await write_weeks(rows)
            with before_each_request(kill), contextlib.suppress(Killed):
                await rows.repair()
                break
            await rows.repair()
            await check_weeks(rows, {"ahead", "unreleased", "sent again"})
        assert last > 30

    play(tmp_path, test)
