"""The command `crewlet eval`: its options and its report."""

from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, OK, PARTIAL, Failed
from crewlet.cli.common.options import company_argument, examples, output_option
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.table import Column
from crewlet.cli.common.terminal import visible
from crewlet.cli.evaluation.result import FALSE_SUCCESS, Result, summary, table_row
from crewlet.cli.evaluation.tasks import TASKS, Task

COLUMNS: Final = tuple(
    Column(name, name.replace("_", " "))
    for name in ("task", "result", "rounds", "tool_errors", "tokens", "cached", "usd")
)
MIN_USD: Final = 0.01

_NAMES: Final = [task.name for task in TASKS]
_EXITS: Final = "Exit codes: 0 all were played, 1 a false success, 4 the seat could not play all."


@click.command(
    "eval", epilog=examples("eval", "eval --seat dev --task readme --repeat 3", notes=_EXITS)
)
@company_argument
@click.option("--seat", metavar="HANDLE", help="Default: the first agent that manages no other.")
@click.option(
    "--task",
    "names",
    multiple=True,
    type=click.Choice(_NAMES),
    metavar="NAME",
    help=f"Play only this task; may be repeated. There are: {', '.join(_NAMES)}.",
)
@click.option(
    "--repeat", type=click.IntRange(1, 100), default=1, metavar="N", help="Play each task N times."
)
@click.option(
    "--budget",
    type=click.FloatRange(MIN_USD, 10_000),
    default=1.0,
    show_default=True,
    metavar="USD",
    help="The most that all tasks together may cost.",
)
@click.option(
    "--keep",
    type=click.Path(file_okay=False, resolve_path=True, path_type=Path),
    metavar="DIR",
    help="Leave each task's company, repository and data in this new folder.",
)
@output_option
def evaluate(
    company: Path,
    seat: str | None,
    names: tuple[str, ...],
    repeat: int,
    budget: float,
    keep: Path | None,
    out: Output,
) -> int:
    """Try a seat's model on small tasks, and show what they cost.

    Each task runs in a throwaway company with the seat's handler, models, role and policies. It
    has no integrations, tool servers or schedules, so it cannot touch real work.
    """
    if keep is not None and keep.exists() and any(keep.iterdir()):
        raise click.BadParameter(f"{keep} is not empty; name a new folder", param_hint="--keep")
    tasks = [task for task in TASKS if task.name in (names or _NAMES)] * repeat
    results: list[Result] = []
    scratch = nullcontext(keep) if keep else TemporaryDirectory(prefix="crewlet-eval-")
    try:
        with scratch as folder:
            for result in _played(company, seat, tasks, Path(folder), budget):
                results.append(result)
    finally:
        _report(results, out)
    return FAILED if any(one.result == FALSE_SUCCESS for one in results) else OK


def _played(
    file: Path, handle: str | None, tasks: Sequence[Task], folder: Path, budget_usd: float
) -> Iterator[Result]:
    """Play each task in a folder of its own and yield its result, while the budget lasts."""
    from crewlet.cli.evaluation.company import Candidate
    from crewlet.cli.evaluation.trial import play

    candidate = Candidate(file, handle)
    for number, task in enumerate(tasks, 1):
        if not budget_usd >= MIN_USD:  # unlike `<`, this also catches NaN
            raise Failed(f"the budget is used up before {task.name}; raise --budget", PARTIAL)
        note(f"{candidate.seat.handle} plays {task.name} ({number} of {len(tasks)})")
        result = play(candidate, task, folder / f"{number}-{task.name}", budget_usd)
        budget_usd -= result.cost_usd
        yield result


def _report(results: Sequence[Result], out: Output) -> None:
    if not results:
        return
    if out.format != "table":
        out.rows(map(encode, results), ())
        return
    out.rows((encode(table_row(one)) for one in results), COLUMNS)
    sink.write_text("".join(f"{visible(line)}\n" for line in summary(results)))
