"""Before a model call, reserves the most that it may cost. Afterwards, books the real cost.

A call may fall under several budgets: its item's, its seat's, its units' and the company's. Each
has an account in the shared store, and the money is reserved in each. If what is spent leaves no
room, the call is refused. If only open reservations are in the way, it waits.

The accounts are written one by one, innermost first. If one refuses, the others are released, so a
waiting turn reserves nothing. A call is allowed only after the store has confirmed all writes.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog
from msgspec import Struct
from msgspec.structs import replace

from actors.machines.retry_policy import Backoff
from actors.ports import Clock
from actors.retry import is_brief
from actors.tasks import Tasks
from crewlet.agents.ports import Amount, Quote, Reservation
from crewlet.broker.coordination.store import Store
from crewlet.broker.queue import Publisher
from crewlet.company import Company
from crewlet.company.sections.budget import MICRO, Budget, Measure, Period
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import BudgetWindowFull
from crewlet.events.ids import derived_id
from crewlet.events.phases import Round
from crewlet.features.spending.budgets import refusals
from crewlet.features.spending.budgets.account import (
    Account,
    AccountReservation,
    ItemBudget,
    Usage,
    amount_of,
    fits,
    is_full,
)
from crewlet.features.spending.budgets.interrupted import InterruptedSpending, Membership
from crewlet.features.spending.budgets.store import AccountStore
from crewlet.features.spending.budgets.windows import TOTAL, Window, windows_at
from crewlet.turns.contract.turn import Turn

MAX_WAIT_S: Final = 30.0
"""How long a turn waits for other reservations. Then its seat is held, which frees its slot."""

FIRST_PAUSE_S: Final = 0.05
LONGEST_PAUSE_S: Final = 2.0

STORE_TIMEOUT_S: Final = 10.0
"""How long a turn waits for the store."""

GRACE: Final = timedelta(seconds=60)
"""A reservation lapses this long after its turn's deadline."""

SMALLEST_SHARE: Final = 10
"""With `at_most`, a call gets at least a tenth of its request: less would be spent for nothing."""

log = structlog.get_logger(__name__)


class Remaining(Struct, frozen=True):
    """What is neither spent nor reserved in the tightest budget, or None without a limit."""

    tokens: int | None = None
    usd: float | None = None


type ReadItem = Callable[[], Awaitable[tuple[ItemBudget, ...]]]


class _ItemBudgets(Struct):
    """The budgets of a turn's item as last read, and the function that reads them again."""

    budgets: tuple[ItemBudget, ...]
    read: ReadItem


