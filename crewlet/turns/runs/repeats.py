"""Finds requests to raise the same budget, so that a person is asked only once. No I/O.

When a budget is used up, each turn that needs it opens such a request. People see the oldest.
"""

from collections.abc import Iterable

from crewlet.turns.runs.actions import BudgetIncrease, budget_increase_of
from crewlet.turns.runs.state_machine import Run


def budget_increase_in(run: Run) -> BudgetIncrease | None:
    if run.request is None:
        return None
    return budget_increase_of(run.request.tool, run.request.arguments)


def asking_about(increase: BudgetIncrease, runs: Iterable[Run]) -> list[Run]:
    """Return the requests to raise the same budget from the same amount, the oldest first."""
    found = [
        run
        for run in runs
        if (other := budget_increase_in(run))
        and (other.item, other.from_usd) == (increase.item, increase.from_usd)
    ]
    return sorted(found, key=lambda run: (run.opened_at, run.run_id))


def is_repeat(run: Run, runs: Iterable[Run]) -> bool:
    """Whether an earlier open request asks the same. People see and answer only that one."""
    if (increase := budget_increase_in(run)) is None:
        return False
    first = next((one for one in asking_about(increase, runs) if not one.over), run)
    return first.run_id != run.run_id
