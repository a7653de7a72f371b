"""No fire starves, and no hold is paid for fire by fire. Nodes start at 00:00 UTC.

Each seed plays one story twice: on a model's seat, and on the same seat without the guard, which
gets every fire. The second is the oracle.
"""

import random
import re
from asyncio import get_running_loop, sleep
from dataclasses import dataclass, field
from unittest.mock import AsyncMock, patch

import pytest

from crewlet.features.work.schedule import feature
from tests.features.supervision.report.night import play
from tests.features.work.schedule.test_stale import entry, scheduled, time_in

pytestmark = pytest.mark.certifies(2200)

FIRE_S = 2
SLACK_S = 3
"""Lifting a hold and passing over skipped tasks take a moment."""


@dataclass
class Story:
    """All times are seconds after the start. A fire is named by its time."""

    fires: range
    tasks: list[tuple[float, float]]
    """When each is sent, and how long it takes."""
    stops: list[tuple[float, float, str]] = field(default_factory=list)
    """From when to when, and the kind: a pause, a hold or an outage."""
    cron: str = "* * * * *"


@dataclass
class Run:
    """An answered request: for a fire and the times that it names, or for the task `sent` then."""

    at: float
    sent: float
    fires: list[int]


def story_of(seed):
    """Tasks come as fast as the seat works, behind a queue that is longer than the period."""
    draw = random.Random(seed)
    last_minute = draw.randint(9, 14)
    tasks = [(draw.uniform(2, 50), draw.uniform(20, 60)) for _ in range(draw.choice([0, 3, 5]))]
    at = 50.0
    while (at := at + (length := draw.uniform(20, 70))) < last_minute * 60:
        if tasks or draw.random() < 0.5:
            tasks.append((at, length))
    stops = []
    end = 0.0
    for _ in range(draw.randint(0, 2)):
        start = end + draw.uniform(20, 240)
        end = start + draw.choice([10, 70, 330])
        stops.append((start, end, draw.choice(["pause", "hold", "outage", "outage"])))
    return Story(range(60, last_minute * 60 + 1, 60), tasks, stops, f"1-{last_minute} 0 * * *")


def seconds_of(time):
    return int(time[:2]) * 3600 + int(time[3:]) * 60


async def stop(night, kind, *, on):
    if kind == "pause":
        await night.first.ask("seat.pause" if on else "seat.resume", handle="dev")
    elif kind == "hold":
        await night.first.ask("seat.hold" if on else "seat.release", handle="dev", reason="test")
    elif not on:  # as an operator would, so that both seats go on at the same moment
        await night.first.ask("seat.release", handle="dev", reason="provider")


def runs_of(story):
    runs = []
    began = 0.0

    def now():
        return get_running_loop().time() - began

    async def answer(request):
        at = now()
        if any(start <= at < end and kind == "outage" for start, end, kind in story.stops):
            raise ConnectionError("refused")
        if time := time_in(request):
            named = re.findall(r"T(\d\d:\d\d)", request.text.partition("skipped:")[2])
            runs.append(Run(at, seconds_of(time), [*map(seconds_of, [*named, time])]))
            await sleep(FIRE_S)
        else:
            sent, length = map(float, re.findall(r"job (\S+) (\S+) ", request.text)[0])
            runs.append(Run(at, sent, []))
            await sleep(length)
        return "Done."

    async def test(night):
        nonlocal began
        clock = night.first.node.clock.now()
        began = get_running_loop().time() - clock.minute * 60 - clock.second
        steps = [(at, "send", f"job {at} {length} .") for at, length in story.tasks]
        for start, end, kind in story.stops:
            steps += [(start, "on", kind), (end, "off", kind)]
        for at, step, what in sorted(steps):
            await sleep(at - now())
            if step == "send":
                await night.first.node.send("dev", what)
            else:
                await stop(night, what, on=step == "on")
        while sum(len(run.fires) or 1 for run in runs) < len(story.fires) + len(story.tasks):
            assert now() < 3600, "the queue never drains"
            await sleep(10)

    play(test, answer, company=scheduled(entry(cron=story.cron)))
    return runs


def check(story):
    runs = runs_of(story)
    with patch.object(feature, "skip_stale", AsyncMock(return_value=None)):
        oracle = runs_of(story)
    assert [run.fires for run in oracle if run.fires] == [[fire] for fire in story.fires]
    assert sorted(fire for run in runs for fire in run.fires) == list(story.fires)

    due = {run.sent: run.at for run in oracle if run.fires}
    for index, run in enumerate(runs):
        for fire in run.fires:
            # One pass: only what was in the queue when the oracle ran the fire goes before it.
            late = [one for one in runs[:index] if one.sent > due[fire] + SLACK_S]
            assert not late, f"the fire of {fire} s ran at {run.at:.0f} s, not {due[fire]:.0f} s"
    for start, end, kind in story.stops:
        paid = [run for run in runs if run.fires and start <= run.sent < end]
        assert len(paid) <= 2, f"the {kind} from {start:.0f} s"
    return runs


@pytest.mark.quick
def test_a_schedule_runs_behind_a_steady_queue_that_is_longer_than_its_period():
    tasks = [(2 + n / 10, 20) for n in range(5)] + [(22 + 20 * n, 20) for n in range(9)]
    runs = runs_of(Story(range(60, 241, 60), tasks, cron="1-4 0 * * *"))
    assert [run.fires for run in runs if run.fires] == [[60, 120], [180, 240]]


def test_a_short_outage_does_not_send_a_fire_through_the_queue_again():
    tasks = [(2 + n / 10, 20) for n in range(5)] + [(22 + 20 * n, 20) for n in range(12)]
    runs = check(Story(range(60, 241, 60), tasks, [(190, 230, "outage")], "1-4 0 * * *"))
    assert next(run.fires for run in runs if run.fires) == [60, 120]


@pytest.mark.parametrize("seed", range(20))
def test_skipping_delays_a_fire_by_one_pass_and_a_stop_costs_two_runs(seed):
    check(story_of(seed))
