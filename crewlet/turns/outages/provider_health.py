"""Holds seats during a provider outage and probes until it ends. `rules` decides when.

A held seat gets no messages. The hold is `provider`, or `setup` if the seat's set-up is wrong, or
`budget`. After a wait, the node lifts the hold, and the seat's next turn shows whether the outage
is over. If the handler has a probe, a cheap check without a turn, that must succeed first.

Outage state stays on the node that saw it. A seat that moves starts without a hold.
"""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from typing import Final

import structlog
from msgspec import Struct, structs

from actors.ports import Clock
from actors.tasks import Tasks, cancel_and_wait
from crewlet.broker.queue import Publisher
from crewlet.common.remedies import Remedy, remedies_in, remedy, set_secret
from crewlet.company import Company, Seat
from crewlet.errors import BudgetExhausted, StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import LlmUnavailable
from crewlet.events.ids import derived_id
from crewlet.turns.contract.handler import Handler, probe_of, provider_of
from crewlet.turns.contract.outcomes import OverBudget, raised, reason_of
from crewlet.turns.contract.turn import Misconfigured, Unavailable
from crewlet.turns.outages.poison import Blame, PoisonDetector
from crewlet.turns.outages.rules import BUDGET, SETUP, Outage, draw_of, failed, probed
from crewlet.turns.outages.rules import PROVIDER as PROVIDER
from crewlet.turns.pacing.waking import wait_by_both_clocks
from crewlet.turns.pending import HoldControl

PROBE_WITHIN_S: Final = 60.0
"""A probe that takes longer has failed."""

AFTER_PROBE_S: Final = 1.0
"""The pause between a successful probe and the turn. It keeps an unavailable provider from being
called twice in one second when the probe misses the outage."""

LIFT_RETRY_S: Final = 1.0
"""The pause before lifting a hold again if the seat did not reply."""

BUDGET_CHECK_S: Final = 5.0
"""The pause between two checks of a budget that is reserved by others or could not be read."""

FULL_BUDGET_CHECK_S: Final = 60.0
"""The pause between two checks of a budget that is used up. A corrected charge may make room."""

log = structlog.get_logger(__name__)


class _SeatOutage(Struct):
    """A seat's outage and the handler that reported it.

    `waiting` is the task that lifts the hold in time. Once the hold is `lifted`, the seat's next
    turn shows whether the outage is over. `turn_id` is the turn that gave the outage's reason.
    """

    outage: Outage
    handler: Handler
    turn_id: str = ""
    lifted: bool = False
    waiting: asyncio.Task[None] | None = None

    def end(self) -> None:
        if self.waiting is not None:
            self.waiting.cancel()


