"""The stored account of one budget's scope, and the rules for reserving and settling. No I/O.

Before a model request, a node reserves its likely cost. Afterwards it settles the reservation,
which replaces it by the real cost. That counts in the day, week and month in which it was reserved.

If the node dies, the reservation expires: an estimate counts as spent, or the whole amount if it
has no estimate. Reserving and settling are idempotent, so a write with an unknown result can be
repeated.
"""

from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct, field, structs

from crewlet.agents.ports import Amount, UnfinishedRequest
from crewlet.agents.ports import amount_of as amount_of
from crewlet.company.sections.budget import Budget, Limit, Period
from crewlet.events.phases import Round, summed_by_model
from crewlet.features.spending.budgets.windows import TOTAL, Window

KEEP_ENDED_FOR: Final = timedelta(days=1)
"""How long an ended window and a lapsed reservation stay, for late corrections and slow clocks."""


class ItemBudget(Budget, frozen=True):
    """The budget of one item.

    `id` stays the same if the item moves to another project. `recorded` is its cost as the tracker
    has it.
    """

    id: str
    recorded: Amount


class Spender(Struct, frozen=True):
    """Who made a reservation, and when. `process` differs after each restart of the node."""

    node: str
    process: str
    seat: str
    turn_id: str
    since: datetime


class UnpublishedPhase(Struct, frozen=True):
    """The settled model requests of a phase whose event has not been published yet."""

    spender: Spender
    expires: datetime
    rounds: tuple[Round, ...]


class AccountReservation(Struct, frozen=True, omit_defaults=True):
    """A stored reservation of `amount` for one model request, in each of the `windows`.

    - `expires` is when it lapses, unless it was settled.
    - `unfinished` is what an estimate of the request's cost is made from if its node dies.
    - `publishes` is true for only one of the request's reservations, of which there is one in each
      account that covers it. If its node dies, only that reservation leads to an event, so that the
      history counts the request once.
    """

    amount: Amount
    windows: tuple[Window, ...]
    expires: datetime
    seat: str
    spender: Spender | None = None
    unfinished: UnfinishedRequest | None = None
    publishes: bool = False


class Total(Struct):
    """The spending of one window. `lapsed` sums the reservations that were never settled."""

    ends: datetime
    settled: Amount = Amount()
    lapsed: Amount = Amount()


class Usage(Struct, frozen=True):
    """One limit in its current window. `spent` includes `lapsed`; `reserved` is still open."""

    scope: str
    limit: Limit
    window: Window
    spent: int
    lapsed: int
    reserved: int

    @property
    def unspent(self) -> int:
        return max(0, self.limit.ceiling - self.spent)

    @property
    def free(self) -> int:
        return max(0, self.unspent - self.reserved)


class Account(Struct):
    """The totals by window label, the open reservations by id, and `unpublished` by the phase's id.

    All periods are counted, in tokens and in money, so a limit that is added later sees the earlier
    spending.
    """

    totals: dict[str, Total] = field(default_factory=dict)
    reservations: dict[str, AccountReservation] = field(default_factory=dict, name="claims")
    unpublished: dict[str, UnpublishedPhase] = field(default_factory=dict)

    def usages(
        self, budget: Budget, windows: Mapping[Period, Window], now: datetime
    ) -> Iterator[Usage]:
        """Yield the state of each of the budget's limits in its current window.

        A reservation that has expired without an estimate counts as spent in full. One with an
        estimate stays reserved until `lapse` has charged that.
        """
        for limit in budget.limits:
            window = windows[limit.period]
            measure = limit.measure
            total = self.totals.get(window.label) or Total(window.ends)
            lapsed = total.lapsed.of(measure)
            reserved = 0
            for reservation in self.reservations.values():
                if all(one.label != window.label for one in reservation.windows):
                    continue
                if reservation.expires <= now and reservation.unfinished is None:
                    lapsed += reservation.amount.of(measure)
                else:
                    reserved += reservation.amount.of(measure)
            spent = total.settled.of(measure) + lapsed
            yield Usage(budget.scope, limit, window, spent, lapsed, reserved)

    def settle(self, reservation_id: str, cost: Amount) -> bool:
        """Replace a reservation by its cost. False if there is no such reservation."""
        reservation = self.reservations.pop(reservation_id, None)
        if reservation is None:
            return False
        for total in self._totals_of(reservation):
            total.settled += cost
        return True

    def lapse(self, reservation_id: str, estimate: Round) -> None:
        """Charge an estimate for the reservation of a node that seems dead.

        An empty reservation is left in its place, so that a node that was only cut off can still
        settle it.
        """
        reservation = self.reservations[reservation_id]
        for total in self._totals_of(reservation):
            total.lapsed += amount_of(estimate.tokens, estimate.cost_usd or 0.0)
        self.reservations[reservation_id] = structs.replace(
            reservation, amount=Amount(), unfinished=None
        )

    def keep_round(self, reservation_id: str, phase_id: str, request: Round) -> None:
        """Keep a settled request until its phase has ended, so that a crash cannot lose it."""
        if (
            (reservation := self.reservations.get(reservation_id))
            and reservation.publishes
            and reservation.spender
        ):
            known = self.unpublished.get(phase_id)
            rounds = summed_by_model([*(known.rounds if known else ()), request])
            self.unpublished[phase_id] = UnpublishedPhase(
                reservation.spender, reservation.expires, rounds
            )

    def count_at_least(self, recorded: Amount) -> bool:
        """Raise the total to the item's `recorded` cost, and return whether it was lower.

        That adds what the item cost before it had an account. Open reservations are taken to be a
        part of that cost.
        """
        total = self.totals.setdefault(TOTAL.label, Total(TOTAL.ends))
        missing = recorded.micro_usd - total.settled.micro_usd - total.lapsed.micro_usd
        missing -= sum(reservation.amount.micro_usd for reservation in self.reservations.values())
        total.settled += Amount(0, max(0, missing))
        return missing > 0

    def prune(self, now: datetime) -> None:
        """Fold old lapsed reservations into the totals and drop old windows."""
        for reservation_id, reservation in list(self.reservations.items()):
            if reservation.expires + KEEP_ENDED_FOR <= now and reservation.unfinished is None:
                del self.reservations[reservation_id]
                for total in self._totals_of(reservation):
                    total.lapsed += reservation.amount
        self.totals = {
            label: one for label, one in self.totals.items() if one.ends + KEEP_ENDED_FOR > now
        }

    def _totals_of(self, reservation: AccountReservation) -> list[Total]:
        return [self.totals.setdefault(one.label, Total(one.ends)) for one in reservation.windows]


def fits(usage: Usage, amount: Amount) -> bool:
    """Whether the amount fits beside what is spent and what is reserved."""
    return amount.of(usage.limit.measure) <= usage.free


def is_full(usage: Usage, amount: Amount) -> bool:
    """Whether the amount would not fit even if all open reservations were returned."""
    return amount.of(usage.limit.measure) > usage.unspent
