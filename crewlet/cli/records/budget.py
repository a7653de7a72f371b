"""`crewlet budget`: lists the budgets."""

import json
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.remote_command import RemoteCommand, group
from crewlet.cli.common.table import Column, Row
from crewlet.cli.common.terminal import visible

_AMOUNTS: Final = ("limit", "spent", "reserved", "left", "lapsed")
_ZERO: Final = ("0", "0.00")


def _shown(row: Row) -> Row:
    """Show tokens with separators, and dollars with two to six decimals."""

    def amount(value: object) -> str:
        if row["unit"] == "tokens":
            return f"{value:,}"
        dollars = f"{value:.6f}"
        return dollars[:-4] + dollars[-4:].rstrip("0")

    return {**row, **{name: amount(row[name]) for name in _AMOUNTS}}


BUDGETS: Final = (
    RemoteCommand(
        words="budget ls",
        about="List the budgets with what is spent, reserved and left.",
        more="With HANDLE, list only the budgets that apply to that seat. RESERVED belongs to "
        "running calls. LAPSED is the part of SPENT that was reserved by calls that never "
        "reported their cost, for example because their node died. Both are left out while 0.",
        params=(click.Argument(["handle"], required=False, default=""),),
        columns=(
            Column("scope", "budget"),
            Column("period", spare=1),
            Column("window", spare=2),
            Column("unit"),
            Column("limit"),
            Column("spent"),
            Column("reserved", usual=_ZERO),
            Column("left"),
            Column("lapsed", usual=_ZERO),
            Column("resets_at", "resets"),
        ),
        shown=_shown,
        examples="budget ls\nbudget ls dev -o json",
    ),
)


def print_budgets(data: Path, out: Output, handle: str) -> None:
    """Print the budgets below another table. If they cannot be read, print only a note."""
    (listing,) = BUDGETS
    try:
        rows = [_shown(json.loads(row)) for row in ask(data, listing.verb, {"handle": handle})]
    except Failed as failed:
        note(visible(f"no budgets are shown: {failed}"))
        return
    if rows:
        sink.write_text("\n")
        out.rows(map(encode, rows), listing.columns)


budget = group("budget", "Spending limits.", BUDGETS)
