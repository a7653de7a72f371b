"""Describes the CI problems that an agent cannot fix, and which ones a person has waived.

CI may be silent, too slow, cancelled, or red on the base too. The node then asks a person whether
to merge without it. Their approval is stored as a waiver. It names the jobs, so it does not cover a
job that goes wrong later. No I/O.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct

from crewlet.features.landing.checks.machine.pull import Job, JobState
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.turns.contract.branch import listed

MAX_NAME_CHARS: Final = 80
MAX_WAIVED_JOBS: Final = 50
"""A waiver for more jobs of one kind covers all of that kind."""


class CiProblem(Struct, frozen=True):
    """One kind of problem with CI, a `text` about it for people, and the names of its `jobs`."""

    kind: str
    text: str
    jobs: Sequence[str] = ()


SILENT: Final = CiProblem("silent", "CI has reported nothing for 15 minutes")
HIDDEN: Final = CiProblem("hidden", "A check that the token cannot read has not passed")


def job_names(jobs: Iterable[Job], state: JobState) -> list[str]:
    """Return the sorted names of the jobs in this state, each once and fit to show."""
    return sorted({one_line(job.name, MAX_NAME_CHARS) for job in jobs if job.state == state})


def problems_of(jobs: Sequence[Job], base: str) -> Iterator[CiProblem]:
    """Yield a problem for each kind of job that has not passed.

    Call it only if CI is overdue, or its red jobs fail on `base` too: the texts say so.
    """
    red = job_names(jobs, "red")
    if running := job_names(jobs, "running"):
        yield CiProblem("slow", f"CI has not finished in two hours: {listed(running)}", running)
        if red:
            yield CiProblem("red", f"and {listed(red)} failed", red)
    elif red:
        yield CiProblem("base", f"CI fails on {base} too: {listed(red)}", red)
    if cancelled := job_names(jobs, "cancelled"):
        description = next(job.description for job in jobs if job.state == "cancelled")
        which = listed(cancelled) + (
            description and f" ({one_line(description, 2 * MAX_NAME_CHARS)})"
        )
        text = f"CI was cancelled, timed out, or needs a person to start it: {which}"
        yield CiProblem("cancelled", text, cancelled)
    if optional := job_names(jobs, "optional"):
        text = f"CI has a failed job that its workflow allows: {listed(optional)}"
        yield CiProblem("optional", text, optional)


def waiver_of(problems: Iterable[CiProblem]) -> str:
    """Return the waiver to store: a line such as "slow build" for each job.

    A problem without jobs, or with more than MAX_WAIVED_JOBS, gets one line with only its kind.
    """
    return "\n".join(line for one in problems for line in _lines(one))


def waiver_covers(waiver: str, problems: Iterable[CiProblem]) -> bool:
    """Whether the stored waiver names each of these problems."""
    waived = set(waiver.split("\n"))
    return all(one.kind in waived or waived.issuperset(_lines(one)) for one in problems)


def _lines(problem: CiProblem) -> list[str]:
    if not 0 < len(problem.jobs) <= MAX_WAIVED_JOBS:
        return [problem.kind]
    return [f"{problem.kind} {job}" for job in problem.jobs]
