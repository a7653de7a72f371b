"""`crewlet spend`: shows what the fleet's model requests cost."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import history
from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import Column
from crewlet.cli.records.budget import print_budgets

EPILOG: Final = """\b
Examples:
  crewlet spend                        each seat, in the last 30 days
  crewlet spend --by model --since 1d
  crewlet spend -o json                all groupings and the total
\b
A cost with + leaves out requests whose price is unknown.
"""

GROUPINGS: Final = ("seat", "unit", "day", "model", "work-item")

AMOUNTS: Final = (
    Column("rounds", "requests"),
    Column("tokens"),
    Column("input_tokens", "input", spare=1),
    Column("cached_tokens", "cached", spare=2),
    Column("output_tokens", "output", spare=1),
)


@click.command(epilog=EPILOG)
@click.option("--by", type=click.Choice(GROUPINGS), default="seat", help="Rows of the table.")
@click.option("--seat", metavar="HANDLE", help="Only the requests of this seat.")
@history.window_options("requests")
@remote_options
def spend(by: str, data: Path, out: Output, **args: Any) -> None:
    """Show the agents' cost, and what is left of each budget."""
    row, answer = history.read(data, "spend", args)
    if out.format == "table":
        groups = [*answer[f"by_{by.replace('-', '_')}"], {**answer["total"], "key": "(total)"}]
        out.rows(map(_table_row, groups), (Column("key", by), *AMOUNTS, Column("usd")))
        print_budgets(data, out, args["seat"] or "")
    else:
        out.one(row)
    if text := history.missing(answer["coverage"]):
        raise Failed(f"{text}. `crewlet usage` has the days of all nodes", PARTIAL)


def _table_row(group: Mapping[str, Any]) -> bytes:
    amounts = {column.key: f"{group[column.key]:,}" for column in AMOUNTS}
    return encode({"key": group["key"] or "(none)", **amounts, "usd": history.dollars(group)})
