"""`crewlet events`: shows past events and follows new ones."""

from __future__ import annotations

import json
import re
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

import click

from crewlet.cli.node_client import ask
from crewlet.cli.options import node_option, output_option
from crewlet.cli.output import Output, encode
from crewlet.cli.table import Column
from crewlet.cli.terminal import visible

EPILOG = """\b
Examples:
  crewlet events                                 the last 20
  crewlet events --seat dev --since 1h           what happened to one seat
  crewlet events --follow                        from now on, until Ctrl-C or the node's stop
  crewlet events --follow --type 'agent_turn_*'  matching types only
  crewlet events --follow -o jsonl | jq .type
\b
With --follow, the command exits with 0 when the node stops or the output is closed.
"""

COLUMNS: Final = (
    Column("timestamp", "time", least=27),
    Column("type", least=22),
    Column("source", least=12),
    Column("id", least=36),
    Column("summary", free=True),
)
ON_A_TERMINAL: Final = (Column("second", "time (utc)", least=14), COLUMNS[1], COLUMNS[4])

MOST: Final = 10_000
SECONDS: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}


@click.command(epilog=EPILOG)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new events.")
@click.option(
    "-n",
    "--last",
    type=click.IntRange(0, MOST),
    metavar="N",
    help="Number of past events; default 20, all with --since, else 0 with --follow.",
)
@click.option(
    "--type",
    "kind",
    default="*",
    metavar="GLOB",
    help="Only this type. A pattern searches the newest 1,000 events.",
)
@click.option("--seat", metavar="HANDLE", help="Only events about this seat, of the newest 10,000.")
@click.option(
    "--since",
    metavar="WHEN",
    callback=lambda context, option, value: None if value is None else _moment(value),
    help="Only events since 30s, 10m, 2h or 1d ago, or since an ISO time (UTC by default).",
)
@node_option
@output_option
def events(
    follow: bool,
    last: int | None,
    kind: str,
    seat: str | None,
    since: datetime | None,
    data: Path,
    out: Output,
) -> None:
    """Show past events and follow new ones.

    Events are only a record; reading them does not affect any mailbox.
    """
    if last is None:
        last = MOST if since else 0 if follow else 20
    args: dict[str, object] = {"follow": follow, "last": last, "type": kind}
    if seat is not None:
        args["seat"] = seat
    if since is not None:
        args["since"] = since.isoformat()
    if follow and sys.stderr.isatty():
        (status,) = map(json.loads, ask(data, "status"))
        company = visible(status["company"])
        click.echo(f"crewlet: following the events of {company}; Ctrl-C stops", err=True)
    rows = ask(data, "events", args, follow=follow)
    columns = ON_A_TERMINAL if sys.stdout.isatty() else COLUMNS
    shown = out.stream(map(_table_row, rows) if out.format == "table" else rows, columns)
    if not shown and out.format == "table" and last:
        click.echo("crewlet: no matching event is stored", err=True)
    if shown == MOST and not follow:
        click.echo(f"crewlet: only the newest {MOST:,} events can be shown", err=True)


def _moment(text: str) -> datetime:
    """Parse an age such as `2h`, or an ISO date or time."""
    try:
        if age := re.fullmatch(r"(\d+)([smhd])", text):
            return datetime.now(UTC) - timedelta(seconds=int(age[1]) * SECONDS[age[2]])
        moment = datetime.fromisoformat(text)
    except (ValueError, OverflowError):
        raise click.BadParameter("write 30s, 10m, 2h, 1d, or a time: 2030-01-31T09:00") from None
    return moment if moment.tzinfo else moment.replace(tzinfo=UTC)


def _table_row(row: bytes) -> bytes:
    """Return the table columns of an event, including its summary (docs/contract.md 179)."""
    from crewlet.cli.event_text import describe
    from crewlet.errors import CorruptEvent
    from crewlet.events import decode

    try:
        event = decode(row)
    except CorruptEvent:
        return row
    return encode(
        {
            "timestamp": event.timestamp,
            "second": f"{event.timestamp:%m-%d %H:%M:%S}",
            "type": event.type,
            "source": event.source,
            "id": event.id,
            "summary": describe(event),
        }
    )
