"""Faults of the wakes from the tracker and the pages."""

from typing import Any

from crewlet.events.ids import new_id
from crewlet.features.supervision.board import parts
from crewlet.features.supervision.board.watch import Watch
from crewlet.features.work.tracker import operations
from crewlet.features.work.tracker.writes import delivery
from crewlet.inbound import router
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.context import NodeTurnContext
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


ENDING = "tests/features/supervision/board/test_ending.py::test_"


@TIER.fault(f"{ENDING}a_running_turn_begins_no_further_write", lines=(860,))
def a_write_does_not_read_its_item(patch: Patches) -> None:
    """A turn learns of a decision only from its periodic read, which a write can overtake."""

    async def unread(context: NodeTurnContext, *, exact: bool = True) -> None:
        return None

    patch.set(NodeTurnContext, "catch_up", unread)


@TIER.fault(f"{ENDING}after_a_stop_the_item_rests_until_a_person_acts", lines=(862,))
def a_stop_is_not_written_on_the_item(patch: Patches) -> None:
    """A stop ends only the turn, so the next message starts the work again."""

    async def unrecorded(watch: Watch) -> None:
        return None

    patch.set(Watch, "_record_stop", unrecorded)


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
    patch.set(parts, "ANSWER_S", 0.0)


@TIER.fault(
    "tests/features/supervision/board/test_questions.py::test_no_agent_answers_for_a_person",
    lines=(1074,),
)
def an_agent_answers_for_a_person(patch: Patches) -> None:
    """A question to a person counts as one to a colleague."""
    patch.set(operations, "is_person", lambda company, handle: False)
