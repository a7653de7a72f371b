"""`crewlet report`: what needs a person, what is stuck, what was done, and the cost."""

import json
import shutil
import textwrap
from collections.abc import Iterator
from pathlib import Path

import click

from crewlet.cli.common import history
from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.terminal import visible


@click.command(epilog=examples("report", "report --since 3d -o json"))
@click.option(
    "--since",
    metavar="WHEN",
    callback=history.parse_moment,
    help="Such as 12h or 3d ago, or an ISO time; default: 24h.",
)
@click.option("--person", metavar="HANDLE", help="Whose items; default: yours, or else all.")
@remote_options
def report(since: str | None, person: str | None, data: Path, out: Output) -> None:
    """Show what needs you, what is stuck and what was done.

    It comes from the node's records; only Answers has the words of agents. If a part cannot be
    read, it is named and the exit code is 4.
    """
    (row,) = ask(data, "report", history.given({"since": since, "person": person}))
    if out.format == "table":
        click.echo("\n".join(_lines(row)))
    else:
        out.one(row)
    if missing := json.loads(row)["coverage"]["missing"]:
        raise Failed(f"the report is incomplete: {', '.join(missing)}", PARTIAL)


def _lines(row: bytes) -> Iterator[str]:
    """Yield the report's lines for a terminal. A command gets its own line, to be copied."""
    import msgspec

    from crewlet.features.supervision.report import (  # too slow for every command's start
        results,
        text,
    )

    company_report = msgspec.json.decode(row, type=results.CompanyReport)
    sections = text.sections(company_report)
    key_width = max(len(line.key) for lines in sections.values() for line in lines)
    columns = shutil.get_terminal_size((1000, 0)).columns
    yield visible(text.heading(company_report))
    for name, lines in sections.items():
        yield ""
        for index, line in enumerate(lines):
            start = f"{'' if index else name:<11}{line.key and line.key.ljust(key_width + 2)}"
            indent = " " * len(start)
            wrapped = textwrap.wrap(visible(line.text), max(20, columns - len(start)))
            yield click.style(start, bold=True) + f"\n{indent}".join(wrapped)
            if line.command:
                yield indent + click.style(visible(line.command), fg="cyan")
