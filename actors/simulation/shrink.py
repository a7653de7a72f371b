"""Delta debugging: finds fewer faults that still violate the same promise."""

import gc
from collections.abc import Callable, Sequence
from typing import Final

from actors.simulation.fault_plan import Decision, Plan

MOST_RUNS: Final = 200
Fails = Callable[[Plan], bool]
"""Runs the plan; True if it still violates the promise."""


def shrink(
    plan: Plan,
    fails: Fails,
    *,
    most_runs: int = MOST_RUNS,
    progress: Callable[[int], None] = lambda left: None,
) -> Plan:
    """Return the smallest failing plan found, with the same seed. Unless `most_runs` is used up,
    removing any one decision makes it pass. `progress` gets the number of decisions left."""
    runs_left = [most_runs]

    def still_fails(decisions: Sequence[Decision]) -> bool:
        if runs_left[0] <= 0:
            return False
        runs_left[0] -= 1
        gc.collect()  # a run leaves much cyclic garbage, in too few objects to trigger the GC
        return fails(plan.only(decisions))

    decisions = list(plan.decisions)
    parts = 2
    while decisions and runs_left[0] > 0:
        smaller = _without_a_part(decisions, min(parts, len(decisions)), still_fails)
        if smaller is not None:
            decisions = smaller
            parts = max(2, parts - 1)
            progress(len(decisions))
        elif parts >= len(decisions):
            break
        else:
            parts = min(len(decisions), parts * 2)
    return plan.only(decisions)


def _without_a_part(
    decisions: list[Decision], parts: int, still: Callable[[Sequence[Decision]], bool]
) -> list[Decision] | None:
    """Cut the list into `parts` slices, and drop the last one without which it `still` fails.

    Return the shorter list, or None if the failure needs every slice.
    """
    size = -(-len(decisions) // parts)  # rounded up
    for begin in reversed(range(0, len(decisions), size)):
        rest = decisions[:begin] + decisions[begin + size :]
        if still(rest):
            return rest
    return None
