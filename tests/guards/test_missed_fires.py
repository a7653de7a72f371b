"""A time of a schedule that the scheduler missed is either finished or recorded as skipped."""

from datetime import timedelta

import pytest

from actors.ports import Unavailable
from crewlet import topics
from tests.features.work.schedule.schedule_bench import in_a_world
from tests.features.work.schedule.test_scheduler import NINE, at

LABEL = "2026-06-02T09:00+00:00"
NEXT = "2026-06-03T09:00+00:00"


def cut_off_inbox(worker):
    publish = worker.queue.publish

    async def fail(topic, *arguments, **keywords):
        if topic == topics.inbox("dev"):
            raise Unavailable("no answer")
        return await publish(topic, *arguments, **keywords)

    worker.queue.publish = fail


@pytest.mark.parametrize(
    ("dies", "labels", "outcomes"),
    [
        (at(8, 59, 40), [NEXT], {"skipped_catchup": 1, "fired": 1}),
        (at(9, 0, 20), [LABEL, NEXT], {"fired": 2}),
    ],
    ids=["unclaimed", "claimed"],
)
def test_an_older_time_is_sent_only_if_it_was_claimed(dies, labels, outcomes):
    async def play(world):
        worker = world.worker("a")
        for end in (dies, at(9, 1)):
            await worker.begin()
            cut_off_inbox(worker)
            await world.until(end)
            worker.kill()
            worker.clock.off = timedelta(hours=27)
        await worker.begin()
        await world.until(at(9, 2))
        assert (await world.labels(), await world.outcomes()) == (labels, outcomes)

    in_a_world(NINE, at(8, 59, 33), play)


def test_a_schedule_that_is_added_between_two_checks_does_not_miss_its_first_time():
    async def play(world):
        await world.worker("a").begin()
        await world.until(at(8, 59, 57))
        world.apply(NINE)
        await world.until(at(9, 1))
        assert await world.labels() == [LABEL]

    in_a_world("name: Company T\nroles: [{name: Dev}]", at(8, 59, 33), play)
