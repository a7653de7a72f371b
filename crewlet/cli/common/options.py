"""The options that commands share."""

import codecs
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common.output import FORMATS, Output

DEFAULT_DATA: Final = Path(".crewlet")

COMPANY_FILE: Final = Path("company.yaml")

ITEM_KEY: Final = re.compile(r"[A-Z][A-Z0-9_]*-[0-9]+")

ON: Final = "crewlet.on"
"""The key of the `--on` value in click's `context.meta`."""


def output_option[F: Callable[..., Any]](function: F) -> F:
    """`-o`; the command gets an `Output` named `out`."""
    return click.option(
        "-o",
        "--output",
        "out",
        type=click.Choice(FORMATS),
        default="table",
        show_default=True,
        callback=lambda context, option, value: Output(value),
        help="Output format: columns, one JSON document, or one JSON object per line.",
    )(function)


def company_argument[F: Callable[..., Any]](function: F) -> F:
    """The company file, by default that of the current folder."""
    file = click.Path(exists=True, dir_okay=False, path_type=Path)
    return click.argument("company", type=file, default=COMPANY_FILE, metavar="[COMPANY.yaml]")(
        function
    )


def data_option[F: Callable[..., Any]](function: F) -> F:
    """`--data`: the data folder, which selects the local node."""
    return click.option(
        "--data",
        type=click.Path(file_okay=False, readable=False, path_type=Path),
        default=DEFAULT_DATA,
        envvar="CREWLET_DATA",
        show_default=True,
        show_envvar=True,
        metavar="DIR",
        help="The node's data folder.",
    )(function)


def node_option[F: Callable[..., Any]](function: F) -> F:
    """`--data` and `--on`. With `--on`, the local node forwards requests to another node.

    The command gets no argument for `--on`; `node_client` applies it to every request.
    """

    def keep(context: click.Context, option: click.Parameter, value: str | None) -> None:
        context.meta[ON] = value

    return data_option(
        click.option(
            "--on",
            envvar="CREWLET_ON",
            metavar="NODE",
            expose_value=False,
            callback=keep,
            help="Send the request to this node of the fleet; default: the local node.",
        )(function)
    )


def remote_options[F: Callable[..., Any]](function: F) -> F:
    """The options of every command that asks a node. It gets `data` and `out`."""
    return node_option(output_option(function))


def examples(*lines: str, notes: str = "") -> str:
    """The epilog of a command. click does not wrap a paragraph that begins with `\\b`."""
    listed = "".join(f"  crewlet {line}\n" for line in lines)
    return f"\b\nExamples:\n{listed}" + (notes and f"\b\n{notes}\n")


def _encoding(context: click.Context, option: click.Parameter, name: str) -> str:
    try:
        "a".encode(name)
        return codecs.lookup(name).name
    except LookupError, ValueError:
        raise click.BadParameter(f"{name!r} is not an encoding; try cp1252") from None


encoding_option = click.option(
    "--encoding",
    default="utf-8",
    metavar="NAME",
    callback=_encoding,
    help="The encoding of each file, such as cp1252 or utf-16.",
)


automerge_option: Final = click.option(
    "--automerge",
    is_flag=True,
    help="All that you have written is instruction: merge the work when it passes.",
)
