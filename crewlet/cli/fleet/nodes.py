"""`crewlet node`, `lease`, `status` and `drain`: commands for nodes and leases."""

import json
import os
import threading
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import ON, examples, remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.remote_command import Args, RemoteCommand, group, node_id
from crewlet.cli.common.table import Column, Row, columns_of

TURN: Final = "CREWLET_TURN_ID"
"""Set for a command handler. `node drain --wait` uses it to avoid waiting for its own turn."""

POLL_S: Final = 0.2
STATE: Final = columns_of("node state note")

LABELS: Final = RemoteCommand(
    words="node label",
    about="Change the labels of a running node.",
    more="NAME=VALUE sets a label and NAME= removes it; other labels stay. Seats move according to "
    "`placement` in the company file. A restart resets the labels to those of the node file.",
    params=(click.Argument(["labels"], nargs=-1, required=True),),
    columns=(*STATE, Column("labels")),
    prepared=lambda args: {"labels": _labels(args["labels"])},
    examples="node label zone=west\nnode label gpu= --on n2",
)

LEASES: Final = (
    RemoteCommand(
        words="lease ls",
        about="List the leases of seats, nodes and singletons.",
        columns=columns_of("resource owner epoch session state note"),
        examples="lease ls\nlease ls -o jsonl | grep seat:dev",
    ),
)

lease = group("lease", "Leases, with their owners and epochs.", LEASES)


def _wait(data: Path, args: Args) -> None:
    """With --wait, poll until the node runs no turn except the caller's own."""
    if not args["_wait"]:
        return
    own_turn = os.environ.get(TURN, "")
    pause = threading.Event()
    if args["node"]:
        click.get_current_context().meta[ON] = args["node"]
    while any(json.loads(row).get("turn_id") != own_turn for row in ask(data, "ps")):
        pause.wait(POLL_S)


def _with_roles(row: Row) -> Row:
    """Show `all` for a node that lists no roles."""
    return {**row, "roles": row.get("roles") or "all"}


NODES: Final = (
    RemoteCommand(
        words="node ls",
        about="List the nodes of the fleet.",
        columns=columns_of(
            "id:node state seats running roles labels session revision protocol note",
            spare="roles labels session protocol",
        ),
        shown=_with_roles,
        examples="node ls\nnode ls -o json",
    ),
    RemoteCommand(
        words="node drain",
        about="Move the work off a node, but keep its process.",
        more="Running turns finish, other nodes take the seats, and the node takes none until "
        "`node undrain`. If it is the only node, its seats stay idle. Returns at once; --wait "
        "waits for all running turns except the caller's own. `crewlet drain` stops the process.",
        params=(
            node_id(required=False),
            click.Option(["--wait", "_wait"], is_flag=True, help="Wait for the running turns."),
        ),
        columns=STATE,
        then=_wait,
        examples="node drain\nnode drain n2 --wait",
    ),
    RemoteCommand(
        words="node undrain",
        about="Let a drained node take seats again.",
        params=(node_id(required=False),),
        columns=STATE,
        examples="node undrain n2",
    ),
)


def _labels(texts: tuple[str, ...]) -> dict[str, str]:
    pairs = [one.partition("=") for one in texts]
    for name, equals, _ in pairs:
        if not name or not equals:
            raise click.UsageError("write a label as NAME=VALUE, or NAME= to remove it")
    return {name: value for name, _, value in pairs}


node = group("node", "The nodes of the fleet.", (*NODES, LABELS))


@click.command(epilog=examples("status", "status --on n2 -o json"))
@remote_options
def status(data: Path, out: Output) -> None:
    """Show the node that runs on the data folder."""
    for row in ask(data, "status"):
        out.one(row)


@click.command(
    epilog="""\b
The same as one Ctrl-C in the terminal of `crewlet up`. To keep the process and move its
seats to other nodes, use `crewlet node drain`.
\b
Examples:
  crewlet drain
"""
)
@remote_options
def drain(data: Path, out: Output) -> None:
    """Stop the node gracefully.

    No new turn starts, running turns may finish, and all other messages stay in their mailboxes.
    """
    for row in ask(data, "drain"):
        out.one(row)
