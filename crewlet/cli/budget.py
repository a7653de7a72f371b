"""`crewlet budget`: lists the budgets."""

from __future__ import annotations

from typing import Final

import click

from crewlet.cli.remote_command import RemoteCommand, group
from crewlet.cli.table import Column, Row

_AMOUNTS: Final = ("limit", "spent", "reserved", "left", "lapsed")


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
        "reported their cost, for example because their node died.",
        params=(click.Argument(["handle"], required=False, default=""),),
        columns=(
            Column("scope"),
            Column("period", spare=1),
            Column("window"),
            Column("unit"),
            *(Column(name) for name in _AMOUNTS),
            Column("resets_at", "resets"),
        ),
        shown=_shown,
        examples="budget ls\nbudget ls dev -o json",
    ),
)

budget = group("budget", "Spending limits.", BUDGETS)
