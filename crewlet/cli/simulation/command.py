"""`crewlet simulate`: runs a fleet with seeded faults in virtual time.

Each seed is one `Task`. If a seed fails, the command looks for the fewest of its faults that still
fail.
"""

import math
import os
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
from click.core import ParameterSource

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, INTERRUPTED, OK
from crewlet.cli.common.options import output_option
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.terminal import is_rich
from crewlet.cli.simulation import report as simulated

if TYPE_CHECKING:
    from actors.simulation.run import Outcome
    from crewlet.testing.simulated.campaign import Summary, Task

EPILOG = """\b
Examples:
  crewlet simulate company.yaml                    # your own seats
  crewlet simulate company.yaml --text 'order 8' --signal manager=yes --signal manager
  crewlet simulate --seed 17                       # one seed
  crewlet simulate --seeds 1..500 --jobs 2         # many, on two cores
  crewlet simulate --seed 17 --trace t.jsonl       # write all its records
  jq -c 'select(.seat == "s3")' t.jsonl            # the records of one seat
  crewlet simulate --seeds 1..50 -o json | jq .sometimes
\b
With a company file, its Python handlers run as they are and a scripted model answers for the other
seats, by default for seeds 1..3 of 2 minutes. A seat without a successful turn fails the run.
\b
Profiles: swarm (all kinds of faults), lease (nodes crash, freeze and are cut off), mail
(redeliveries, holds, lost acknowledgements), poison (messages that always fail), moves (lease,
plus an operator who keeps moving seats), statelog (the replicas of a state log, with all their
faults; statelog-core is another name for it). That one writes its trace as text, and names its
invariants as tests/README.md does.
\b
The same code, seed, profile and minutes give identical records. A broken promise is reported
with its number from docs/reference/simulation.md, the seed, commit, virtual time and step, and the
command that repeats it. The summary counts the rare events that occurred and names the missing
ones, because the run says nothing about those.
\b
Ctrl-C lets the running seeds finish and prints the results so far.
Exit codes: 0 every promise was kept, 1 a promise was broken (or a rare event hardly occurred
in 10,000 or more seeds), 2 usage, 130 interrupted.
"""

PROFILES: Final = ("swarm", "lease", "mail", "poison", "moves")
"""A copy of the profiles in actors.simulation.fault_plan, which is imported only on use."""

STATE_LOG_PROFILES: Final = ("statelog", "statelog-core")

COMPANY_SEEDS: Final = range(1, 4)
COMPANY_MINUTES: Final = 2.0

MAX_SHRUNK_SEEDS: Final = 3
"""How many failed seeds are reduced to the fewest faults that still fail. Each takes up to a
minute."""

COVERAGE_MIN_SEEDS: Final = 10_000
"""From this many seeds on, a campaign fails if a rare event hardly occurred."""

_RANGE: Final = re.compile(r"(\d+)\.\.(\d+)")


class SeedRange(click.ParamType):  # type: ignore[type-arg] # generic in newer clicks only
    """A range `A..B` that includes both ends."""

    name = "A..B"

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> range:
        if isinstance(value, range):
            return value
        match = _RANGE.fullmatch(str(value))
        if match is None or int(match[1]) > int(match[2]):
            self.fail(f"{value!r} is not a seed range: write A..B, for example 1..500", param, ctx)
        return range(int(match[1]), int(match[2]) + 1)


