"""The singleton that retires removed seats: it deletes their mailboxes and what they hold.

The stored roster says of each seat whether it is present, absent, retiring or retired. Nothing is
changed if the roster is unreadable or the node is behind the active revision.

To retire a seat, the singleton acquires the seat's lease, so that no node runs the seat. It also
marks the record as retiring, so that a successor can finish an interrupted retirement
(docs/internals/adr/0016). `own_lease` is always the singleton's own lease, not the seat's.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import structlog
from msgspec.structs import replace

from actors.admin import Refused
from actors.delivery import Mailbox
from actors.fleet.lease import SEAT, Lease, LeaseStore, SeatLease
from actors.fleet.local_seat import acquired_lease
from actors.machines.lease_cache import LeaseCache
from actors.ports import BrokerError
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.coordination.store import Conflict
from crewlet.common.wording import counted
from crewlet.errors import CrewletError
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import SeatRetired, SeatRetirementScheduled
from crewlet.events.ids import derived_id
from crewlet.framework.removed_seat import MESSAGE, way_out
from crewlet.node.core import NodeCore
from crewlet.node.fleet import FleetService
from crewlet.node.reconcile import RevisionReconciler
from crewlet.node.revisions import retirement
from crewlet.node.revisions.retirement import Retire, SeatRecord, next_step
from crewlet.node.revisions.roster import WORK_S, RosterEntry
from crewlet.turns.runs.runs import Runs

SWEEP_S: Final = 900.0
"""Interval between sweeps: 15 minutes (tests/contract.md 152)."""

RETIREMENT: Final = "retirement"

OWNER: Final = ":retirement"
"""Suffix of the owner in the lease of a seat that is being retired."""

SEAT_MAILBOXES: Final = (topics.inbox_of, topics.control_of, topics.reflect_of)

log = structlog.get_logger(__name__)


class Retirement:
    """Retires removed seats. `run` is one round of the singleton.

    A seat that still holds something is retired only on request, by `retire`.
    """

    def __init__(
        self,
        core: NodeCore,
        fleet: FleetService,
        reconcile: RevisionReconciler,
        runs: Runs,
        leases: LeaseStore,
        cache: LeaseCache,
        erasers: Sequence[Callable[[str], Awaitable[None]]],
        end_tasks: Callable[[str, Callable[[], Awaitable[bool]]], Awaitable[bool]],
    ) -> None:
        self._end_tasks = end_tasks
        self._erasers = erasers
        self._core = core
        self._fleet = fleet
        self._revisions = reconcile.revisions
        self._roster = reconcile.roster
        self._runs = runs
        self._leases = leases
        self._cache = cache
        self._removed = reconcile.removed
        self._own_lease: SeatLease | None = None
        self._one_at_a_time = asyncio.Lock()

    async def run(self, own_lease: SeatLease) -> None:
        """One round of the singleton."""
        self._own_lease = own_lease
        async with self._one_at_a_time:
            await self.sweep(own_lease)

    async def retire(self, handle: str) -> SeatRecord | None:
        """Retire a removed seat with all that it holds, and return its record after the try.

        Raises Refused unless this node runs the singleton, at the active revision."""
        async with self._one_at_a_time:
            own_lease = self._own_lease
            if own_lease is None or not own_lease.may_start(self._core.clock.monotonic()):
                why = "no node with the role `workers` retires seats at the moment; try again"
                raise Refused("not_now", why, exit=1)
            if await self._active_agents() is None:
                why = f"{self._core.node_id} is not at the active revision; see `crewlet node ls`"
                raise Refused("not_now", why, exit=1)
            entry = await self._roster.of(handle)
            if entry is not None and entry.record.state != "retired":
                with suppress(Conflict):
                    await self._retire(handle, entry, own_lease, is_forced=True)
            entry = await self._roster.of(handle)
            return None if entry is None else entry.record

    async def sweep(self, own_lease: SeatLease) -> None:
        """Check once every seat that is in the roster, has a mailbox or is in the company."""
        await self._release_leftovers(own_lease)
        active_agents = await self._active_agents()
        if active_agents is None:
            return
        roster = await self._roster.all()
        mailboxes = await self._message_counts()
        message_counts = {handle: sum(counts.values()) for handle, counts in mailboxes.items()}
        for handle in sorted({*roster, *message_counts, *active_agents}):
            if not own_lease.may_start(self._core.clock.monotonic()):
                return
            await self._check_seat(handle, roster, message_counts, active_agents, own_lease)
            if handle in active_agents and topics.inbox_of(handle) not in mailboxes.get(handle, {}):
                await self._recreate_inbox(handle)

    async def _active_agents(self) -> frozenset[str] | None:
        """Return the agent seats of the active revision; None if this node runs another one."""
        active = await self._revisions.active()
        if active is None or not self._core.current.status.is_at(active.revision):
            log.info("retirement_postponed", error="this node is not at the active revision")
            return None
        return frozenset(seat.handle for seat in self._core.company.agents())

    async def _message_counts(self) -> Mapping[str, Mapping[Mailbox, int]]:
        """Return the number of messages in each mailbox, grouped by seat."""
        found: dict[str, dict[Mailbox, int]] = {}
        for state in await self._core.broker.list(topics.AGENT):
            if handle := topics.handle_of(state.mailbox.topic):
                boxes = found.setdefault(handle, {})
                boxes[state.mailbox] = state.waiting + state.in_flight
        return found

    async def _check_seat(
        self,
        handle: str,
        roster: Mapping[str, RosterEntry | None],
        message_counts: Mapping[str, int],
        active_agents: frozenset[str],
        own_lease: SeatLease,
    ) -> None:
        """Take the next step for one seat: update its record, retire it, or do nothing.

        `roster` has None for an unreadable record. `message_counts` has each seat with a mailbox,
        and `active_agents` the agent seats of the active revision.
        """
        stored = roster.get(handle)
        if stored is None and handle in roster:
            return  # a later version wrote the record, and this one cannot read it
        record = None if stored is None else stored.record
        now = self._core.clock.now()
        step = next_step(
            record, wanted=handle in active_agents, listed=handle in message_counts, now=now
        )
        try:
            if isinstance(step, SeatRecord):
                await self._roster.write(handle, step, stored)
                if step.state == "absent":
                    log.info("seat_absent", seat=handle, mail=message_counts.get(handle, 0))
                    await self._announce_removal(handle, step)
            elif isinstance(step, Retire) and stored is not None:
                is_begun = stored.record.state == "retiring"
                if is_begun or not (await self._removed.of(handle, stored.record)).holds:
                    await self._retire(handle, stored, own_lease, is_forced=is_begun)
        except Conflict:
            return  # the seat is being registered: the next sweep checks it again

    # -- one seat -----------------------------------------------------------------------

    async def _announce_removal(self, handle: str, record: SeatRecord) -> None:
        """Record the event that says when a removed seat will be retired, or what prevents that."""
        seat = await self._removed.of(handle, record)
        at = retirement.due_at(record)
        if seat.holds:
            summary = f"{seat.text}; {way_out(handle)}"
        else:
            summary = f"{handle} was removed, and is retired at {at:%Y-%m-%d %H:%M:%S} UTC"
        messages = seat.holds.get(MESSAGE, 0)
        body = SeatRetirementScheduled(
            agent_role=handle, delete_at=at, mail=messages, summary=summary
        )
        now = self._core.clock.now()
        await self._core.queue.record(Event.new(body.TYPE, at=now, trace=Trace.root(), body=body))

    async def _retire(
        self, handle: str, entry: RosterEntry, own_lease: SeatLease, *, is_forced: bool
    ) -> None:
        """End the seat's tasks and delete the seat, under its lease. Do nothing if it has an owner.

        With `is_forced`, the seat is deleted even if it still holds something, such as messages.
        """
        seat_lease = await self._acquire(handle, own_lease)
        if seat_lease is None:
            return
        try:
            # Without a time limit, because the inbox may be long.
            if await self._end_tasks(handle, partial(self._is_removed, handle)):
                await self._delete(handle, entry, own_lease, is_forced=is_forced)
        finally:
            await self._release(seat_lease)

    async def _is_removed(self, handle: str) -> bool:
        """Whether the active revision lacks the seat. False if this node cannot tell."""
        active_agents = await self._active_agents()
        return active_agents is not None and handle not in active_agents

    async def _delete(
        self, handle: str, entry: RosterEntry, own_lease: SeatLease, *, is_forced: bool
    ) -> None:
        """Delete the seat within WORK_S, unless it holds something and `is_forced` is false."""
        try:
            async with asyncio.timeout(WORK_S):
                # Read under the seat's lease, when no turn can add anything.
                holds = (await self._removed.of(handle, entry.record)).holds
                if is_forced or not holds:
                    await self._delete_data(handle, entry, holds.get(MESSAGE, 0), own_lease)
        except TimeoutError:
            log.warning("seat_not_retired_in_time", seat=handle)
        finally:
            await self._recreate_if_added_again(handle)

    async def _acquire(self, handle: str, own_lease: SeatLease) -> Lease | None:
        """Acquire the seat lease under this node's session; None if the seat has an owner."""
        if holder := self._fleet.owner_of(handle):
            log.info("absent_seat_still_owned", seat=handle, node=holder)
            return None
        node = self._core.node_id
        row = self._cache.row(SEAT + handle)
        owner = f"{node}{OWNER}"
        lease = acquired_lease(handle, row, owner=owner, node=node, session=own_lease.session_epoch)
        try:
            return await self._leases.write(lease)
        except BrokerError as error:
            log.info("absent_seat_not_acquired", seat=handle, error=str(error))
            return None

    async def _delete_data(
        self, handle: str, entry: RosterEntry, messages: int, own_lease: SeatLease
    ) -> None:
        """End the seat's runs, delete its mailboxes and stored data, and mark it as retired.

        Raises Conflict if the seat was added again meanwhile.
        """
        roster = self._roster
        clock = self._core.clock
        by = self._core.node_id
        record = retirement.retiring(entry.record, by=by, now=clock.now(), mail=messages)
        stored = await roster.write(handle, record, entry)
        if not await self._is_removed(handle):  # added again while the lease was acquired
            await roster.write(handle, retirement.spared(record), stored)
            return
        await self._runs.end_all(handle, f"the company has no agent {handle} any more")
        for mailbox_of in SEAT_MAILBOXES:
            # Write the record again. A node that adds the seat then waits for a further
            # `roster.WAIT_S`, which is longer than this deletion may take.
            record = retirement.retiring(record, by=by, now=clock.now())
            stored = await roster.write(handle, record, stored)
            if not own_lease.may_settle(clock.monotonic()):
                log.warning("retirement_aborted", seat=handle)
                return
            await self._core.broker.delete(mailbox_of(handle))
        for erase in self._erasers:
            await erase(handle)
        await self._announce_retired(handle, record)
        await roster.write(handle, retirement.retired(record, now=clock.now()), stored)
        log.warning("seat_retired", seat=handle, mail=record.mail)

    async def _announce_retired(self, handle: str, record: SeatRecord) -> None:
        """Record `seat_retired`.

        The event's id derives from the time of the removal, so a node that repeats an interrupted
        retirement publishes only a duplicate.
        """
        since = record.absent_since or record.since
        messages = counted(record.mail, "message")
        body = SeatRetired(
            agent_role=handle,
            absent_since=since,
            mail=record.mail,
            summary=f"{handle} is retired: its mailboxes are gone, and {messages} with them",
        )
        event = Event.new(
            types.SEAT_RETIRED,
            id=derived_id(types.SEAT_RETIRED, handle, since.isoformat()),
            at=self._core.clock.now(),
            trace=Trace.root(),
            body=body,
        )
        await self._core.queue.record(event)

    async def _recreate_if_added_again(self, handle: str) -> None:
        """Recreate the mailboxes if the seat was added again during its retirement.

        A node that adds a seat waits only a limited time for the retirement to end, so a deletion
        may have hit the new mailboxes."""
        try:
            last = await self._roster.of(handle)
            if last is None or last.record.state != "present":
                return
            log.error("retired_seat_came_back", seat=handle)
            for mailbox_of in SEAT_MAILBOXES:
                await self._core.broker.ensure(mailbox_of(handle))
        except (CrewletError, BrokerError) as error:
            log.error("retired_seat_not_restored", seat=handle, error=str(error))

    async def _recreate_inbox(self, handle: str) -> None:
        """Recreate the missing inbox of a current seat: a delayed deletion can remove it."""
        if await self._core.broker.ensure(topics.inbox_of(handle)):
            log.error("seat_had_no_mailbox", seat=handle)

    # -- leases -------------------------------------------------------------------------

    async def _release(self, seat_lease: Lease) -> None:
        try:
            await self._leases.write(replace(seat_lease, released=True))
        except BrokerError as error:
            log.log(
                level_of(error),
                "retired_seat_not_released",
                lease=seat_lease.resource,
                error=str(error),
            )

    async def _release_leftovers(self, own_lease: SeatLease) -> None:
        """Release seat leases left by an earlier retirement.

        The singleton runs on one node at a time, so the holder of such a lease died or lost its
        connection before it could release it."""
        for row in self._cache.rows():
            if row.owner.endswith(OWNER) and not row.released:
                if not own_lease.may_settle(self._core.clock.monotonic()):
                    return
                await self._release(row)
