"""What the commands of `crewlet page` share."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import click

from crewlet.cli.output import Output, encode
from crewlet.cli.state import Json
from crewlet.cli.table import Column

WRITTEN: Final = (
    Column("id"),
    Column("page"),
    Column("version"),
    Column("outcome"),
    Column("position", spare=1),
)

page_argument = click.argument("page")
note_option = click.option("-m", "--note", metavar="TEXT", help="Say why, for the history.")


def examples(*lines: str) -> str:
    return "\b\nExamples:\n" + "".join(f"  crewlet page {line}\n" for line in lines)


def given(options: Mapping[str, Any]) -> Json:
    return {name: value for name, value in options.items() if value is not None}


def print_written(out: Output, reply: Json) -> None:
    if out.format == "table":
        out.rows([encode(reply)], WRITTEN)
    else:
        out.one(encode(reply))