class Minutes(click.FloatRange):
    """A float range that also refuses `nan`."""

    def convert(
        self, value: Any, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        minutes = float(super().convert(value, param, ctx))
        if math.isnan(minutes):
            self.fail(f"{value!r} is not a number of minutes", param, ctx)
        return minutes


def _writable(ctx: click.Context, param: click.Parameter, path: Path | None) -> Path | None:
    """Check that the trace file is writable before a long campaign starts."""
    if path is None:
        return None
    try:
        path.open("ab").close()
    except OSError as error:
        raise click.BadParameter(f"{str(path)!r} can't be written: {error.strerror}") from error
    return path


def _signals(ctx: click.Context, param: click.Parameter, given: Sequence[str]) -> Sequence[str]:
    if not all(one.partition("=")[0] for one in given):
        raise click.BadParameter("a signal needs a name, such as manager=yes")
    return given


@click.command(epilog=EPILOG)
@click.argument(
    "company",
    required=False,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    metavar="[COMPANY.yaml]",
)
@click.option("--seed", type=click.IntRange(min=0), help="Run this seed.")
@click.option("--seeds", type=SeedRange(), help="Run the seeds from A to B.")
@click.option(
    "--jobs", type=click.IntRange(min=1), default=1, show_default=True, help="Processes to use."
)
@click.option(
    "--profile",
    type=click.Choice((*PROFILES, "concurrent", *STATE_LOG_PROFILES)),
    default="swarm",
    show_default=True,
    help="The mix of faults.",
)
@click.option(
    "--minutes",
    type=Minutes(min=0.1, max=60.0),
    default=5.0,
    show_default=True,
    help="Virtual minutes during which faults are injected.",
)
@click.option(
    "--trace",
    type=click.Path(dir_okay=False, path_type=Path),
    metavar="FILE",
    callback=_writable,
    help="Write the records of the first failed seed (else of the last seed) as JSON lines.",
)
@click.option(
    "--shrink/--no-shrink",
    default=True,
    show_default=True,
    help=(
        "Search for the smallest set of faults that still fails, "
        f"for the first {MAX_SHRUNK_SEEDS} failures."
    ),
)
@click.option(
    "--text",
    "texts",
    multiple=True,
    metavar="TEXT",
    help="With a company file: a text for its tasks. Repeat it for more.",
)
@click.option(
    "--signal",
    "signals",
    multiple=True,
    metavar="NAME[=VALUE]",
    callback=_signals,
    help="With a company file: a value of that signal, or without one no signal. Repeat it; "
    "each task gets one for each name.",
)
@click.option(
    "--invariant",
    "invariants",
    multiple=True,
    metavar="MODULE:FUNCTION",
    help="With a company file: a function that gets each record, and returns what is wrong.",
)
@click.option(
    "--compare/--no-compare",
    default=True,
    show_default=True,
    help="With a company file: tasks with steps or waits must end as they do without faults.",
)
@output_option
def simulate(
    company: Path | None,
    seed: int | None,
    seeds: range | None,
    jobs: int,
    profile: str,
    minutes: float,
    trace: Path | None,
    shrink: bool,
    out: Output,
    **inputs: Any,
) -> int:
    """Simulate a fleet under faults and check every promise.

    Each seed starts some nodes, injects faults, removes them, and checks that the fleet recovers.
    Time is virtual, so a seed takes a few seconds.
    """
    from crewlet.testing.simulated.campaign import Task, play

    if company is not None and seed is None and seeds is None:
        seeds = COMPANY_SEEDS
    if (seed is None) == (seeds is None):
        raise click.UsageError("give exactly one of --seed N and --seeds A..B")
    wanted = seeds if seeds is not None else range(seed or 0, (seed or 0) + 1)
    if company is not None:
        return _company(company, wanted, minutes, inputs, out)
    if any(map(_is_given, inputs)):
        raise click.UsageError("--text, --signal, --invariant and --compare need a company file")
    if profile in STATE_LOG_PROFILES:
        return _state_log(wanted, profile, jobs, trace, out)
    with simulated.stoppable() as stop:
        tasks = [Task(one, profile, minutes * 60.0) for one in wanted]  # type: ignore[arg-type]
        summary, broken = _play(tasks, jobs, stop)
        shrunk = _shrink(broken, tasks, stop) if shrink else {}
        if trace is not None and not stop.asked:
            first = broken[0].seed if broken else tasks[-1].seed
            with trace.open("wb") as file:
                play(_task(tasks, first), trace=file)
    _show(summary, broken, shrunk, tasks, out)
    if summary.violations:
        return FAILED
    return _passed_code(summary, stop)


def _is_given(name: str) -> bool:
    """Whether the user gave the option `name`, rather than leaving its default."""
    return click.get_current_context().get_parameter_source(name) is not ParameterSource.DEFAULT


def _company(file: Path, seeds: range, minutes: float, inputs: dict[str, Any], out: Output) -> int:
    """Simulate the seats of a company file, and return the exit code."""
    from crewlet.cli.simulation import company as simulate_company

    for name in filter(_is_given, ("jobs", "profile", "trace", "shrink")):
        raise click.UsageError(f"--{name} does not apply to a company file; leave it out")
    minutes = minutes if _is_given("minutes") else COMPANY_MINUTES
    with simulated.stoppable() as stop:
        with _progress(len(seeds), "seeds") as step:
            typed_inputs = simulate_company.Inputs(**inputs)
            report = simulate_company.play(file, seeds, minutes, typed_inputs, stop, step)
        simulate_company.show(report, out)
    return FAILED if report.problems else INTERRUPTED if report.seeds < len(seeds) else OK


def _state_log(seeds: range, profile: Any, jobs: int, trace: Path | None, out: Output) -> int:
    """Simulate the replicas of a state log, and return the exit code."""
    from crewlet.cli.simulation import statelog

    if _is_given("minutes"):
        raise click.UsageError(f"a seed of {profile} has a fixed length; leave out --minutes")
    text = "seeds, {task.fields[broken]} broken"
    with simulated.stoppable() as stop, _progress(len(seeds), text) as step:
        summary = statelog.run(seeds, profile, jobs=jobs, trace=trace, stop=stop, step=step)
    statelog.show(summary, out)
    if stop.asked and not summary.violations:
        click.echo(f"crewlet: stopped after {simulated.counted(summary.seeds, 'seed')}", err=True)
        return INTERRUPTED
    return OK if summary.passed else FAILED


def _passed_code(summary: Summary, stop: simulated.Stop) -> int:
    """Return the exit code of a campaign without violations."""
    if stop.asked:
        click.echo(f"crewlet: stopped after {simulated.counted(summary.seeds, 'seed')}", err=True)
        return INTERRUPTED
    return FAILED if summary.unseen and summary.seeds >= COVERAGE_MIN_SEEDS else OK


def _task(tasks: list[Task], seed: int) -> Task:
    return next(task for task in tasks if task.seed == seed)


def _play(tasks: list[Task], jobs: int, stop: simulated.Stop) -> tuple[Summary, list[Outcome]]:
    """Run the tasks until a stop is requested. Return the summary and the failed outcomes."""
    from crewlet.testing.simulated.campaign import Campaign, outcomes

    campaign = Campaign()
    broken = []
    with _progress(len(tasks), "seeds, {task.fields[broken]} broken") as step:
        for outcome, cpu_s in outcomes(tasks, min(jobs, len(tasks)), stopped=stop):
            campaign.add(outcome, cpu_s)
            if outcome.violations:
                broken.append(outcome)
            step(advance=1, broken=len(broken))
    return campaign.end(), broken


def _shrink(
    broken: list[Outcome], tasks: list[Task], stop: simulated.Stop
) -> dict[int, simulated.Decisions]:
    """Shrink the first failed seeds. Return the smallest failing decisions by seed."""
    from crewlet.testing.simulated.campaign import smallest

    shrunk: dict[int, simulated.Decisions] = {}
    for outcome in broken[:MAX_SHRUNK_SEEDS]:
        task = _task(tasks, outcome.seed)
        with _progress(None, f"decisions of seed {outcome.seed} are left") as step:
            small = smallest(outcome, task, stopped=stop, progress=partial(_show_remaining, step))
        shrunk[outcome.seed] = small.decisions
    return shrunk


def _show_remaining(step: Callable[..., None], decisions: int) -> None:
    step(completed=decisions)


@contextmanager
def _progress(total: int | None, text: str) -> Iterator[Callable[..., None]]:
    """Show a progress bar on stderr if it is a terminal; without `total`, show a counter."""
    if total == 1 or not is_rich(sys.stderr, os.environ):
        yield lambda **_: None
        return
    from rich.console import Console
    from rich.progress import (
        BarColumn,
        MofNCompleteColumn,
        Progress,
        SpinnerColumn,
        TextColumn,
        TimeRemainingColumn,
    )

    counted = (SpinnerColumn(), TextColumn("{task.completed:.0f}"), TextColumn(text))
    with_bar = (BarColumn(), MofNCompleteColumn(), TextColumn(text), TimeRemainingColumn())
    columns = counted if total is None else with_bar
    with Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task("", total=total, broken=0)
        yield lambda **now: bar.update(task, **now)


def _show(
    summary: Summary,
    broken: list[Outcome],
    shrunk: dict[int, simulated.Decisions],
    tasks: list[Task],
    out: Output,
) -> None:
    """Print the failures and the totals. `shrunk` has the result of `_shrink`."""
    from actors.simulation.history import format_record

    if out.format != "table":
        out.one(encode(simulated.row(summary, shrunk, tasks[0])))
        return
    for index, outcome in enumerate(broken):
        task = _task(tasks, outcome.seed)
        if index < MAX_SHRUNK_SEEDS:
            sink.write_text(
                "".join(f"  {format_record(record)}\n" for record in outcome.last[-20:])
            )
        for one in (one for one in summary.violations if one.seed == outcome.seed):
            sink.write_text(simulated.sentence(one) + "\n")
        if outcome.seed in shrunk:
            sink.write_text(simulated.fewest(shrunk[outcome.seed], _task(tasks, outcome.seed)))
        sink.write_text(f"  again: {simulated.again(task)}\n")
    sink.write_text(simulated.totals(summary))
