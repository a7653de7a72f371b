"""Faults of the session, placement and hand-off state machines. Random steps catch them."""

from msgspec.structs import replace

from actors.fleet import placement_view as outlook
from actors.fleet.lease import Lease
from actors.machines import handoff, placement
from actors.machines import lease_renewal as lease
from actors.machines.handoff import Handoff, NotEmpty, State
from actors.machines.lease_renewal import SessionMachine
from tests.mutants.catalogue.cases import machines
from tests.mutants.mutant import Patches, Tier

TIER = Tier("machines")


@TIER.fault(machines("session_steps.py::TestSessions::runTest"), lines=(272,))
def renewals_count_from_their_answer(patch: Patches) -> None:
    """A renewal counts from its reply, so a delayed reply extends the session by that delay."""
    written = SessionMachine._on_written

    def fresh(machine: SessionMachine, row: Lease, sent: float, now: float) -> None:
        held = machine.state is lease.State.HELD
        written(machine, row, now if held else sent, now)

    patch.set(SessionMachine, "_on_written", fresh)


@TIER.fault(machines("session_steps.py::TestSessions::runTest"), lines=(272,))
def lapsed_session_is_renewed(patch: Patches) -> None:
    """A node that finds its own expired session row continues under the ended epoch."""
    take = SessionMachine._take

    def again(machine: SessionMachine, row: Lease | None) -> None:
        take(machine, row)
        if row is not None and row.owner == machine._owner:
            machine._effects.pop()
            machine._do(lease.Write(replace(row, released=False)))

    patch.set(SessionMachine, "_take", again)


@TIER.fault(machines("fleet_steps.py::TestFleet::runTest"), lines=(272,))
def extra_seats_keep_moving(patch: Patches) -> None:
    """Each placement gives the extra seats to the nodes with the fewest, so seats never settle."""

    def restless(shares: placement._Shares, totals: dict[str, int]) -> None:
        even = [id for id in shares._held if id not in shares._by_order]
        even.sort(key=lambda id: (shares._held[id], id))
        shares._has_extra = set(even[: shares._extra])
        for id in shares._held:
            totals[id] += shares._quota(id)

    patch.set(placement._Shares, "choose", restless)


@TIER.fault(
    "tests/actors/fleet/test_strategy.py::test_a_greedy_strategy_takes_nothing_from_a_live_node",
    lines=(282,),
)
def a_strategy_may_take_what_others_hold(patch: Patches) -> None:
    """A custom strategy is not checked, so its mistake keeps taking seats from a live node."""
    patch.set(outlook, "decide", lambda strategy, board: strategy(board))


@TIER.fault(
    machines("handoff_steps.py::test_a_seat_whose_teardown_failed_is_not_released"), lines=(272,)
)
def failed_teardown_releases_the_seat(patch: Patches) -> None:
    """A seat whose teardown failed is released to the next node while still attached here."""

    def careless(machine: Handoff, given: NotEmpty) -> None:
        machine._empty(handoff.Empty())

    patch.item(handoff._TABLE, (State.LEAVING, NotEmpty), careless)
