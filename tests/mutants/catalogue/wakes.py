"""Faults of the wakes from the tracker and the pages."""

from typing import Any

from crewlet.events.ids import new_id
from crewlet.features.supervision.board import parts
from crewlet.features.work.tracker.writes import delivery
from crewlet.inbound import router
from crewlet.storage.statelog.service import StateLogService
from tests.mutants.mutant import Patches, Tier

TIER = Tier("wakes")


@TIER.fault(
    "tests/features/work/wakes/test_routing.py::test_a_turn_starts_at_once_with_its_trigger_as_the_floor",
    lines=(121, 245),
)
def trigger_does_not_raise_the_floor(patch: Patches) -> None:
    """A turn's node ignores the position of the change that woke it."""
    patch.set(StateLogService, "raise_floor", lambda self, position: None)


@TIER.fault(
    "tests/features/work/wakes/test_feed.py::test_a_successor_that_publishes_again_starts_no_second_turn",
    lines=(121,),
)
def repeated_wake_gets_a_new_id(patch: Patches) -> None:
    """A notification's id does not derive from the position, so a failover repeats turns."""

    def parts(cause: Any, index: int, notification: Any) -> tuple[str]:
        return (new_id(),)

    patch.set(router, "_occurrence_parts", parts)


GOAL = "tests/features/supervision/board/test_goal.py::test_"


@TIER.fault(f"{GOAL}the_steps_of_a_part_do_not_wake_the_lead", lines=(1070,))
def each_step_of_a_part_wakes_the_lead(patch: Patches) -> None:
    """The seat that filed a part counts as any other follower."""
    patch.set(delivery._Record, "_delegators", lambda self, change: set())


@TIER.fault(
    f"{GOAL}the_lead_hears_of_a_part_once_with_the_answer_that_follows_its_close", lines=(1071,)
)
def the_lead_reads_a_part_before_its_answer(patch: Patches) -> None:
    """The goal's turn starts at the close, and never gets the result."""
    patch.set(parts, "MAX_ANSWER_WAIT_S", 0.0)
