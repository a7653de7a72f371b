"""Formats the results of `crewlet simulate` and handles its stop signals.

Each seed gives one simulated run, whose decisions are the faults that it injects. If a run breaks
a promise (an invariant), its decisions are shrunk to the fewest that still break it.
"""

import os
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from types import FrameType
from typing import TYPE_CHECKING, Any, Final

import msgspec

from crewlet.cli.common.exits import INTERRUPTED
from crewlet.common.commit import commit

if TYPE_CHECKING:
    from actors.simulation.fault_plan import Decision
    from crewlet.testing.simulated.campaign import Found, Summary, Task

type Decisions = Sequence[Decision]

NAMED_FROM: Final = 10
"""Minimum number of seeds for naming the missing rare events; with fewer, most are missing."""


class Stop:
    """A callable flag: true after a stop was requested."""

    def __init__(self) -> None:
        self.asked = False

    def __call__(self) -> bool:
        return self.asked


@contextmanager
def stoppable() -> Iterator[Stop]:
    """Record the first SIGINT or SIGTERM, and exit at once on the second.

    The handler raises no exception, because the simulated code would catch it.
    """
    stop = Stop()

    def note(number: int, frame: FrameType | None) -> None:
        if stop.asked:
            os._exit(INTERRUPTED)
        stop.asked = True

    numbers = [
        number
        for number in (signal.SIGINT, signal.SIGTERM)
        if signal.getsignal(number) is not signal.SIG_IGN
    ]
    before = {number: signal.signal(number, note) for number in numbers}
    try:
        yield stop
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def row(summary: Summary, found: dict[int, Decisions], task: Task) -> dict[str, Any]:
    """Return the object that `-o json` prints. `found` has the shrunk decisions by seed."""
    result: dict[str, Any] = msgspec.to_builtins(summary)
    for one in result["violations"]:
        if one["seed"] in found:
            one["decisions"] = [_named(decision) for decision in found[one["seed"]]]
    return {
        **result,
        "profile": task.profile,
        "minutes": round(task.faults_s / 60.0, 6),
        "commit": commit(),
    }


def _named(decision: Decision) -> dict[str, Any]:
    return {name: getattr(decision, name) for name in decision.__struct_fields__}


def sentence(found: Found) -> str:
    """Describe a violation: the promise, the seed, the time and the step."""
    return (
        f"seed {found.seed}, commit {commit()}, profile {found.profile}: {found.invariant} at "
        f"{found.t:.3f} s, step {found.step}: {found.text}"
    )


def again(task: Task) -> str:
    """Return the command line that repeats the task."""
    profile = "" if task.profile == "swarm" else f" --profile {task.profile}"
    minutes = "" if task.faults_s == 300.0 else f" --minutes {task.faults_s / 60.0:.12g}"
    return f"crewlet simulate --seed {task.seed}{profile}{minutes}"


def fewest(decisions: Decisions, task: Task | None = None) -> str:
    """Format the shrunk decisions, indented below their violation."""
    from actors.simulation.fault_plan import format_decisions
    from crewlet.testing.simulated.drill_faults import drill_faults

    drills = drill_faults(task) if task and not decisions else []
    lines = [*format_decisions(decisions, drilled=bool(drills)), *drills]
    return "".join(f"  {line}\n" for line in lines)


def totals(summary: Summary) -> str:
    """Format the four summary lines."""
    broken = len(summary.violations)
    lines = [
        f"{counted(summary.seeds, 'seed')}, {summary.handoffs} hand-offs, {summary.turns} turns, "
        f"{counted(broken, 'broken promise') if broken else 'no broken promises'}",
        f"{summary.handoffs_per_minute} hand-offs a minute and core, "
        f"{summary.virtual_per_real} virtual seconds a second",
        f"trace hash {summary.trace_hash}",
        _coverage(summary),
    ]
    return "".join(f"{line}\n" for line in lines)


def _coverage(summary: Summary) -> str:
    """Report which rare events occurred. A run says nothing about the others."""
    total = len(summary.sometimes)
    unseen = len(summary.unseen)
    share = f"{total - unseen} of {total} rare events were met"
    if not unseen:
        return share if total else "nothing was met"
    if summary.seeds < NAMED_FROM:
        return f"{share}; for the others this run shows nothing"
    return f"{share}; this run shows nothing for {', '.join(summary.unseen)}"


def counted(count: int, noun: str) -> str:
    """`1 seed`, `2 seeds`."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
