"""`crewlet check`: lists all problems of a company file."""

import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, OK, USAGE, Failed
from crewlet.cli.common.options import COMPANY_FILE, output_option
from crewlet.cli.common.output import Output
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible

if TYPE_CHECKING:
    from crewlet.company import Company, NodeSettings, Problem
    from crewlet.company.load import CompanyFile
    from crewlet.framework.domains.register import StateLog

EPILOG = """\b
Examples:
  crewlet check acme.yaml
  crewlet check acme.yaml --node node.yaml --import
  crewlet check acme.yaml --file-only --strict      # in CI, without secrets and handlers
  git show HEAD:acme.yaml | crewlet check -
  crewlet check acme.yaml -o jsonl | jq .message
\b
Prints one problem per line, as FILE:LINE:COLUMN: PATH: MESSAGE. Warnings go to standard error.
With -o json or jsonl a valid file gives no rows, and each warning is a line of JSON on standard
error. With --strict, warnings are rows too.
Exit codes: 0 the file is valid, 1 it is not, 2 usage.
"""

STDIN: Final = "<stdin>"

_COLUMNS = columns_of("file line column path message severity")


@click.command(epilog=EPILOG)
@click.argument(
    "file", type=click.Path(exists=True, dir_okay=False, allow_dash=True), default=str(COMPANY_FILE)
)
@click.option(
    "--node",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    metavar="NODE.yaml",
    help="Also check this node file.",
)
@click.option(
    "--import",
    "imports",
    is_flag=True,
    help="Import the Python handlers as `up` does. This runs their modules.",
)
@click.option(
    "--file-only",
    is_flag=True,
    help="For another machine's file: ignore unset variables, modules and programs.",
)
@click.option("--strict", is_flag=True, help="Treat warnings as errors.")
@output_option
def check(
    file: str, node: Path | None, imports: bool, file_only: bool, strict: bool, out: Output
) -> int:
    """Check a company file and list all its problems.

    FILE is company.yaml by default, and `-` is standard input.
    `${NAME}` is expanded from the environment and from .env
    beside the file, and handlers are looked up as in `crewlet up`. Nothing is started or changed,
    and without --import none of the company's code runs.
    """
    from crewlet.company import env_file
    from crewlet.company.node_file import read_node_settings
    from crewlet.company.problems import Location, Report
    from crewlet.framework.domains.register import storage_fault

    if imports and file_only:
        raise Failed("--import and --file-only exclude each other; give one of them", USAGE)
    read = _read(file, imports=imports, file_only=file_only)
    reports = [read.report]
    settings = None
    if node is not None:
        reports.append(Report(str(node), skip_unset=file_only))
        env = env_file.variables(Path(file).parent)
        settings = read_node_settings(node, reports[-1], env)
        company = read.company
        if settings and company and (fault := storage_fault(company, settings.stream, _logs)):
            reports[-1].add(Location(), "stream", fault)
    errors = [problem for report in reports for problem in report.problems]
    warnings = [problem for report in reports for problem in report.warnings]
    if strict:
        errors = errors + warnings
        warnings = []
    if out.format != "table":
        # Scripts take an empty list for a valid file, so warnings are not among its rows.
        for warning in warnings:
            click.echo(msgspec.json.encode(warning), err=True)
        out.rows((msgspec.json.encode(problem) for problem in errors), _COLUMNS)
    else:
        click.echo(_lines(warnings), err=True, nl=False)
        sink.write_text(_lines(errors) or _summary(read.report.file, read.accepted()))
        if not errors:
            for line in _notes(read.accepted(), Path(file).parent, settings):
                click.echo(f"note: {line}", err=True)
    return FAILED if errors else OK


def _notes(company: Company, folder: Path, settings: NodeSettings | None) -> list[str]:
    """Return advice about a valid file, which is printed after its summary."""
    from crewlet.agents.advice import environment_notes, tool_notes
    from crewlet.features.people.outsiders import settings as outsiders

    return [
        *environment_notes.notes(company, folder),
        *tool_notes.notes(company, folder),
        *outsiders.notes(company),
        *_fleet_notes(company, settings),
        *_crowding(company, settings),
    ]


def _crowding(company: Company, settings: NodeSettings | None) -> list[str]:
    """Return notes on seats whose backlog can take all slots of the node."""
    from crewlet.company import NodeIdentity
    from crewlet.turns.pacing.pace import crowding

    return crowding(company, (settings.node if settings else NodeIdentity()).max_concurrent)


def _fleet_notes(company: Company, settings: NodeSettings | None) -> list[str]:
    if settings is None or settings.stream.alone:
        return []
    from crewlet.cli.setup.stray_work import split_in_a_fleet

    return [f"{one.detail}: {one.fix}" for one in split_in_a_fleet(company)]


def _read(file: str, *, imports: bool, file_only: bool) -> CompanyFile:
    from crewlet.agents.handlers.check_file import check_references, warn_of_missing_handlers
    from crewlet.company import env_file
    from crewlet.company.load import read_company
    from crewlet.company.problems import Report
    from crewlet.company.yaml import MAX_BYTES

    path = Path(file)
    if file != "-":
        read = read_company(path, Report(str(path), skip_unset=file_only))
    else:
        text = sys.stdin.buffer.read(MAX_BYTES + 1) if sys.stdin else b""
        report = Report(STDIN, skip_unset=file_only)
        read = read_company(text, report, env_file.variables(Path(), report))
    warn_of_missing_handlers(read)
    if not file_only:
        with redirect_stdout(sys.stderr):  # what a module prints must not mix with the rows
            check_references(read, path.parent, imports=imports)
    return read


def _lines(problems: list[Problem]) -> str:
    return "".join(f"{visible(str(problem))}\n" for problem in problems)


def _summary(file: str, company: Company) -> str:
    seats = _count(len(company.seats), "seat")
    agents = _count(len(company.agents()), "agent")
    units = _count(len([*company.all_units()]), "unit")
    return visible(f"{file} is good: {company.name}, {seats} ({agents}), {units}") + "\n"


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"


def _logs() -> list[StateLog]:
    from crewlet.node.features import logs_of

    return logs_of()