class ProviderHealth:
    """Tracks provider outages for the seats of one node."""

    def __init__(self, holds: HoldControl, queue: Publisher, clock: Clock) -> None:
        self._holds = holds
        self._queue = queue
        self._clock = clock
        self._outages: dict[str, _SeatOutage] = {}
        self._lifting = Tasks()
        self._poison = PoisonDetector()  # finds a message that fails while its provider works

    def holding(self, handle: str) -> Outage | None:
        """The outage for which the seat is held; None if there is none or its hold was lifted."""
        current = self._outages.get(handle)
        return None if current is None or current.lifted else current.outage

    def known(self, handle: str) -> Outage | None:
        """The seat's outage, also while its hold is lifted for a try."""
        current = self._outages.get(handle)
        return None if current is None else current.outage

    def classify_failure(self, handle: str, handler: Handler, message: str) -> Blame:
        """Count a failure and decide whether the provider or the message caused it."""
        now = self._clock.monotonic()
        blame = self._poison.failed(handle, provider_of(handler), message, now)
        if blame != "provider":
            log.warning("message_suspected", seat=handle, message=message, blame=blame)
        return blame

    def turn_succeeded(self, handle: str, handler: Handler, messages: tuple[str, ...]) -> None:
        """Note that the provider handled these messages. This counts for all seats that use it."""
        now = self._clock.monotonic()
        self._poison.worked(handle, provider_of(handler), messages, now)

    async def provider_failed(
        self,
        seat: Seat,
        handler: Handler,
        failure: Unavailable | Misconfigured,
        *,
        turn_id: str,
        trace: Trace,
        free: bool = False,
    ) -> Outage:
        """Hold the seat after a failed turn and schedule the next probe.

        If the hold cannot be set, only the caller's deferral for `wait_s` delays the next try.
        With `free`, the failed turn has used up none of its messages' delivery attempts.
        """
        handle = seat.handle
        hold = PROVIDER if isinstance(failure, Unavailable) else SETUP
        if seat.max_concurrent > 1 and (held := self.holding(handle)) and held.hold == hold:
            return held  # turns that fail together are one try, and double the backoff once
        before = self._outages.pop(handle, None)
        known = None if before is None else before.outage
        if before is not None:
            before.end()
        outage = failed(
            known,
            at=self._clock.now(),
            reason=failure.reason,
            retry_after_s=failure.retry_after_s if isinstance(failure, Unavailable) else 0.0,
            draw=draw_of(handle, known),
            hold=hold,
            free=free,
        )
        if isinstance(failure, Misconfigured):
            outage = structs.replace(
                outage, fix=failure.fix, remedies=remedies_for(failure, handle)
            )
        if before is not None and before.outage.hold != outage.hold:
            await self._lift(handle, before.outage.hold)
        if outage.spent == 1:  # the outage's first failed turn
            self._record(seat, outage, turn_id, trace)
        _log_failure(handle, outage, known)
        current = self._outages[handle] = _SeatOutage(outage, handler, turn_id)
        if await self._set_hold(handle, outage.hold):
            current.waiting = asyncio.ensure_future(self._wait(handle, current))
        else:
            current.lifted = True
        return outage

    async def over_budget(self, handle: str, handler: Handler, outcome: OverBudget) -> None:
        """Hold the seat until its budget admits a call again."""
        if (before := self._outages.pop(handle, None)) is not None:
            before.end()
            if before.outage.hold != BUDGET:
                await self._lift(handle, before.outage.hold)
        now = self._clock.now()
        until = outcome.error.until
        wait_s = BUDGET_CHECK_S if until is None else max(0.0, (until - now).total_seconds())
        outage = Outage(since=now, reason=outcome.reason, at=now, wait_s=wait_s, hold=BUDGET)
        outage = structs.replace(outage, budget=outcome.error.budget)
        log.warning("seat_over_budget", seat=handle, reason=outcome.reason)
        current = self._outages[handle] = _SeatOutage(outage, handler)
        await self._set_hold(handle, BUDGET)  # after a timeout the hold may still arrive
        if self._outages.get(handle) is current:
            waiting = self._wait_for_budget(handle, current, outcome.error)
            current.waiting = asyncio.ensure_future(waiting)

    async def _set_hold(self, handle: str, hold: str) -> bool:
        """Set the hold. Return False if the seat is not on this node or does not reply."""
        try:
            return await self._holds.hold(handle, hold)
        except TimeoutError:
            log.warning("hold_refused", seat=handle, hold=hold)
            return False

    async def provider_recovered(self, handle: str) -> None:
        """End the seat's outage, because a turn reached the provider."""
        current = self._outages.pop(handle, None)
        if current is None:
            return
        current.end()
        lasted_s = (self._clock.now() - current.outage.since).total_seconds()
        log.info("provider_available", seat=handle, after_s=lasted_s)
        if not current.lifted:  # an operator let the seat try early
            await self._lift(handle, current.outage.hold)

    async def erase(self, turns: Collection[str]) -> None:
        """End each outage whose reason came from one of these turns, because they are erased.

        If the cause lasts, the seat's next turn begins a new outage.
        """
        for handle in [handle for handle, one in self._outages.items() if one.turn_id in turns]:
            await self.provider_recovered(handle)

    def try_now(self, handle: str) -> None:
        """An operator has lifted the hold: stop probing and let the next delivery be the probe."""
        current = self._outages.get(handle)
        if current is not None:
            current.end()
            current.lifted = True

    def forget(self, handle: str) -> None:
        """Drop the outage state of a seat that was newly acquired or has a new handler."""
        self._poison.forget(handle)
        self._end(handle)

    def _end(self, handle: str) -> None:
        current = self._outages.pop(handle, None)
        if current is not None:
            current.end()

    async def revised(self, _: Company) -> None:
        """Lift all outage holds after a new revision, because handlers may have changed.

        Holds are lifted in the background, so that a slow seat does not block the caller.
        """
        self._poison.clear()
        for handle, current in list(self._outages.items()):
            if current.lifted:
                continue
            self.forget(handle)
            self._lifting.start(self._lift(handle, current.outage.hold))

    async def stop(self) -> None:
        """Cancel all probes and pending lifts."""
        probes = [each.waiting for each in self._outages.values()]
        self._outages.clear()
        await cancel_and_wait(*probes, *self._lifting)

    # -- during an outage --------------------------------------------------------------

    async def _wait(self, handle: str, current: _SeatOutage) -> None:
        """Probe the provider after each backoff until it works, and then lift the hold.

        Without a probe, the hold is lifted after the first wait, and the next turn is the test.
        """
        while True:
            await asyncio.sleep(current.outage.wait_s)
            hold = current.outage.hold
            # A probe cannot see a wrong set-up: only a turn does.
            has_probe = hold == PROVIDER and probe_of(current.handler) is not None
            failure = await _probe(current.handler) if has_probe else None
            if failure is None:
                if has_probe:
                    await asyncio.sleep(AFTER_PROBE_S)
                current.lifted = True
                await self._lift(handle, hold)
                return
            current.outage = probed(
                current.outage,
                at=self._clock.now(),
                reason=reason_of(failure.reason),
                retry_after_s=failure.retry_after_s,
                draw=draw_of(handle, current.outage),
            )
            if not await self._renew_hold(handle):
                self._outages.pop(handle, None)
                return

    async def _wait_for_budget(
        self, handle: str, current: _SeatOutage, error: BudgetExhausted
    ) -> None:
        """Lift the hold once the budget admits calls again.

        It sleeps in short spans, because a budget's window ends by the wall clock, which may jump.
        """
        while True:
            if error.until is None:
                await asyncio.sleep(BUDGET_CHECK_S)
            elif (left_s := (error.until - self._clock.now()).total_seconds()) > 0:
                await wait_by_both_clocks(self._clock, min(left_s, FULL_BUDGET_CHECK_S))
            else:
                break
            with suppress(StoreUnavailable):
                # If the budget cannot be asked, wait for `until`, or else for a single pause.
                has_room = await error.is_over() if error.is_over else error.until is None
                if has_room:
                    break
        current.lifted = True
        await self._lift(handle, BUDGET)

    async def _lift(self, handle: str, hold: str) -> None:
        """Lift the hold, and repeat that until the seat replies."""
        while True:
            try:
                if not await self._holds.lift(handle, hold):
                    self._outages.pop(handle, None)  # the seat has left this node
                return
            except TimeoutError:
                await asyncio.sleep(LIFT_RETRY_S)

    async def _renew_hold(self, handle: str) -> bool:
        """Set the hold again, in case it was lifted. False if the seat has left this node."""
        try:
            return await self._holds.hold(handle, PROVIDER)
        except TimeoutError:
            return True

    def _record(self, seat: Seat, outage: Outage, turn_id: str, trace: Trace) -> None:
        body = LlmUnavailable(
            turn_id=turn_id,
            agent_id=seat.agent_id,
            agent_role=seat.handle,
            reason="; ".join(filter(None, (outage.reason, outage.fix))),
            next_at=outage.next_at,
        )
        event = Event.new(
            types.LLM_UNAVAILABLE,
            id=derived_id(turn_id, types.LLM_UNAVAILABLE),
            at=outage.at,
            trace=trace.child(),
            body=body,
        )
        self._queue.record_soon(event)


