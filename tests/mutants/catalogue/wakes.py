"""Faults of the wakes from the tracker and the pages."""

from __future__ import annotations

from typing import Any

from crewlet.events.ids import new_id
from crewlet.features.board.watch import Watch
from crewlet.inbound import router
from crewlet.storage.statelog.service import StateLogService
from crewlet.turns.context import NodeTurnContext
from tests.mutants.mutant import Patches, Tier

TIER = Tier("wakes")


@TIER.fault(
    "tests/wakes/test_routing.py::test_a_turn_starts_at_once_with_its_trigger_as_the_floor",
    lines=(121, 245),
)
def trigger_does_not_raise_the_floor(patch: Patches) -> None:
    """A turn's node ignores the position of the change that woke it."""
    patch.set(StateLogService, "raise_floor", lambda self, position: None)


@TIER.fault(
    "tests/wakes/test_feed.py::test_a_successor_that_publishes_again_starts_no_second_turn",
    lines=(121,),
)
def repeated_wake_gets_a_new_id(patch: Patches) -> None:
    """A notification's id does not derive from the position, so a failover repeats turns."""

    def parts(cause: Any, index: int, notification: Any) -> tuple[str]:
        return (new_id(),)

    patch.set(router, "_occurrence_parts", parts)


ENDING = "tests/board/test_ending.py::test_"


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
