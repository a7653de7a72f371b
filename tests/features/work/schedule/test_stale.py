"""Which collected tasks a model skips. Nodes start at 00:00 UTC."""

import re
from asyncio import sleep
from datetime import timedelta
from unittest.mock import AsyncMock, Mock

import pytest

from crewlet.agents.loop import ModelLoop
from crewlet.agents.models.scripted import Step
from crewlet.broker.memory.client import MemoryClient
from crewlet.errors import StoreUnavailable
from crewlet.features.work.schedule import guard, skipped_times
from crewlet.storage.history.reader import FleetHistory
from crewlet.turn import Nak
from tests.features.supervision.report.night import COMPANY, play

pytestmark = pytest.mark.certifies(2020, 2021)


def entry(name="poll", cron="1-3 * * * *", text="look", zone="UTC"):
    return f"{{name: {name}, cron: '{cron}', text: {text}, zone: {zone}}}"


def scheduled(*entries, seats=("Dev",), more=""):
    company = COMPANY
    for seat in seats:
        own = f"name: {seat}{more}, schedules: [{', '.join(entries)}]"
        company = company.replace(f"name: {seat}", own)
    return company


def time_in(request):
    return "".join(re.findall(r"label: \S+T(\d\d:\d\d)", request.text))


def times(night):
    return list(filter(None, map(time_in, night.model.requests)))


async def pause(night, seconds):
    for handle in ("dev", "code"):
        await night.first.ask("seat.pause", handle=handle)
    await sleep(seconds)


async def resume(night):
    for handle in ("dev", "code"):
        await night.first.ask("seat.resume", handle=handle)
    await sleep(15)


@pytest.mark.quick
def test_the_model_is_told_the_skipped_times_and_code_gets_each_task():
    async def test(night):
        await pause(night, 200)
        await resume(night)
        assert times(night) == ["00:03"]
        assert re.search(r"skipped: \S+T00:01\S+, \S+T00:02\S+ ", night.model.requests[0].text)
        assert [turn.text for turn in night.turns] == ["look"] * 3
        assert (await night.report())["skipped_fires"] == 2
        since = night.first.node.clock.now() - timedelta(seconds=1)
        assert (await night.report(since=since.isoformat()))["skipped_fires"] == 0

    play(test, company=scheduled(entry(), seats=("Dev", "Code")))


def test_the_last_task_of_each_day_of_the_zone_runs():
    async def test(night):
        await pause(night, 62 * 60 + 20)
        await resume(night)
        assert times(night) == ["23:59", "00:02"]
        yesterday, today = (one.text for one in night.model.requests)
        assert re.search(r"skipped: from \S+T23:0[01]\S+ to \S+T23:58", yesterday)
        assert re.search(r"skipped: \S+T00:00\S+, \S+T00:01\S+ ", today)

    play(test, company=scheduled(entry(cron="* * * * *", zone="Etc/GMT+1")))


@pytest.mark.parametrize(
    ("after", "run"),
    [
        (COMPANY, []),
        (scheduled(entry(text="edited")), ["00:03"]),
        (scheduled(entry(name="renamed")), ["00:03"]),
        (scheduled(entry(name="renamed", text="edited")), ["00:03"]),
        (scheduled(entry(name="renamed", cron="4 * * * *")), ["00:04"]),
    ],
    ids=["removed", "edited", "renamed", "both", "fired again"],
)
@pytest.mark.quick
def test_only_a_removal_drops_the_last_task_and_one_by_hand_always_runs(after, run):
    async def test(night):
        await pause(night, 5)
        await night.first.ask("schedule.run", name="poll")
        await sleep(195)
        await night.first.one("apply", text=after)
        await sleep(60)
        await resume(night)
        assert times(night) == ["00:00", *run]

    play(test, company=scheduled(entry()), nodes=("n1", "n2"))


@pytest.mark.quick
def test_the_tasks_of_a_removed_schedule_are_dropped_without_the_history(monkeypatch):
    async def test(night):
        await pause(night, 70)
        await night.first.one("apply", text=COMPANY)
        await sleep(15)
        monkeypatch.setattr(FleetHistory, "events", AsyncMock(return_value=Mock(rows=[])))
        await resume(night)
        assert times(night) == []
        assert (await night.report())["skipped_fires"] == 1

    play(test, company=scheduled(entry()))


@pytest.mark.quick
def test_a_removed_schedule_is_not_taken_for_another_with_the_same_times():
    other = entry(name="other", text="count")

    async def test(night):
        await pause(night, 70)
        await night.first.one("apply", text=scheduled(other))
        await sleep(15)
        await resume(night)
        assert times(night) == ["00:01"]
        assert "count" in night.model.requests[0].text

    play(test, company=scheduled(entry(), other))