def remedies_for(failure: Misconfigured, handle: str) -> tuple[Remedy, ...]:
    """Return the commands that would fix a wrong set-up."""
    if failure.secrets:
        return tuple(map(set_secret, failure.secrets))
    if failure.budget:
        return (remedy("spend", "--seat", handle),)
    return remedies_in(failure.fix)  # a user's handler may advise only in words


def _log_failure(handle: str, outage: Outage, known: Outage | None) -> None:
    """Log a failed turn. A wrong set-up is logged once, because it is tried every minute."""
    if outage.hold == PROVIDER:
        next_at = outage.next_at.isoformat(timespec="seconds")
        log.warning("provider_unavailable", seat=handle, reason=outage.reason, next=next_at)
    elif known is None or known.reason != outage.reason:
        log.error("seat_misconfigured", seat=handle, reason=outage.reason, fix=outage.fix)


async def _probe(handler: Handler) -> Unavailable | None:
    """Run the handler's probe. None if it succeeds or the handler has no probe."""
    probe = probe_of(handler)
    if probe is None:
        return None
    try:
        async with asyncio.timeout(PROBE_WITHIN_S):
            found = await probe()
        return found if isinstance(found, Unavailable) else None  # the turn reports anything else
    except TimeoutError:
        return Unavailable(f"its probe did not answer within {PROBE_WITHIN_S:.0f} s")
    except Exception as error:
        return Unavailable(f"its probe failed: {raised(error).reason}")
