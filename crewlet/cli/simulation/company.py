"""`crewlet simulate COMPANY.yaml`: runs the file's own seats under faults."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import click
import msgspec
from msgspec import Struct

from crewlet.cli.common.exits import USAGE, Failed
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.simulation.report import Stop
from crewlet.common.user_code import load
from crewlet.common.wording import counted
from crewlet.errors import ConfigError
from crewlet.testing.company_simulation import CompanyReport, simulate_company
from crewlet.testing.simulated.workload import TEXTS

SEATS: Final = columns_of("handle runs tasks succeeded failed waiting dead reason", free="reason")
MAX_PROBLEMS_SHOWN: Final = 20


class Inputs(Struct, frozen=True):
    """The options `--text`, `--signal`, `--invariant` and `--compare`, as they were typed."""

    texts: Sequence[str]
    signals: Sequence[str]
    invariants: Sequence[str]
    compare: bool


def play(
    file: Path, seeds: range, minutes: float, given: Inputs, stop: Stop, step: Callable[..., None]
) -> CompanyReport:
    def until_stopped() -> Iterator[int]:
        for seed in seeds:
            yield seed
            step(advance=1)
            if stop.asked:
                return

    signals: dict[str, list[str | None]] = {}
    for name, equals, value in (one.partition("=") for one in given.signals):
        signals.setdefault(name, []).append(value if equals else None)
    try:
        invariants = {
            name: load(name, file.parent, key="--invariant", given="a record")
            for name in given.invariants
        }
        return simulate_company(
            file,
            seeds=until_stopped(),
            minutes=minutes,
            texts=given.texts or TEXTS,
            signals=signals,
            invariants=invariants,
            compare=given.compare,
        )
    except ConfigError as error:
        raise Failed(str(error), USAGE) from None


def show(report: CompanyReport, out: Output) -> None:
    if out.format != "table":
        out.one(encode(msgspec.to_builtins(report)))
        return
    out.rows([msgspec.json.encode(seat) for seat in report.seats], SEATS)
    faults = ", ".join(f"{kind} {count}" for kind, count in sorted(report.faults.items()))
    click.echo(f"\n{counted(report.seeds, 'seed')}, with these faults: {faults or 'none'}")
    kept = ["no task was lost"]
    if report.writes:
        kept.append(f"none of the scripted model's {counted(report.writes, 'write')} was repeated")
    if report.compared:
        kept.append(f"{counted(report.compared, 'task')} ended as without faults")
    problems = report.problems[:MAX_PROBLEMS_SHOWN]
    if hidden := len(report.problems) - len(problems):
        problems.append(f"and {hidden} more; `-o json` has all")
    click.echo("\n".join(map(visible, problems or kept)))
    if report.unchecked:
        click.echo("\nNot checked:")
        click.echo("\n".join(f"  {visible(line)}" for line in report.unchecked))
