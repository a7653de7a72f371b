"""Faults in applying a revision and in retiring the seats that it removes."""

import asyncio
from datetime import datetime
from typing import Any

from actors.fleet.lease import SEAT, SeatLease
from actors.fleet.local_seat import acquired_lease
from actors.ports import BrokerError
from crewlet.node import reconcile, retire
from crewlet.node.retire import OWNER, Retirement
from crewlet.node.revisions.retirement import Retire, SeatRecord
from crewlet.node.revisions.store import ACTIVE, Active, Revisions
from tests.mutants.catalogue.cases import node
from tests.mutants.mutant import Patches, Tier

TIER = Tier("revisions")

REVISIONS = "revisions.py::"
RETIREMENT = "retirement.py::"
A_DAY = f"{RETIREMENT}test_a_removed_seat_is_retired_after_a_day"
BACK = f"{RETIREMENT}test_a_seat_added_again_within_a_day_keeps_its_messages"


@TIER.fault(
    node(f"{REVISIONS}test_nothing_is_routed_to_a_seat_before_its_mailbox_exists"),
    lines=(123, 132),
)
def routed_before_the_mailbox_is_there(patch: Patches) -> None:
    """A node routes by the new revision before the mailboxes of its seats exist."""
    ensure = reconcile.ensure_mailboxes
    behind: list[Any] = []

    async def soon(broker: Any, wanted: Any) -> Any:
        behind.append(asyncio.ensure_future(ensure(broker, wanted)))
        return frozenset(), frozenset()

    patch.set(reconcile, "ensure_mailboxes", soon)


@TIER.fault(
    node(f"{REVISIONS}test_one_of_two_concurrent_applies_is_refused"),
    lines=(123,),
)
def last_writer_wins(patch: Patches) -> None:
    """A revision is activated without compare-and-set and overwrites one applied concurrently."""

    async def put(revisions: Revisions, revision: Any, after: Active | None) -> None:
        await ACTIVE.put(revisions._store, "", revision)

    patch.set(Revisions, "activate", put)


@TIER.fault(
    node(A_DAY),
    node(BACK),
    lines=(149, 151),
)
def retired_without_a_grace_period(patch: Patches) -> None:
    """A seat that is briefly missing from the company file loses its messages in the next sweep."""
    decide = retire.next_step

    def at_once(
        record: SeatRecord | None, *, wanted: bool, listed: bool, now: datetime
    ) -> SeatRecord | Retire | None:
        if record is not None and record.state == "absent" and not wanted:
            return Retire()
        return decide(record, wanted=wanted, listed=listed, now=now)

    patch.set(retire, "next_step", at_once)


@TIER.fault(
    node(f"{RETIREMENT}test_a_node_behind_the_active_revision_retires_nothing"),
    lines=(150,),
)
def retirement_uses_a_stale_company(patch: Patches) -> None:
    """Retirement uses the node's own copy of the company instead of the active revision."""

    async def own(retirement: Retirement) -> frozenset[str]:
        return frozenset(seat.handle for seat in retirement._core.company.agents())

    patch.set(Retirement, "_active_agents", own)


@TIER.fault(
    node(f"{RETIREMENT}test_a_seat_that_a_node_still_runs_is_not_retired"),
    lines=(153,),
)
def retired_while_it_is_worked(patch: Patches) -> None:
    """The retirement singleton takes the seat lease from a node that still works the seat."""

    async def taken(retirement: Retirement, handle: str, lease: SeatLease) -> Any:
        name, row = retirement._core.node_id, retirement._cache.row(SEAT + handle)
        claimed = acquired_lease(
            handle, row, owner=name + OWNER, node=name, session=lease.session_epoch
        )
        try:
            return await retirement._leases.write(claimed)
        except BrokerError:
            return None

    patch.set(Retirement, "_acquire", taken)
