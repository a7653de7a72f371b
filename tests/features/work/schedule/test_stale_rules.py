"""Which schedule a waiting task belongs to after a revision."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from crewlet.company.schedule_entry import Schedule
from crewlet.features.work.schedule import events
from crewlet.features.work.schedule.dispatches import Dispatch, key_of
from crewlet.features.work.schedule.fires import ActiveEntry, Fire
from crewlet.features.work.schedule.stale import (
    follows,
    is_same_day,
    skip_series_start,
    waiting_fire,
)
from crewlet.turns.outages.rules import Outage

pytestmark = [pytest.mark.quick, pytest.mark.certifies(2021)]

NINE = datetime(2027, 1, 4, 9, tzinfo=UTC)
POLL = Schedule(
    scope_type="role", scope="dev", name="poll", cron="0 * * * *", text="look", targets=("dev",)
)


def old(**changes):
    return ActiveEntry(replace(POLL, **changes), NINE - timedelta(days=1))


def new(**changes):
    return ActiveEntry(replace(POLL, **changes), NINE + timedelta(minutes=5))


def waiting(entry, active, hours=0):
    fire = Fire(entry, NINE + timedelta(hours=hours))
    key = key_of(fire, "dev")
    claim = Dispatch(key=key, label=fire.label, target="dev", at=fire.at, due=fire.at, node="n")
    return waiting_fire(events.task(fire, claim), active)


@pytest.mark.parametrize(
    ("now", "stays"),
    [
        (old(), True),
        (old(name="b"), True),
        (new(text="b", cron="5 * * * *"), True),
        (new(name="b", cron="5 * * * *"), True),
        (new(name="b", text="b"), True),
        (new(scope_type="unit", scope="Shop", text="b", cron="5 * * * *"), True),
        (old(targets=("ops",)), True),
        (new(name="b", text="b", cron="5 * * * *"), False),
        (old(name="b", cron="5 * * * *"), False),
        (old(name="b", text="b"), False),
        (new(scope="ops", targets=("ops",)), False),
    ],
)
def test_an_edit_is_no_removal_and_a_neighbour_is_no_edit(now, stays):
    assert bool(waiting(POLL, [now]).schedules) is stays


@pytest.mark.parametrize(
    ("active", "hours", "replaces"),
    [
        ([old()], 1, True),
        ([old()], 0, False),
        ([old()], -1, False),
        ([old()], 14, True),
        ([old()], 15, False),
        ([new(zone="Asia/Tokyo")], 6, False),
        ([old(name="b")], 1, True),
        ([new(name="b", text="b")], 1, True),
        ([old(name="b", cron="0 10 * * *"), old()], 1, False),
        ([old(scope_type="unit"), old()], 1, False),
        ([new(text="b"), old(name="b")], 1, False),
    ],
)
def test_only_a_later_task_of_the_same_schedule_and_day_replaces(active, hours, replaces):
    fire, later = waiting(POLL, active), waiting(active[0].entry, active, hours)
    assert (follows(later, fire) and is_same_day(later, fire)) is replaces


def test_two_schedules_that_were_both_edited_stay_apart():
    active = [new(name="a", cron="5 * * * *"), new(name="b", cron="6 * * * *")]
    other = replace(POLL, name="other", cron="1 * * * *")
    assert not follows(waiting(other, active, 1 / 60), waiting(POLL, active))


@pytest.mark.parametrize(
    ("first_skip", "outage_since", "began"),
    [
        (None, None, 90),
        (70, None, 70),
        (60, None, 60),
        (59, None, None),
        (59, 59, 90),
        (59, 10, 90),
        (59, 80, None),
    ],
)
def test_a_row_of_skips_ends_at_the_tasks_that_waited_at_its_first(first_skip, outage_since, began):
    """Minutes after nine. The later task was sent at 60, and it is 90 now."""

    def at(minutes):
        return minutes and NINE + timedelta(minutes=minutes)

    outage = outage_since and Outage(since=at(outage_since), reason="down", at=at(89), wait_s=5)
    later = waiting(POLL, [old()], hours=1)
    assert skip_series_start(later, at(first_skip), at(90), outage) == at(began)
