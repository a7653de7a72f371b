"""Builds the errors that say why a budget does not allow a model call. No I/O.

Money is stored in millionths of a dollar.
"""

from collections.abc import Sequence
from datetime import UTC
from zoneinfo import ZoneInfo

from crewlet.agents.ports import Amount
from crewlet.company.sections.budget import MICRO, Budget, Measure
from crewlet.errors import BudgetExhausted, TooExpensive
from crewlet.features.spending.budgets.account import Usage


class ItemFull(BudgetExhausted):
    """An item's budget has no room for a call that may cost `needed` millionths of a dollar."""

    def __init__(self, usage: Usage, needed: int) -> None:
        super().__init__(
            f"the budget of {usage.scope} is used up: {shown(usage.spent, 'USD')} of "
            f"{shown(usage.limit.ceiling, 'USD')} spent, and the next call may cost "
            f"{shown(needed, 'USD')}"
        )
        self.usage = usage
        self.needed = needed


def number(value: int, measure: Measure) -> float:
    """Convert a stored value to dollars or tokens."""
    return value if measure == "tokens" else value / MICRO


def shown(value: int, measure: Measure) -> str:
    """Format a stored value: dollars with two decimals, or with up to six below ten cents."""
    if measure == "tokens":
        return f"{value:,} tokens"
    if value >= MICRO // 10:
        return f"{value / MICRO:.2f} USD"
    dollars = f"{value / MICRO:.6f}"
    return f"{dollars[:-4]}{dollars[-4:].rstrip('0')} USD"


def local_end(usage: Usage, zone: str) -> str:
    """Return the end of the usage's window, as a time in `zone`."""
    ends = usage.window.ends.astimezone(UTC if zone == "UTC" else ZoneInfo(zone))
    return f"{ends:%Y-%m-%d %H:%M} {zone}"


def check_setup(
    budgets: Sequence[Budget], amount: Amount, priced: bool, model: str, *, of_program: bool = False
) -> None:
    """Raise BudgetExhausted with a `fix` if the call could not be made even in a new window.

    That is so if `amount` exceeds a whole limit, or if a limit is in dollars and the model is not
    `priced`. An item's limit is not compared, because a person is asked to raise it. `of_program`
    says that an agent program makes the call.
    """
    what = f"the model {model}" if model else "the model"
    # A program chooses the size of its requests itself.
    lower = "" if of_program else ", or lower the model's `max_completion_tokens`"
    for budget in budgets:
        for limit in budget.limits:
            name = f"the {limit.period} budget of {budget.scope}"
            if limit.measure == "USD" and not priced:
                raise BudgetExhausted(
                    f"{name} is in USD, and the price of {what} is unknown",
                    fix="give the model a `price:` under `models:`, or state the budget in tokens",
                )
            if (cost := amount.of(limit.measure)) > limit.ceiling and budget.kind != "item":
                raise BudgetExhausted(
                    f"one call of {what} may cost {shown(cost, limit.measure)}, and {name} is "
                    f"only {shown(limit.ceiling, limit.measure)}",
                    fix=f"raise the budget{lower}",
                    budget=f"{budget.scope}/{limit.period}",
                )


def check_message(budgets: Sequence[Budget], amount: Amount) -> None:
    """Raise TooExpensive if this one call exceeds a whole limit, as with a huge conversation.

    Other messages of the seat may still fit, so this fails the message and does not hold the seat.
    """
    for budget in budgets:
        for limit in budget.limits:
            if (cost := amount.of(limit.measure)) > limit.ceiling and budget.kind != "item":
                raise TooExpensive(
                    f"one call for this conversation may cost {shown(cost, limit.measure)}, and "
                    f"the {limit.period} budget of {budget.scope} is only "
                    f"{shown(limit.ceiling, limit.measure)}; raise it, then replay the dead letter"
                )


def full(usage: Usage, amount: Amount, zone: str) -> BudgetExhausted:
    """Return the error for a budget that has no room for `amount` until its window ends."""
    measure = usage.limit.measure
    lapsed = f" ({shown(usage.lapsed, measure)} of it by calls that never reported)"
    needed = f", and the next call may cost {shown(amount.of(measure), measure)}"
    return BudgetExhausted(
        f"the {usage.limit.period} budget of {usage.scope} is used up until "
        f"{local_end(usage, zone)}: {shown(usage.spent, measure)} of "
        f"{shown(usage.limit.ceiling, measure)} spent{lapsed if usage.lapsed else ''}"
        f"{needed if usage.unspent else ''}",
        until=usage.window.ends,
        budget=f"{usage.scope}/{usage.limit.period}",
    )


def reserved(usage: Usage) -> BudgetExhausted:
    """Return the error for a budget whose rest is reserved by calls that still run."""
    measure = usage.limit.measure
    return BudgetExhausted(
        f"other calls have reserved {shown(usage.reserved, measure)} of the "
        f"{usage.limit.period} budget of {usage.scope}; the seat resumes when they end"
    )


def unknown(error: Exception) -> BudgetExhausted:
    """Return the error for a budget that could not be read."""
    cause = str(error) or "the coordination store did not answer"
    return BudgetExhausted(f"the budget could not be checked ({cause}); the seat tries again")
