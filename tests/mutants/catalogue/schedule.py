"""Faults of the scheduler: labels, start times of entries, claims and missed fires."""

from datetime import UTC, datetime
from itertools import count
from typing import Any

from msgspec.structs import replace

from actors.fleet.lease import SeatLease
from crewlet.features.work.schedule import dispatches, guard
from crewlet.features.work.schedule import fires as pure
from crewlet.features.work.schedule.dispatches import Dispatch, Dispatches
from crewlet.features.work.schedule.fires import Fire, MissedFires
from crewlet.features.work.schedule.scheduler import Scheduler
from crewlet.features.work.schedule.state import ScheduleState, ScheduleStateStore
from tests.mutants.catalogue.cases import schedule
from tests.mutants.mutant import Patches, Tier

TIER = Tier("schedule")


@TIER.fault(
    schedule(
        "field_reports.py::test_three_days_around_a_change_and_a_node_killed_in_the_changed_hour"
        "[autumn]"
    ),
    lines=(122,),
)
def a_label_has_no_offset(patch: Patches) -> None:
    """A label has no UTC offset, so half-hourly work skips the hour repeated when clocks go
    back.
    """
    label = pure.label

    def local(instant: datetime, zone: str) -> str:
        return label(instant, zone)[:16]

    patch.set(pure, "label", local)


@TIER.fault(
    schedule("fires.py::test_nothing_fires_for_a_moment_before_the_entry_was_there"),
    schedule("field_reports.py::test_a_changed_entry_does_not_catch_up_on_times_before_the_change"),
    lines=(122,),
)
def an_entry_has_no_start_time(patch: Patches) -> None:
    """An entry has no start time, so one edited at 12:00 catches up on 11:30."""
    look = pure._check

    def without_since(one: Any, looked: datetime, now: datetime) -> Any:
        return look(pure.ActiveEntry(one.entry, datetime(2000, 1, 1, tzinfo=UTC)), looked, now)

    patch.set(pure, "_check", without_since)


@TIER.fault(
    schedule("scheduler.py::test_a_node_killed_at_any_step_loses_and_duplicates_nothing[2-False]"),
    lines=(122,),
)
def a_claim_counts_as_a_fire(patch: Patches) -> None:
    """A claim counts as a fire, so the task is lost if the node dies before it publishes it."""
    take = Dispatches.take

    async def taken_is_done(mine: Dispatches, fire: Fire, target: str, now: datetime) -> Dispatch:
        claim = await take(mine, fire, target, now)
        ours = claim.at == now and claim.node == mine._node_id
        return claim if ours else replace(claim, done=True)

    patch.set(Dispatches, "take", taken_is_done)


@TIER.fault(
    schedule("scheduler.py::test_two_concurrent_schedulers_fire_once[0]"),
    lines=(122,),
)
def claims_are_not_shared(patch: Patches) -> None:
    """Each node claims under a different key, so every node fires."""
    key_of, times = dispatches.key_of, count()

    def anew(fire: Fire, target: str) -> str:
        return f"{key_of(fire, target)}.{next(times)}"

    patch.set(dispatches, "key_of", anew)


@TIER.fault(
    schedule("scheduler.py::test_a_store_outage_delays_a_fire_and_loses_none"),
    lines=(122,),
)
def missed_fires_are_ignored(patch: Patches) -> None:
    """Fires that came due while no scheduler ran are neither caught up nor reported."""
    read = ScheduleStateStore.read

    async def forgetful(memories: ScheduleStateStore) -> ScheduleState | None:
        memory = await read(memories)
        far = datetime(9999, 1, 1, tzinfo=UTC)
        return None if memory is None else ScheduleState(looked=far, entries=memory.entries)

    patch.set(ScheduleStateStore, "read", forgetful)


@TIER.fault(
    schedule("field_reports.py::test_a_node_that_slept_catches_up_one_fire_for_each_entry[alone]"),
    lines=(122,),
)
def a_gap_fires_for_every_minute(patch: Patches) -> None:
    """Every missed fire is caught up, so a machine that slept fires four times in a row."""

    async def all_of_them(scheduler: Scheduler, missed: MissedFires, lease: SeatLease) -> Any:
        for fire in missed.fires:
            await scheduler._fire(fire, lease)

    patch.set(Scheduler, "_handle_missed", all_of_them)


@TIER.fault(
    schedule(
        "starvation.py::test_a_schedule_runs_behind_a_steady_queue_that_is_longer_than_its_period"
    ),
    lines=(2200,),
)
def each_skip_begins_a_pass(patch: Patches) -> None:
    """Behind a long queue, a schedule never runs."""
    patch.set(guard, "skip_series_start", lambda later, first_skip, now, outage: now)
