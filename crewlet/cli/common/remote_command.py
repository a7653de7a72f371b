"""Declares commands that send one request to a node, with their help text and output columns."""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.node_client import ask, ask_one
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import Column, Row, columns_of

type Args = dict[str, Any]

DONE: Final = columns_of("target node changed note")
"""The columns of a reply to a command that changes something."""


def page_options(what: str) -> tuple[click.Option, ...]:
    """The options of `crewlet.framework.paging.Paged`. Use them with `prepared=given_only`."""
    return (
        click.Option(
            ["-n", "--last", "limit"],
            type=click.IntRange(1, 10_000),
            help=f"List this many of the latest {what}; 1,000 if omitted.",
        ),
        click.Option(["--skip"], type=click.IntRange(0), help=f"Skip this many {what} first."),
    )


def given_only(args: Args) -> Args:
    """Drop omitted options, so that the verb's defaults apply."""
    return {key: value for key, value in args.items() if value is not None}


def _unchanged(args: Args) -> Args:
    return args


@dataclass(frozen=True, kw_only=True)
class RemoteCommand:
    """A command of the shell and of `crewlet` that maps to one verb of the node.

    - `words` is the command, such as `seat pause`. Joined by dots, it is the verb: `seat.pause`.
    - `about` is the first line of the help, and `more` is the rest.
    - `examples` has one example on each line.
    - `params` are named like the verb's arguments. Those that start with `_` are not sent.
    - `columns` are those of the table. Without any, each row of the reply is printed as an object.
    - `follows` is true if rows keep arriving, and are printed as they come.
    - `is_slow` is true if the command waits for its one row without a time limit.
    - `prepared` may change the arguments before the request, and may prompt the user.
    - `shown` converts a row for the table.
    - `then` runs after the reply.
    """

    words: str
    about: str
    examples: str
    more: str = ""
    params: tuple[click.Parameter, ...] = ()
    columns: Sequence[Column] = ()
    follows: bool = False
    is_slow: bool = False
    prepared: Callable[[Args], Args] = _unchanged
    shown: Callable[[Row], Row] | None = None
    then: Callable[[Path, Args], None] | None = None

    @property
    def verb(self) -> str:
        return self.words.replace(" ", ".")

    @property
    def name(self) -> str:
        return self.words.rpartition(" ")[2]

    def command(self) -> click.Command:
        """Build the click command."""

        @remote_options
        def callback(data: Path, out: Output, **args: Any) -> None:
            self.run(data, out, args)

        return click.command(
            self.name,
            help=f"{self.about}\n\n{self.more}".strip(),
            short_help=self.about,
            epilog=examples(*self.examples.strip().splitlines()),
            params=list(self.params),
        )(callback)

    def run(self, data: Path, out: Output, args: Args) -> None:
        args = self.prepared(args)
        request = {key: value for key, value in args.items() if not key.startswith("_")}
        if self.is_slow:
            rows = iter([ask_one(data, self.verb, request)])
        else:
            rows = ask(data, self.verb, request, follow=self.follows)
        if out.format == "table" and self.shown is not None:
            rows = _shown(rows, self.shown)
        if not self.columns:
            for row in rows:
                out.one(row)
        elif self.follows:
            out.stream(rows, self.columns)
        else:
            out.rows(rows, self.columns)
        if self.then is not None:
            self.then(data, args)


def group(
    name: str, about: str, acts: Iterable[RemoteCommand | click.Command], epilog: str = ""
) -> OrderedGroup:
    """Build a command group, such as `seat`, from its subcommands."""
    command_group = OrderedGroup(name, help=about, short_help=about, epilog=epilog or None)
    for one in acts:
        command_group.add_command(one.command() if isinstance(one, RemoteCommand) else one)
    return command_group


def handle() -> click.Argument:
    """A seat argument; the shell completes it from the company."""
    return click.Argument(["handle"])


def node_id(*, required: bool) -> click.Argument:
    """A node argument; the shell completes it from the fleet.

    If it is optional and omitted, the node that receives the request is meant. An empty string is
    refused, because it usually comes from an unset shell variable.
    """
    return click.Argument(["node"], required=required, callback=_node)


def _node(context: click.Context, parameter: click.Parameter, value: str | None) -> str:
    if value == "":
        raise click.BadParameter("the node id is empty")
    return value or ""


def _shown(rows: Iterable[bytes], shown: Callable[[Row], Row]) -> Iterator[bytes]:
    for row in rows:
        decoded: Mapping[str, Any] = json.loads(row)
        yield encode(shown(decoded))