class Budgets:
    """The budgets of a company, as one node uses them. It does no I/O for a seat without one."""

    def __init__(
        self,
        company: Callable[[], Company],
        store: Store,
        queue: Publisher,
        clock: Clock,
        fleet: Membership | None = None,
    ) -> None:
        self._company = company
        self._accounts = AccountStore(store)
        self._queue = queue
        self._clock = clock
        self._background_writes = Tasks()
        self._items: dict[str, _ItemBudgets] = {}  # by the turn's id
        self._interrupted = InterruptedSpending(self._accounts, queue, clock, fleet or Membership())

    @contextmanager
    def covering(self, turn: Turn, found: tuple[ItemBudget, ...], read: ReadItem) -> Iterator[None]:
        """Apply the budgets of the turn's item too, for the duration of the block.

        `found` has them as they are now. `read` reads them again before each call.
        """
        self._items[turn.turn_id] = _ItemBudgets(found, read)
        try:
            yield
        finally:
            self._items.pop(turn.turn_id, None)

    def applies(self, turn: Turn) -> bool:
        return bool(self._budgets_of(turn))

    def counts_money(self, turn: Turn | None) -> bool:
        """Whether a limit in USD covers the turn or, if `turn` is None, the company."""
        budgets = self._company_budgets() if turn is None else self._budgets_of(turn)
        return any(limit.measure == "USD" for one in budgets for limit in one.limits)

    def on_event(self, topic: str, event: Event) -> None:
        """When a phase has published its model calls, drop the accounts' copies of them.

        They were kept only in case this node died first (see `interrupted.py`).
        """
        if event.type not in (types.AGENT_PHASE_COMPLETED, types.AUXILIARY_SPEND):
            return
        id = event.trace.span_id

        def forget(account: Account) -> bool:
            return account.unpublished.pop(id, None) is not None

        if (watched := self._interrupted.phases.pop(id, None)) is not None:
            _phase, budgets_with_copies = watched
            for budget in budgets_with_copies:
                self._background_writes.start(self._write_with_retries(budget, forget))

    async def admit(self, turn: Turn) -> None:
        """Raise BudgetExhausted if nothing is left, for a handler that reserves nothing."""
        try:
            usages = await self.usages(self._budgets_of_seat(turn))
        except (StoreUnavailable, TimeoutError) as error:
            raise refusals.unknown(error) from error
        self._refuse_if_full(turn, usages, Amount(1, 1))

    async def reserve(
        self,
        turn: Turn,
        *,
        tokens: int,
        usd: float | None,
        model: str = "",
        at_most: bool = False,
        quote: Quote | None = None,
    ) -> Reservation:
        """Reserve the most that a call may cost, or raise BudgetExhausted.

        `usd` is None if the price is unknown. `at_most` is for a caller that can limit its own
        spending: it may be granted less than it asks for. So may one whose `quote` has a `least`.
        """
        wanted = amount_of(tokens, usd or 0.0)
        give_up_at = self._clock.monotonic() + self._max_wait_s(turn)
        waits = Backoff(FIRST_PAUSE_S, LONGEST_PAUSE_S).waits()
        while budgets := await self._current_budgets(turn):  # they may change during the wait
            # `least` is the smallest grant with which this call can be made. `ordinary` is what a
            # usual call needs: if even that exceeds a limit, the budget is set up wrongly.
            least = _smallest_grant(wanted, budgets) if at_most else wanted
            least = (quote and quote.least) or least
            ordinary = (quote and quote.ordinary) or least
            of_program = self._has_program(turn.seat.handle)
            refusals.check_setup(budgets, ordinary, usd is not None, model, of_program=of_program)
            refusals.check_message(budgets, least)
            try:
                await self._count_earlier_costs(budgets)
                usages = await self.usages(budgets)
                self._refuse_if_full(turn, usages, least)
                # No limit is used up, so only other calls' reservations can be in the way.
                amount = _granted(wanted, usages)
                blocking = next((usage for usage in usages if not fits(usage, least)), None)
                try_reserve = partial(
                    self._reserve_in_all, turn, self._deadline_of(turn), budgets, amount, quote
                )
                if blocking is None and (reservation := await try_reserve()):
                    return reservation
                refusal = refusals.reserved(blocking or usages[0])
                # If this is raised, the seat is held. `is_over` tells the node when to let the seat
                # try again.
                refusal.is_over = partial(self._is_decided, budgets, least)
            except (StoreUnavailable, TimeoutError) as error:
                refusal = refusals.unknown(error)
            if self._clock.monotonic() + (pause_s := next(waits)) >= give_up_at:
                raise refusal
            await asyncio.sleep(pause_s)
            turn.checkpoint()
        return Reservation("", wanted)  # no budget covers the turn

    async def reserve_for_company(
        self,
        *,
        tokens: int,
        usd: float | None,
        model: str,
        within_s: float,
        quote: Quote | None = None,
    ) -> Reservation:
        """Reserve for a call outside any turn, in the company's own budget. It does not wait.

        Raises BudgetExhausted. The call must end in `within_s` seconds."""
        wanted = amount_of(tokens, usd or 0.0)
        if not (budgets := self._company_budgets()):
            return Reservation("", wanted)
        refusals.check_setup(budgets, wanted, usd is not None, model)
        deadline = self._clock.now() + timedelta(seconds=within_s)
        try:
            if reservation := await self._reserve_in_all(None, deadline, budgets, wanted, quote):
                return reservation
            usages = await self.usages(budgets)
        except (StoreUnavailable, TimeoutError) as error:
            raise refusals.unknown(error) from error
        if full := [usage for usage in usages if is_full(usage, wanted)]:
            raise refusals.full(full[-1], wanted, self._company().timezone)
        raise refusals.reserved(usages[0])

    async def settle(
        self, reservation: Reservation, *, tokens: int, usd: float | None, made: Round | None = None
    ) -> None:
        """Replace a reservation by the real cost. With `usd=None` the reserved money is charged.

        If the store does not answer or the caller is cancelled, this continues in the background.
        """
        if not reservation.budgets:
            return
        cost = amount_of(tokens, reservation.usd if usd is None else usd)
        measures = {limit.measure for one in reservation.budgets for limit in one.limits}
        for measure in sorted(measures):
            if (excess := cost.of(measure) - reservation.amount.of(measure)) > 0:
                log.warning("call_cost_more_than_reserved", by=refusals.shown(excess, measure))
        await asyncio.wait(
            [self._settle_in_background(reservation, cost, made)], timeout=STORE_TIMEOUT_S
        )

    async def charge(self, turn: Turn, *, tokens: int, usd: float) -> None:
        """Book spending that was not reserved, even if it exceeds a limit.

        If the store does not answer, this continues in the background.
        """
        now = self._clock.now()
        reservation = AccountReservation(amount_of(tokens, usd), (), now, turn.seat.handle)
        tasks = [
            self._background_writes.start(self._charge(one, reservation))
            for one in self._budgets_of(turn)
        ]
        if tasks:
            await asyncio.wait(tasks, timeout=STORE_TIMEOUT_S)

    async def _charge(self, budget: Budget, reservation: AccountReservation) -> None:
        """Reserve and then settle. Unlike a plain addition, both steps are safe to repeat."""
        reservation_id = secrets.token_hex(8)
        reservation = replace(
            reservation, windows=tuple(self._windows(budget, reservation.expires).values())
        )

        def add(account: Account) -> bool:
            account.prune(self._clock.now())
            account.reservations[reservation_id] = reservation
            return True

        await self._write_with_retries(budget, add)
        await self._write_with_retries(
            budget, lambda account: account.settle(reservation_id, reservation.amount)
        )

    async def remaining(self, turn: Turn) -> Remaining:
        """Return what the turn may still spend. Raises BudgetExhausted if the store is silent."""
        try:
            usages = await self.usages(self._budgets_of(turn))
        except (StoreUnavailable, TimeoutError) as error:
            raise refusals.unknown(error) from error
        micro_usd = _free(usages, "USD")
        return Remaining(_free(usages, "tokens"), None if micro_usd is None else micro_usd / MICRO)

    async def usages(self, budgets: Sequence[Budget]) -> list[Usage]:
        """Read the current window of each limit. Raises StoreUnavailable."""
        found: list[Usage] = []
        for budget in budgets:
            account = await self._accounts.read(budget)
            if await self._interrupted.book(budget, account):
                account = await self._accounts.read(budget)
            now = self._clock.now()
            found += account.usages(budget, self._windows(budget, now), now)
        return found

    async def close(self) -> None:
        """Give pending writes a moment. A reservation that is not settled by then will lapse."""
        await self._background_writes.stop(LONGEST_PAUSE_S)

    def _windows(self, budget: Budget, now: datetime) -> dict[Period, Window]:
        is_item = budget.kind == "item"
        return {"total": TOTAL} if is_item else windows_at(now, self._company().timezone)

    async def _current_budgets(self, turn: Turn) -> tuple[Budget, ...]:
        """Return the turn's budgets, after reading those of its item again."""
        if (item := self._items.get(turn.turn_id)) is not None:
            with suppress(CrewletError, TimeoutError):  # then the last reading is used
                async with asyncio.timeout(STORE_TIMEOUT_S):
                    item.budgets = await item.read()
        return self._budgets_of(turn)

    async def _count_earlier_costs(self, budgets: Sequence[Budget]) -> None:
        """Make each item's account count at least the cost that the tracker has recorded."""
        for one in budgets:
            if isinstance(one, ItemBudget) and one.recorded.micro_usd:
                await self._accounts.change(
                    one, partial(Account.count_at_least, recorded=one.recorded)
                )

    def _company_budgets(self) -> tuple[Budget, ...]:
        return tuple(one for one in self._company().budgets if one.kind == "company")

    def _budgets_of(self, turn: Turn) -> tuple[Budget, ...]:
        item = self._items.get(turn.turn_id)
        return (*(() if item is None else item.budgets), *self._budgets_of_seat(turn))

    def _budgets_of_seat(self, turn: Turn) -> tuple[Budget, ...]:
        """Return the budgets that cover the turn's seat, innermost first."""
        company = self._company()
        seat = company.seat(turn.seat.handle)
        if seat is None:  # removed by a revision during its turn
            return self._company_budgets()
        return tuple(
            one for one in reversed(company.budgets) if one.covers(seat.handle, seat.unit_path)
        )

    def _has_program(self, handle: str) -> bool:
        seat = self._company().seat(handle)
        handler = seat and self._company().handler_of(seat)
        return bool(handler and handler.program)

    def _max_wait_s(self, turn: Turn) -> float:
        """Return how long the turn may wait for other reservations to end.

        That is at most a quarter of its remaining time, because a timeout would cost it an attempt.
        """
        if (deadline := self._deadline_of(turn)) is None:
            return MAX_WAIT_S
        return min(MAX_WAIT_S, (deadline - self._clock.now()).total_seconds() / 4)

    def _deadline_of(self, turn: Turn) -> datetime | None:
        """Return when the turn will have ended at the latest, or None if that is not known.

        A running turn can be past its `deadline` after the machine has slept, because sleep uses
        none of its time. Then its whole timeout is counted from now.
        """
        now = self._clock.now()
        if turn.deadline is not None and turn.deadline < now:
            return now + timedelta(seconds=turn.timeout_s)
        return turn.deadline

    async def _reserve_in_all(
        self,
        turn: Turn | None,
        deadline: datetime | None,
        budgets: tuple[Budget, ...],
        amount: Amount,
        quote: Quote | None,
    ) -> Reservation | None:
        """Write the reservation into all accounts or, if another call was faster, into none."""
        now = self._clock.now()
        reservation_id = secrets.token_hex(8)
        expires = max(now, deadline or now) + GRACE
        seat = turn.seat.handle if turn else ""
        spender = self._interrupted.spender(seat, turn.turn_id if turn else "")
        reservation = AccountReservation(
            amount, (), expires, seat, spender, quote.unfinished if quote else None
        )

        def add(budget: Budget, account: Account) -> bool:
            account.prune(now)
            windows = self._windows(budget, now)
            if not all(fits(usage, amount) for usage in account.usages(budget, windows, now)):
                return False
            account.reservations[reservation_id] = replace(
                reservation, windows=tuple(windows.values()), publishes=budget is budgets[-1]
            )
            return True

        touched: list[Budget] = []
        confirmed = False
        is_refused = False
        self._interrupted.reservations.add(reservation_id)
        try:
            async with asyncio.timeout(STORE_TIMEOUT_S):
                for budget in budgets:
                    touched.append(budget)
                    if not await self._accounts.change(budget, partial(add, budget)):
                        is_refused = True
                        return None
            confirmed = True
            phase_id = self._interrupted.watch(quote.phase if quote else None, budgets[-1])
            return Reservation(reservation_id, amount, budgets, phase_id)
        finally:
            if not confirmed:  # refused, failed or cancelled: release what may have been written
                unwanted = Reservation(reservation_id, amount, tuple(touched))
                self._settle_in_background(unwanted, Amount(), may_arrive=not is_refused)

    def _settle_in_background(
        self,
        reservation: Reservation,
        cost: Amount,
        made: Round | None = None,
        *,
        may_arrive: bool = False,
    ) -> asyncio.Task[None]:
        """Replace the reservation by `cost` in each of its accounts, in a background task.

        `made` is the model call that was paid for. `may_arrive` says that the reservation's write
        was cancelled or got no reply, so it may still be on its way. The account is then written
        even if it lacks the reservation, so that the late write fails with a conflict.
        """

        def settle(account: Account) -> bool:
            # A delayed write may come after the phase has published the round.
            if (
                made is not None
                and made.tokens
                and reservation.phase_id in self._interrupted.phases
            ):
                account.keep_round(reservation.id, reservation.phase_id, made)
            return account.settle(reservation.id, cost) or may_arrive

        async def settle_in_all() -> None:
            await asyncio.gather(
                *(self._write_with_retries(one, settle) for one in reservation.budgets)
            )
            self._interrupted.reservations.discard(reservation.id)

        return self._background_writes.start(settle_in_all())

    async def _write_with_retries(self, budget: Budget, edit: Callable[[Account], bool]) -> None:
        """Edit an account, and keep trying for as long as the store is unavailable."""
        has_warned = False
        for pause_s in Backoff(FIRST_PAUSE_S, STORE_TIMEOUT_S).waits():
            try:
                await self._accounts.change(budget, edit)
                return
            except StoreUnavailable as error:
                if not has_warned and not is_brief(error):
                    has_warned = True
                    log.warning("budget_correction_delayed", scope=budget.scope, error=str(error))
            await asyncio.sleep(pause_s)

    async def _is_decided(self, budgets: Sequence[Budget], amount: Amount) -> bool:
        """Whether a call no longer depends on open reservations: it fits, or a window is full."""
        usages = await self.usages(budgets)
        return all(fits(one, amount) for one in usages) or any(
            is_full(one, amount) for one in usages
        )

    async def _has_room(self, budgets: Sequence[Budget], amount: Amount) -> bool:
        return not any(is_full(one, amount) for one in await self.usages(budgets))

    def _refuse_if_full(self, turn: Turn, usages: Sequence[Usage], amount: Amount) -> None:
        """Raise BudgetExhausted for the full window that ends last, and publish it."""
        full = [usage for usage in usages if is_full(usage, amount)]
        if not full:
            return
        usage = max(full, key=lambda one: one.window.ends)
        company = self._company()
        if usage.window == TOTAL:
            raise refusals.ItemFull(usage, amount.micro_usd)
        refusal = refusals.full(usage, amount, company.timezone)
        refusal.is_over = partial(self._has_room, self._budgets_of_seat(turn), amount)
        limit = usage.limit
        seat = company.seat(turn.seat.handle)
        body = BudgetWindowFull(
            turn_id=turn.turn_id,
            agent_id=seat.agent_id if seat else "",
            agent_role=turn.seat.handle,
            scope=usage.scope,
            period=limit.period,
            window=usage.window.label,
            resets_at=usage.window.ends,
            unit=limit.measure,
            spend=refusals.number(usage.spent, limit.measure),
            ceiling=refusals.number(limit.ceiling, limit.measure),
            reason=str(refusal),
        )
        event_id = derived_id(turn.turn_id, types.BUDGET_EXHAUSTED)
        trace = Trace.joined(turn.traceparent)
        now = self._clock.now()
        event = Event.new(types.BUDGET_EXHAUSTED, id=event_id, at=now, trace=trace, body=body)
        self._queue.record_soon(event)
        raise refusal


def _free(usages: Sequence[Usage], measure: Measure) -> int | None:
    """Return what is free in the tightest limit of this measure, or None if there is none."""
    return min((one.free for one in usages if one.limit.measure == measure), default=None)


def _granted(wanted: Amount, usages: Sequence[Usage]) -> Amount:
    """Return `wanted`, reduced to what is free in every budget."""

    def part(measure: Measure) -> int:
        free = _free(usages, measure)
        return wanted.of(measure) if free is None else min(free, wanted.of(measure))

    return Amount(part("tokens"), part("USD"))


def _smallest_grant(wanted: Amount, budgets: Sequence[Budget]) -> Amount:
    """Return the smallest grant for an `at_most` call: a tenth of its request, rounded up.

    A request above a limit counts as that limit.
    """

    def part(measure: Measure) -> int:
        limits = [one for budget in budgets for one in budget.limits if one.measure == measure]
        most = min([wanted.of(measure), *(limit.ceiling for limit in limits)])
        return -(-most // SMALLEST_SHARE)

    return Amount(part("tokens"), part("USD"))
