"""Sends the tasks of the schedules that are due, every 10 s, on one node of the fleet at a time.

Each check starts where the last fully successful one ended, on whichever node, so no due time is
lost. A stored `Dispatch` for each due time and seat prevents duplicates (docs/internals/adr/0015).
"""

import asyncio
from collections.abc import Callable, Mapping
from datetime import datetime
from functools import partial
from typing import Final

import structlog
from msgspec import Struct

from actors.failpoints import reached
from actors.fleet.lease import SeatLease
from actors.ports import BrokerError, Clock, NoMailbox
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.coordination.store import Conflict, Store
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.errors import CrewletError
from crewlet.events import Event
from crewlet.features.work.schedule import events as fire_events
from crewlet.features.work.schedule.dispatches import Dispatch, Dispatches
from crewlet.features.work.schedule.fires import Fire, MissedFires, agenda
from crewlet.features.work.schedule.state import EntryState, ScheduleState, ScheduleStateStore

TICK_S: Final = 10.0
"""Seconds between checks, and so the usual limit on how late a fire is."""


PUBLISH_TIMEOUT_S: Final = 10.0
"""The timeout of one publish. The next check repeats an unconfirmed one with the same id."""

log = structlog.get_logger(__name__)


class Lapsed(CrewletError):
    """This node may no longer be the scheduler, so it must stop the current check."""

    code = "lapsed"
    blame = "node"


class _LastCheck(Struct, frozen=True):
    """The input and result of the last check. Nothing is due before `coming`."""

    company: Company
    state: ScheduleState
    coming: datetime | None

    def nothing_since(self, company: Company, now: datetime) -> bool:
        """Whether another check would find nothing. False if the clock went back."""
        is_nothing_due = self.coming is None or now < self.coming
        return is_nothing_due and company is self.company and now >= self.state.looked


class _Fired(Struct, frozen=True):
    """The result of a fire: the seats without an inbox, and the last error if any."""

    without: tuple[str, ...]
    failed: Exception | None


