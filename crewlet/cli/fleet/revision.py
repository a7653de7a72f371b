"""`crewlet revision`: lists, shows and compares the revisions of the company."""

import json
import sys
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.remote_command import RemoteCommand, group
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible

LISTING: Final = RemoteCommand(
    words="revision ls",
    about="List the revisions, the newest first.",
    columns=columns_of("revision active at by digest"),
    examples="revision ls\nrevision ls -o jsonl",
)

revision = group("revision", "The applied versions of the company file.", (LISTING,))


@revision.command(
    epilog="""\b
Examples:
  crewlet revision show
  crewlet revision show 3
\b
Prints the file as it was applied, with variables unexpanded. To roll back, save the output
(`> acme.yaml`) and apply it.
"""
)
@click.argument("number", type=int, required=False)
@remote_options
def show(number: int | None, data: Path, out: Output) -> None:
    """Print the file of a revision; by default the active one."""
    for row in ask(data, "revision.show", {"number": number}):
        if out.format == "table":
            _text(json.loads(row)["text"])
        else:
            out.one(row)


@revision.command(
    epilog="""\b
Examples:
  crewlet revision diff
  crewlet revision diff 3
  crewlet revision diff 3 5 -o json
\b
With -o json or jsonl the output also lists changed seats, routes, integrations and settings.
"""
)
@click.argument("old", type=int, required=False)
@click.argument("new", type=int, required=False)
@remote_options
def diff(old: int | None, new: int | None, data: Path, out: Output) -> None:
    """Compare two revisions; by default the last two."""
    for row in ask(data, "revision.diff", {"old": old, "new": new}):
        if out.format == "table":
            _text("".join(f"{line}\n" for line in json.loads(row)["text"]))
        else:
            out.one(row)


def _text(text: str) -> None:
    """Write the text unchanged to a pipe; escape control characters on a terminal."""
    if sys.stdout.isatty():
        text = "".join(f"{visible(line)}\n" for line in text.splitlines())
    sink.write(text.encode())
