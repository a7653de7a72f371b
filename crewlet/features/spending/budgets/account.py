"""The stored account of one budget's scope, and the rules for reserving and settling. No I/O.

Before a model request, a node reserves its likely cost with a *claim*. Afterwards it *settles* the
claim, which replaces it by the real cost. A claim belongs to the *windows* in which it was made,
such as that day and that month.

If the node dies, the claim *lapses*: an estimate counts as spent, or the whole amount if it has no
estimate. Reserving and settling are idempotent, so a write with an unknown result can be repeated.
"""

from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from typing import Final

from msgspec import Struct, field, structs

from crewlet.agents.ports import Amount, Unfinished
from crewlet.agents.ports import amount_of as amount_of
from crewlet.company.sections.budget import Budget, Limit, Period
from crewlet.events.phases import Round, summed_by_model
from crewlet.features.spending.budgets.windows import TOTAL, Window

KEPT: Final = timedelta(days=1)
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


class Unpublished(Struct, frozen=True):
    """The settled model requests of a phase whose event has not been published yet."""

    spender: Spender
    expires: datetime
    rounds: tuple[Round, ...]


class Claim(Struct, frozen=True, omit_defaults=True):
    """A stored reservation of `amount` for one model request, in each of the `windows`.

    - `expires` is when it lapses, unless it was settled.
    - `unfinished` is what an estimate of the request's cost is made from if its node dies.
    - `publishes` is true for only one of the request's claims, of which there is one in each
      account that covers it. If its node dies, only that claim leads to an event, so that the
      history counts the request once.
    """

    amount: Amount
    windows: tuple[Window, ...]
    expires: datetime
    seat: str
    spender: Spender | None = None
    unfinished: Unfinished | None = None
    publishes: bool = False


class Total(Struct):
    """The spending of one window. `lapsed` sums the claims that were never settled."""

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
    """The totals by window label, the open claims by id, and `unpublished` by the phase's id.

    All periods are counted, in tokens and in money, so a limit that is added later sees the earlier
    spending.
    """

    totals: dict[str, Total] = field(default_factory=dict)
    claims: dict[str, Claim] = field(default_factory=dict)
    unpublished: dict[str, Unpublished] = field(default_factory=dict)

    def usages(
        self, budget: Budget, windows: Mapping[Period, Window], now: datetime
    ) -> Iterator[Usage]:
        """Yield the state of each of the budget's limits in its current window.

        A claim that has expired without an estimate counts as spent in full. One with an estimate
        stays reserved until `lapse` has charged that.
        """
        for limit in budget.limits:
            window = windows[limit.period]
            measure = limit.measure
            total = self.totals.get(window.label) or Total(window.ends)
            lapsed = total.lapsed.of(measure)
            reserved = 0
            for claim in self.claims.values():
                if all(one.label != window.label for one in claim.windows):
                    continue
                if claim.expires <= now and claim.unfinished is None:
                    lapsed += claim.amount.of(measure)
                else:
                    reserved += claim.amount.of(measure)
            spent = total.settled.of(measure) + lapsed
            yield Usage(budget.scope, limit, window, spent, lapsed, reserved)

    def settle(self, claim_id: str, cost: Amount) -> bool:
        """Replace a claim by its cost. False if there is no such claim."""
        claim = self.claims.pop(claim_id, None)
        if claim is None:
            return False
        for total in self._totals_of(claim):
            total.settled += cost
        return True

    def lapse(self, claim_id: str, estimate: Round) -> None:
        """Charge an estimate for the claim of a node that seems dead.

        An empty claim is left in its place, so that a node that was only cut off can still settle
        it.
        """
        claim = self.claims[claim_id]
        for total in self._totals_of(claim):
            total.lapsed += amount_of(estimate.tokens, estimate.cost_usd or 0.0)
        self.claims[claim_id] = structs.replace(claim, amount=Amount(), unfinished=None)

    def keep_round(self, claim_id: str, phase_id: str, made: Round) -> None:
        """Keep a claim's request until its phase has ended, so that a crash cannot lose it."""
        if (claim := self.claims.get(claim_id)) and claim.publishes and claim.spender:
            known = self.unpublished.get(phase_id)
            rounds = summed_by_model([*(known.rounds if known else ()), made])
            self.unpublished[phase_id] = Unpublished(claim.spender, claim.expires, rounds)

    def count_at_least(self, recorded: Amount) -> bool:
        """Raise the total to the item's `recorded` cost, and return whether it was lower.

        That adds what the item cost before it had an account. Open claims are taken to be a part of
        that cost.
        """
        total = self.totals.setdefault(TOTAL.label, Total(TOTAL.ends))
        missing = recorded.micro_usd - total.settled.micro_usd - total.lapsed.micro_usd
        missing -= sum(claim.amount.micro_usd for claim in self.claims.values())
        total.settled += Amount(0, max(0, missing))
        return missing > 0

    def prune(self, now: datetime) -> None:
        """Fold old lapsed claims into the totals and drop old windows."""
        for claim_id, claim in list(self.claims.items()):
            if claim.expires + KEPT <= now and claim.unfinished is None:
                del self.claims[claim_id]
                for total in self._totals_of(claim):
                    total.lapsed += claim.amount
        self.totals = {label: one for label, one in self.totals.items() if one.ends + KEPT > now}

    def _totals_of(self, claim: Claim) -> list[Total]:
        return [self.totals.setdefault(one.label, Total(one.ends)) for one in claim.windows]


def fits(usage: Usage, amount: Amount) -> bool:
    """Whether the amount fits beside what is spent and what is reserved."""
    return amount.of(usage.limit.measure) <= usage.free


def is_full(usage: Usage, amount: Amount) -> bool:
    """Whether the amount would not fit even if all open reservations were returned."""
    return amount.of(usage.limit.measure) > usage.unspent
