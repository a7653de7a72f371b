"""`crewlet usage`: shows turns, tokens and cost by the company's days."""

from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import history
from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import Column

_REQUESTS: Final = (
    Column("requests"),
    Column("tokens"),
    Column("input_tokens", "input", spare=1),
    Column("cached_tokens", "cached", spare=2),
    Column("output_tokens", "output", spare=1),
    Column("usd"),
)
_ALL: Final = (Column("turns"), *_REQUESTS)

COLUMNS: Final = {
    "seat": _ALL,
    "unit": _ALL,
    "day": _ALL,
    "model": _REQUESTS,
    "item": _ALL,
    "purpose": _REQUESTS,
    "outcome": (Column("turns"), Column("time")),
    "page": (Column("reads"),),
    "skill": (Column("loads"),),
    "schedule": (Column("fires"),),
}

_DAY: Final = click.DateTime(["%Y-%m-%d"])


@click.command(
    epilog=examples("usage", "usage --by item --days 7", "usage --by day --since 2030-01-01")
)
@click.option("--by", type=click.Choice(tuple(COLUMNS)), default="seat", help="Rows of the table.")
@click.option("--seat", metavar="HANDLE", help="Only the usage of this seat.")
@click.option("--since", type=_DAY, metavar="DAY", help="The first day, such as 2030-01-31.")
@click.option("--until", type=_DAY, metavar="DAY", help="The last day. Default: today.")
@click.option("--days", type=click.IntRange(1, 181), help="In place of --since. Default: 30.")
@remote_options
def usage(data: Path, out: Output, **args: Any) -> None:
    """Show turns, tokens and cost for up to 181 days.

    Days are those of `scheduling.timezone`. Other nodes report once a minute, and those that have
    left still count. A cost with + leaves out requests whose price is unknown, and one with ~
    includes a guessed price.
    """
    if args["since"] and args["days"]:
        raise click.UsageError("use either --since or --days")
    days = {name: str(one.date()) for name, one in args.items() if isinstance(one, datetime)}
    row, answer = history.read(data, "usage", args | days)
    if out.format == "table":
        click.echo("crewlet: {since} to {until}, {timezone}".format_map(answer), err=True)
        rows = [*answer["rows"], {**answer["total"], "key": "(total)"}]
        out.rows(map(_table_row, rows), (Column("key", args["by"]), *COLUMNS[args["by"]]))
    else:
        out.one(row)
    if not answer["current"]:
        raise Failed("the broker did not confirm that these are the latest records", PARTIAL)


def _table_row(row: Mapping[str, Any]) -> bytes:
    counts = {name: f"{value:,}" for name, value in row.items() if isinstance(value, int)}
    rounds = {f"{kind}_rounds": row[f"{kind}_requests"] for kind in ("unpriced", "guessed")}
    usd = history.dollars({**row, **rounds})
    time = history.seconds(row["turn_seconds"])
    return encode({**counts, "key": row["key"] or "(none)", "usd": usd, "time": time})