class Scheduler:
    """Fires schedules. Set `revised` after a new revision, to have it checked at once."""

    def __init__(
        self,
        company: Callable[[], Company],
        queue: Publisher,
        store: Store,
        clock: Clock,
        node_id: str,
    ) -> None:
        self._company = company
        self.revised = asyncio.Event()
        self._queue = queue
        self._clock = clock
        self._states = ScheduleStateStore(store)
        self._dispatches = Dispatches(store, node_id)
        self._last: _LastCheck | None = None

    def chore(self, lease: SeatLease) -> Chore:
        """Return the chore that checks. It does not trust state cached under an earlier lease."""
        self._last = None
        return Chore("schedules", partial(self.tick, lease), TICK_S, wake=self.revised)

    async def tick(self, lease: SeatLease) -> None:
        """Check once. If it raises, the next check covers the same period."""
        company = self._company()
        now = self._clock.now()
        if self._last is not None and self._last.nothing_since(company, now):
            return
        try:
            self._last = await self._check(company, now, lease)
        except Exception:
            self._last = None  # another node may have written newer state
            raise

    async def _check(self, company: Company, now: datetime, lease: SeatLease) -> _LastCheck:
        """Fire all that has become due since the last check, and store how far that has come.

        If any fire fails, raise its error after the others were tried. The stored time then does
        not advance.
        """
        self._require_lease(lease)
        entries = company.schedules
        if self._last is None:
            await self._dispatches.load()
        stored = self._last.state if self._last else await self._states.read()
        state = (stored or ScheduleState(looked=now)).with_schedules(entries, now)
        if state.entries != _entries(stored):
            await self._save(state, lease)
        due_and_missed = agenda(state.active_entries(entries), state.looked, now)
        failures = [await self._handle_missed(missed, lease) for missed in due_and_missed.missed]
        fired = {fire.entry.id: await self._fire(fire, lease) for fire in due_and_missed.due}
        for failure in (*failures, *(each.failed for each in fired.values())):
            if failure is not None:
                raise failure
        state = state.after(due_and_missed, now, {id: each.without for id, each in fired.items()})
        if due_and_missed:
            await self._save(state, lease)
        await self._dispatches.let_expire(state.looked)
        return _LastCheck(company, state, due_and_missed.coming)

    async def _save(self, state: ScheduleState, lease: SeatLease) -> None:
        self._require_lease(lease)
        try:
            await self._states.write(state)
        except Conflict as conflict:
            raise Lapsed("another node runs the scheduler") from conflict

    # -- due fires ---------------------------------------------------------------------

    async def _fire(self, fire: Fire, lease: SeatLease) -> _Fired:
        """Fire for every target. A failure for one target does not block the others."""
        failed: Exception | None = None
        without_inbox: list[str] = []
        for target in fire.entry.targets:
            try:
                if not await self._fire_for(fire, target, lease):
                    without_inbox.append(target)
            except Lapsed:
                raise
            except (CrewletError, BrokerError) as error:
                log.log(
                    level_of(error), "schedule_not_fired", name=fire.entry.name, error=str(error)
                )
                failed = error
        return _Fired(tuple(without_inbox), failed)

    async def _fire_for(self, fire: Fire, target: str, lease: SeatLease) -> bool:
        """Store the dispatch for one seat and publish its task, unless that is already done.

        Return whether the target had an inbox.
        """
        self._require_lease(lease)
        dispatch = await self._dispatches.take(fire, target, self._clock.now())
        if dispatch.done:
            return dispatch.kept
        reached("after_fire_claimed")
        self._require_lease(lease)
        has_inbox = await self._publish_task(fire, dispatch)
        reached("after_fire_published")
        await self._record(fire_events.fired(fire, dispatch, kept=has_inbox))
        await self._dispatches.finish(dispatch, kept=has_inbox)
        return has_inbox

    async def _publish_task(self, fire: Fire, dispatch: Dispatch) -> bool:
        """Publish the task. False if the seat has no inbox."""
        try:
            await self._queue.publish(
                topics.inbox(dispatch.target),
                fire_events.task(fire, dispatch),
                within_s=PUBLISH_TIMEOUT_S,
            )
        except NoMailbox as error:
            log.error("schedule_undeliverable", name=fire.entry.name, error=str(error))
            return False
        return True

    # -- missed fires ------------------------------------------------------------------

    async def _handle_missed(self, missed: MissedFires, lease: SeatLease) -> Exception | None:
        """Deal with fires that are too late to start. Return the last error, if any.

        A fire that has a dispatch was begun by an earlier check, so it is finished. The others are
        recorded as skipped.
        """
        self._require_lease(lease)
        dispatches = await self._dispatches.of(missed.entry.id)
        begun = {dispatch.label for dispatch in dispatches}
        done = {(dispatch.label, dispatch.target) for dispatch in dispatches if dispatch.done}
        failed: Exception | None = None
        for fire in missed.fires:
            wanted = {(fire.label, target) for target in missed.entry.targets}
            if fire.label in begun and not wanted <= done:
                failed = (await self._fire(fire, lease)).failed or failed
        lost = [fire for fire in missed.fires if fire.label not in begun]
        if lost and failed is None:
            self._require_lease(lease)
            at = self._clock.now()
            await self._record(fire_events.skipped(missed.entry, lost, at, more=missed.more))
        return failed

    async def _record(self, event: Event) -> None:
        """Publish an event and wait for it: a fire is not done until its event is stored."""
        await self._queue.publish(topics.event(event.type), event, within_s=PUBLISH_TIMEOUT_S)

    def _require_lease(self, lease: SeatLease) -> None:
        if not lease.may_start(self._clock.monotonic()):
            raise Lapsed("the scheduler's lease is unconfirmed")


def _entries(state: ScheduleState | None) -> Mapping[str, EntryState]:
    return {} if state is None else state.entries
