"""`crewlet simulate COMPANY.yaml`: runs the file's own seats under faults."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import click
import msgspec

from crewlet.cli.common.exits import USAGE, Failed
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.simulation.report import Stop
from crewlet.common.wording import counted
from crewlet.errors import ConfigError
from crewlet.testing.company_simulation import CompanyReport, simulate_company

SEATS: Final = columns_of("handle runs tasks succeeded failed waiting dead reason", free="reason")


def play(
    file: Path, seeds: range, minutes: float, stop: Stop, step: Callable[..., None]
) -> CompanyReport:
    def until_stopped() -> Iterator[int]:
        for seed in seeds:
            yield seed
            step(advance=1)
            if stop.asked:
                return

    try:
        return simulate_company(file, seeds=until_stopped(), minutes=minutes)
    except ConfigError as error:
        raise Failed(str(error), USAGE) from None


def show(report: CompanyReport, out: Output) -> None:
    if out.format != "table":
        out.one(encode(msgspec.to_builtins(report)))
    else:
        out.rows([msgspec.json.encode(seat) for seat in report.seats], SEATS)
        faults = ", ".join(counted(count, kind) for kind, count in sorted(report.faults.items()))
        click.echo(f"\n{counted(report.seeds, 'seed')} with {faults}")
        kept = f"no task was lost, and none of {counted(report.writes, 'write')} was repeated"
        click.echo("\n".join(map(visible, report.problems)) or kept)