@pytest.mark.quick
def test_a_task_that_was_tried_replaces_no_other(monkeypatch):
    async def logged(host, fire):
        return ["its prompt"] if fire.at.minute == 2 else []

    async def test(night):
        await pause(night, 130)
        await resume(night)
        assert times(night) == ["00:01", "00:02"]

    monkeypatch.setattr(guard, "_logged_rows", logged)
    play(test, company=scheduled(entry()))


@pytest.mark.quick
def test_a_task_by_hand_replaces_no_other():
    async def test(night):
        await pause(night, 250)
        await night.first.ask("schedule.run", name="poll")
        await resume(night)
        assert times(night) == ["00:03", "00:04"]

    play(test, company=scheduled(entry()))


@pytest.mark.parametrize("peeks_further", [True, False])
def test_the_later_task_is_found_behind_many_messages(peeks_further, monkeypatch):
    if not peeks_further:
        after = MemoryClient.peek_after
        monkeypatch.setattr(MemoryClient, "peek", lambda self, box, n: after(self, box, 0, n))
        monkeypatch.setattr("crewlet.broker.peeking.PeeksFurther", type(None))

    async def test(night):
        await pause(night, 80)
        for n in range(150):
            await night.first.node.send("dev", f"task {n}", sender="scheduler")
        await sleep(120)
        await resume(night)
        await sleep(60)
        assert times(night) == (["00:03"] if peeks_further else ["00:01", "00:03"])
        assert len(night.model.requests) - len(times(night)) == 150

    play(test, company=scheduled(entry()))


@pytest.mark.parametrize("begun", [True, False])
@pytest.mark.quick
def test_after_an_outage_only_a_begun_task_is_finished(begun):
    answered = None

    def answer(request):
        if answered is None:
            raise ConnectionError("refused")
        answered.append(time_in(request))
        return "Done."

    async def test(night):
        nonlocal answered
        await sleep(400)
        answered = []
        await sleep(700)
        assert answered == ["00:01"] * begun + ["00:05"]
        told = re.findall(r"T00:0(\d)", night.model.requests[-1].text.partition("skipped:")[2])
        assert told == ["1", "2", "3", "4"][begun:]

    first = [Step("work_create", {"title": "Half", "assignee": "ada"})] * begun
    play(test, *first, answer, company=scheduled(entry(cron="1-5 * * * *")))


@pytest.mark.quick
def test_a_replayed_task_runs_although_its_schedule_was_removed(monkeypatch):
    async def fail(self):
        return Nak("too long", retry=False)

    async def test(night):
        with monkeypatch.context() as patch:
            patch.setattr(ModelLoop, "run", fail)
            await sleep(80)
        await night.first.one("apply", text=COMPANY)
        await sleep(20)
        (letter,) = await night.first.ask("dlq.list")
        await night.first.ask("dlq.replay", ids=[letter["id"]])
        await sleep(10)
        assert times(night) == ["00:01"]

    play(test, company=scheduled(entry()))


@pytest.mark.quick
def test_a_task_runs_if_its_time_cannot_be_passed_on(monkeypatch):
    async def fail(*_):
        raise StoreUnavailable("down")

    async def test(night):
        await pause(night, 200)
        await resume(night)
        assert times(night) == ["00:01", "00:02", "00:03"]

    monkeypatch.setattr(skipped_times, "pass_on", fail)
    play(test, company=scheduled(entry()))


def test_after_a_full_budget_an_item_gets_its_turn_at_midnight():
    async def test(night):
        await sleep(57 * 60)
        assert night.first.node.outages.holding("dev").hold == "budget"
        paid = len(night.model.requests)
        await night.new(assignee="dev")
        await sleep(200)
        asked = night.model.requests[paid:]
        assert list(filter(None, map(time_in, asked))) == ["23:55"]
        assert any("Fix it" in one.text for one in asked)

    each_minute = entry(cron="1-55 * * * *", zone="Etc/GMT+1")
    company = scheduled(each_minute, more=", budget: {day: 0.4 USD}")
    company = company.replace("input: 1, output: 9", "input: 10, output: 1")
    play(test, company=company, more="scheduling: {timezone: Etc/GMT+1}\n")


@pytest.mark.parametrize("removed", [False, True])
def test_an_outage_of_hours_ends_with_one_paid_turn_or_none(removed):
    answered = None

    def answer(request):
        if answered is None:
            raise ConnectionError("refused")
        answered.append(request)
        return "Done."

    async def test(night):
        nonlocal answered
        await sleep(2 * 3600)
        if removed:
            await night.first.one("apply", text=COMPANY)
        answered = []
        await sleep(900)
        assert list(map(time_in, answered)) == ([] if removed else ["01:55"])
        assert all(one.text.partition("skipped:")[2].count("5+00:00") == 11 for one in answered)
        assert (await night.report())["skipped_fires"] == 11 + removed
        assert await night.needs() == []
        assert await night.first.node.request("dev", "hello", timeout_s=5) == "Done."

    play(test, answer, company=scheduled(entry(cron="5-55/10 0-1 * * *")))
