"""Faults of hand-offs and sessions. `crewlet simulate --seeds 1..10` finds the last ten."""

from typing import Any

from actors.fleet.lease import Lease, SeatLease
from actors.fleet.rebalancer import Rebalancer
from actors.machines import handoff, lease_renewal
from actors.machines.handoff import Handoff, State
from actors.machines.lease_cache import LeaseCache
from actors.machines.lease_renewal import SessionMachine
from actors.machines.pacing import DrainPacer
from tests.mutants.catalogue.cases import default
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


# -- the hand-off machine -------------------------------------------------------------------


@TIER.fault(default("S28"), lines=(272, 2181))
def a_seat_is_released_during_its_turn(patch: Patches) -> None:
    """A move does not wait for the running turn, so its work is refused and done again."""

    def at_once(machine: Handoff, given: handoff.GiveUp) -> None:
        Handoff._give_up(machine, given)
        machine._empty(handoff.Empty())

    patch.item(handoff._TABLE, (State.HELD, handoff.GiveUp), at_once)


@TIER.fault(default("L9"), lines=(272, 2181))
def a_move_forgets_its_target(patch: Patches) -> None:
    """The release does not name the next owner, so `seat move` leaves the seat on any node."""
    write_release = Handoff._write_release

    def for_any_node(machine: Handoff) -> None:
        machine._to = ""
        write_release(machine)

    patch.set(Handoff, "_write_release", for_any_node)


@TIER.fault(default("L9", 2), lines=(272, 2181))
def a_lost_release_is_not_repeated(patch: Patches) -> None:
    """After a release that got no reply, the node keeps the seat and runs no turn on it."""
    patch.item(handoff._TABLE, (State.RELEASING, handoff.NotReleased), lambda machine, _: None)


@TIER.fault(default("S29"), lines=(280, 2181))
def a_leaving_seat_is_not_fenced(patch: Patches) -> None:
    """A seat that waits for its turn to end ignores the end of its session, so that turn runs
    beside the next owner's."""
    patch.item(handoff._TABLE, (State.LEAVING, handoff.Fence), lambda machine, _: None)


@TIER.fault(default("L1", 45), lines=(272, 2181))
def a_lost_claim_is_not_reported(patch: Patches) -> None:
    """A node that lost the race for a seat goes on claiming it, and so can never take it."""
    patch.item(handoff._TABLE, (State.CLAIMING, handoff.NotClaimed), lambda machine, _: None)


# -- the lease machines ---------------------------------------------------------------------


@TIER.fault(default("S29"), lines=(280, 2181))
def a_session_never_lapses(patch: Patches) -> None:
    """A node that is cut off lets its turns run until it reaches the broker again."""
    end = SessionMachine._end

    def unless_lapsed(machine: SessionMachine, reason: str, now: float) -> None:
        if reason == lease_renewal.LAPSED:
            machine.valid_until = float("inf")
        else:
            end(machine, reason, now)

    patch.set(SessionMachine, "_end", unless_lapsed)


@TIER.fault(default("L8"), lines=(272, 2181))
def a_late_renewal_does_not_lift_the_hold(patch: Patches) -> None:
    """After a short outage the node keeps its seats, and never starts a turn again."""
    do = SessionMachine._do

    def not_again(machine: SessionMachine, effect: Any) -> None:
        is_renewal = isinstance(effect, lease_renewal.Renewed)
        do(machine, lease_renewal.Renewed(effect.sent, False) if is_renewal else effect)

    patch.set(SessionMachine, "_do", not_again)


@TIER.fault(default("S28"), lines=(272, 2181))
def a_lost_reply_ends_the_session(patch: Patches) -> None:
    """A node takes its own unanswered renewal for another's write, and cuts all its turns."""
    compare = SessionMachine._compare

    def never_ours(machine: SessionMachine, lease: Lease | None, now: float) -> None:
        compare(machine, None, now)

    patch.set(SessionMachine, "_compare", never_ours)


@TIER.fault(default("L10"), lines=(272, 2181))
def a_node_leaves_without_ending_its_session(patch: Patches) -> None:
    """The fleet counts a stopped node for a TTL, and its next process may wait that long."""
    patch.set(SessionMachine, "_leave", lambda machine, now: machine._left())


@TIER.fault(default("L1", 4), lines=(272, 2181))
def a_dead_node_is_noticed_only_by_the_sweep(patch: Patches) -> None:
    """No timer is set for the end of a silent session, so a takeover is up to 5 s late."""
    patch.set(LeaseCache, "next_silence", lambda cache: float("inf"))
