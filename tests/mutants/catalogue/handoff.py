"""Faults of a planned hand-off: all seats are released at once, or state is lost on the way."""

from __future__ import annotations

from actors.fleet.lease import SeatLease
from actors.fleet.rebalancer import Rebalancer
from actors.machines.pacing import DrainPacer
from crewlet.node.pauses import PauseWatch
from tests.mutants.catalogue.cases import node
from tests.mutants.mutant import Patches, Tier

TIER = Tier("handoff")


def leaving(test: str) -> str:
    return f"tests/actors/fleet/test_leaving.py::test_{test}"


@TIER.fault(leaving("each_of_many_seats_is_without_a_node_for_a_moment_only"), lines=(272,))
def all_seats_are_released_at_once(patch: Patches) -> None:
    """All seats are released at once, so the last of 1,000 waits for all the others."""
    due = DrainPacer.due

    def all_of_them(waves: DrainPacer, now: float) -> object:
        waves._limit._size = 1e9
        return due(waves, now)

    patch.set(DrainPacer, "due", all_of_them)


@TIER.fault(leaving("a_message_for_a_draining_node_runs_on_the_next_owner_at_once"), lines=(272,))
def a_draining_node_starts_turns(patch: Patches) -> None:
    """A draining node with seconds left starts a turn that may take minutes."""

    def confirmed(lease: SeatLease, now: float) -> bool:
        return lease.may_settle(now) and now < lease.session.start_until

    patch.set(SeatLease, "may_start", confirmed)


@TIER.fault(leaving("a_message_for_a_draining_node_runs_on_the_next_owner_at_once"), lines=(272,))
def seat_with_messages_is_released_late(patch: Patches) -> None:
    """A seat with waiting messages is not released early, so no node handles them meanwhile."""
    patch.handler(Rebalancer, "on_wanted", lambda actor, wanted, sender: None)


@TIER.fault(
    node("pauses.py::test_a_change_during_a_handoff_applies_on_the_new_node[pause]"),
    node("pauses.py::test_a_change_during_a_handoff_applies_on_the_new_node[resume]"),
    lines=(147,),
)
def pause_during_a_hand_off_is_lost(patch: Patches) -> None:
    """A pause is lost if the new node receives it before it owns the seat."""
    patch.set(PauseWatch, "established", lambda watch, handle: None)
