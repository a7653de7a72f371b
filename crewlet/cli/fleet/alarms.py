"""`crewlet alarms`: what is wrong in the fleet, and the way out."""

import json
import textwrap
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.exits import FAILED, PARTIAL, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.terminal import visible
from crewlet.common.display_names import word
from crewlet.common.wording import counted

EPILOG: Final = """\b
Examples:
  crewlet alarms
  crewlet alarms --check -o json
"""


@click.command(epilog=EPILOG, short_help="Show what is wrong in the fleet, and the way out.")
@click.option("--check", is_flag=True, help="Exit with 1 if there is an alarm.")
@click.option("--drop-row", metavar="BUCKET/KEY", help="First delete this unreadable row for good.")
@remote_options
def alarms(check: bool, drop_row: str | None, data: Path, out: Output) -> None:
    """Show what is wrong in the fleet, since when, and the way out.

    The most important alarm comes first. If a node does not answer, the others' alarms are shown,
    the node is named and the exit code is 4.
    """
    if drop_row is not None:
        list(ask(data, "alarms.drop_row", {"row": drop_row}))
    rows: list[bytes] = []
    partial = None
    try:
        for row in ask(data, "alarms"):
            rows.append(row)
    except Failed as failed:
        if failed.code != PARTIAL:
            raise
        partial = failed
    if out.format == "table":
        click.echo("\n\n".join(map(_paragraph, rows)) or "no alarms")
    else:
        out.rows(rows, ())
    if partial is not None:
        raise partial
    if check and rows:
        raise Failed(counted(len(rows), "alarm"), FAILED)


def _paragraph(row: bytes) -> str:
    """Format an alarm as a paragraph. A table would cut off its fix, which people copy."""
    alarm = json.loads(row)
    where = f" on {alarm['node']}" if alarm["node"] else ""
    since = alarm["since"][:19].replace("T", " ")
    body = "\n".join(map(visible, (alarm["text"], f"way out: {alarm['fix']}")))
    title = visible(f"{word('alarm', alarm['code'])}{where}, since {since} UTC")
    return f"{title}\n{textwrap.indent(body, '  ')}"
