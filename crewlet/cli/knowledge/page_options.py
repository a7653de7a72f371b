"""What the commands of `crewlet page` share."""

from collections.abc import Mapping
from typing import Any, Final

import click

from crewlet.cli.common.output import Output
from crewlet.cli.common.state import Json
from crewlet.cli.common.table import columns_of

WRITTEN: Final = columns_of("id page version outcome")

page_argument = click.argument("page")
note_option = click.option("-m", "--note", metavar="TEXT", help="Say why, for the history.")


def examples(*lines: str) -> str:
    return "\b\nExamples:\n" + "".join(f"  crewlet page {line}\n" for line in lines)


def given(options: Mapping[str, Any]) -> Json:
    return {name: value for name, value in options.items() if value is not None}


def print_written(out: Output, reply: Json) -> None:
    out.written(reply, WRITTEN)
