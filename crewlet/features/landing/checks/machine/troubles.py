"""Describes the CI problems that an agent cannot mend, and which ones a person has waived.

CI may be silent, too slow, cancelled, or red on the base too. The node then asks a person whether
to merge without it. The stored waiver names the jobs, so it does not cover a
job that goes wrong later. No I/O.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec import Struct

from crewlet.features.landing.checks.machine.pull import Job, JobState
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.turns.contract.branch import listed

NAME_CHARS: Final = 80
MAX_NAMES: Final = 50
"""A waiver for more jobs of one kind covers all of that kind."""


class Trouble(Struct, frozen=True):
    """One kind of problem with CI, a `text` about it for people, and the names of its `jobs`."""

    kind: str
    text: str
    jobs: Sequence[str] = ()


SILENT: Final = Trouble("silent", "CI has reported nothing for 15 minutes")
HIDDEN: Final = Trouble("hidden", "A check that the token cannot read has not passed")


def named(jobs: Iterable[Job], state: JobState) -> list[str]:
    """Return the sorted names of the jobs in this state, each once and fit to show."""
    return sorted({one_line(job.name, NAME_CHARS) for job in jobs if job.state == state})


def troubles_of(jobs: Sequence[Job], base: str) -> Iterator[Trouble]:
    """Yield a trouble for each kind of job that has not passed.

    Call it only if CI is overdue, or its red jobs fail on `base` too: the texts say so.
    """
    red = named(jobs, "red")
    if running := named(jobs, "running"):
        yield Trouble("slow", f"CI has not finished in two hours: {listed(running)}", running)
        if red:
            yield Trouble("red", f"and {listed(red)} failed", red)
    elif red:
        yield Trouble("base", f"CI fails on {base} too: {listed(red)}", red)
    if cancelled := named(jobs, "cancelled"):
        said = next(job.description for job in jobs if job.state == "cancelled")
        which = listed(cancelled) + (said and f" ({one_line(said, 2 * NAME_CHARS)})")
        text = f"CI was cancelled, timed out, or needs a person to start it: {which}"
        yield Trouble("cancelled", text, cancelled)
    if optional := named(jobs, "optional"):
        text = f"CI has a failed job that its workflow allows: {listed(optional)}"
        yield Trouble("optional", text, optional)


def waiver_of(troubles: Iterable[Trouble]) -> str:
    """Return the waiver to store: a line such as "slow build" for each job.

    A trouble without jobs, or with more than MAX_NAMES, gets one line with only its kind.
    """
    return "\n".join(line for one in troubles for line in _lines(one))


def covers(waiver: str, troubles: Iterable[Trouble]) -> bool:
    """Whether the stored waiver names each of these troubles."""
    waived = set(waiver.split("\n"))
    return all(one.kind in waived or waived.issuperset(_lines(one)) for one in troubles)


def _lines(trouble: Trouble) -> list[str]:
    if not 0 < len(trouble.jobs) <= MAX_NAMES:
        return [trouble.kind]
    return [f"{trouble.kind} {job}" for job in trouble.jobs]
