"""`crewlet seats` lists all seats; `crewlet seat` inspects and controls one."""

import json
import re
import sys
from functools import partial
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import REFUSED, USAGE, Failed
from crewlet.cli.common.history import say_cursor
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.remote_command import (
    DONE,
    Args,
    RemoteCommand,
    given_only,
    group,
    handle,
    node_id,
)
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.common.transcript import without_bookkeeping
from crewlet.common.display_names import word

LONG_REFLECTION_S: Final = 10
REFLECTION_BACKLOG: Final = 10
"""The table mentions a reflection that has run this long, and this many turns waiting for one."""

EPILOG: Final = "`crewlet seats` lists all seats; `crewlet why HANDLE` explains an idle one."
LIST_EPILOG = """\b
Examples:
  crewlet seats
  crewlet seats | grep dev
  crewlet seats -o json | jq '.[] | select(.waiting > 0) | .handle'
\b
WAITING counts undelivered messages, IN_FLIGHT those in a turn or waiting for a retry, DEAD the
dead letters. TURNS counts the turns since the seat's node started. An empty cell means that
there is no value or that it is unknown. Removed seats are listed while they have messages.
A narrow terminal hides the less important columns; `crewlet seats | cat` prints all.
"""

COLUMNS: Final = columns_of(
    "handle name kind unit state owner waiting in_flight turns last_turn contact dead",
    free="state",
    spare="turns last_turn name kind unit contact",
)

_NODE_HOLD: Final = re.compile(r"^resting \(held: (setup|provider|budget|paused|run|no handler)\)")


def _confirmed(args: Args, what: str = "all messages") -> Args:
    """Require the handle a second time, from --yes or from a prompt on a terminal."""
    wanted = args["handle"]
    if args["yes"] is None:
        if not sys.stdin.isatty():
            remedy = f"add --yes {wanted}"
            raise Failed(
                f"deleting needs confirmation, and there is no terminal: {remedy}", REFUSED
            )
        text = f"This deletes {what} of {wanted}. Type the handle to confirm"
        args = {**args, "yes": click.prompt(text, err=True, default="", show_default=False)}
    if args["yes"] != wanted:
        raise Failed(f"the confirmation does not match {wanted}: nothing was done", USAGE)
    return args


def _reason() -> click.Argument:
    return click.Argument(["reason"], required=False, default="operator")


class _LogCommand(RemoteCommand):
    """Prints one log as indented text, because its entries have several lines."""

    def run(self, data: Path, out: Output, args: Args) -> None:
        rows = list(ask(data, self.verb, given_only(args)))
        if not args["conversation"] or out.format != "table":
            out.rows(rows, self.columns)
        else:
            for line in without_bookkeeping([json.loads(row) for row in rows]):
                text = visible_lines(line["text"]).replace("\n", "\n" + " " * 17)
                sink.write_text(f"{line['position']:>4}  {visible(line['kind']):<9}  {text}\n")
        cursor = json.loads(rows[-1]).get("cursor", "") if rows else ""
        say_cursor(cursor, "turns" if args["conversation"] else "logs")


ACTS: Final = (
    RemoteCommand(
        words="seat show",
        about="Show the details of one seat.",
        more="Includes its owner, state, holds and message counts.",
        params=(handle(),),
        examples="seat show dev\nseat show dev -o json",
    ),
    _LogCommand(
        words="seat log",
        about="List a seat's conversation logs, or read one.",
        more="A log has the events, model messages and writing calls of its turns. A "
        "`begun` row without a result is a call whose outcome is unknown. `-o json` also has "
        "the rows that the node keeps for its own recovery.",
        params=(
            handle(),
            click.Argument(["conversation"], required=False, default=""),
            click.Option(
                ["-n", "--last", "limit"],
                type=click.IntRange(1, 1000),
                help="Logs, or turns of one log, on a page; 100 if omitted.",
            ),
            click.Option(["--cursor"], metavar="CURSOR", help="Continue with older ones."),
        ),
        columns=columns_of("conversation last_turn"),
        examples="seat log dev\nseat log dev 'github:acme/app#12'",
    ),
    RemoteCommand(
        words="seat hold",
        about="Stop deliveries to a seat under a named hold.",
        more="A running turn may finish. Each hold has a name, so one operator cannot release "
        "another's hold by accident. Detaching the seat ends all holds.",
        params=(handle(), _reason()),
        columns=DONE,
        examples="seat hold dev\nseat hold dev 'new key'",
    ),
    RemoteCommand(
        words="seat release",
        about="End one hold; deliveries resume after the last one.",
        params=(handle(), _reason()),
        columns=DONE,
        examples="seat release dev\nseat release dev 'new key'",
    ),
    RemoteCommand(
        words="seat quiesce",
        about="Stop deliveries to a seat until unquiesce.",
        more="The node may end it, as at a hand-off. For a lasting stop, use `seat pause`.",
        params=(handle(),),
        columns=DONE,
        examples="seat quiesce dev",
    ),
    RemoteCommand(
        words="seat unquiesce",
        about="Undo quiesce; holds stay in place.",
        params=(handle(),),
        columns=DONE,
        examples="seat unquiesce dev",
    ),
    RemoteCommand(
        words="seat detach",
        about="Stop reading a seat's mailboxes; the messages stay.",
        more="No further turn starts on this node. The outcome of a running turn still counts.",
        params=(handle(),),
        columns=DONE,
        examples="seat detach dev",
    ),
    RemoteCommand(
        words="seat attach",
        about="Read the mailboxes of a detached or deleted seat again.",
        params=(handle(),),
        columns=DONE,
        examples="seat attach dev",
    ),
    RemoteCommand(
        words="seat pause",
        about="Pause a seat on every node until resume.",
        more="A pause survives restarts and hand-offs. Each change is published once, as "
        "seat_paused or seat_resumed. --stop-running, also on a paused seat, ends the running "
        "turn; its events count as handled. An agent's request to its model is closed, and a "
        "Python function stops at its next checkpoint.",
        params=(
            handle(),
            click.Option(["--stop-running"], is_flag=True, help="Also end the running turns."),
            click.Option(["--reason"], metavar="TEXT", help="Why; `crewlet why` shows it."),
        ),
        prepared=given_only,
        columns=DONE,
        examples="seat pause dev --reason 'Release freeze'\nseat pause dev --stop-running",
    ),
    RemoteCommand(
        words="seat resume",
        about="Resume a paused seat.",
        params=(handle(),),
        columns=DONE,
        examples="seat resume dev",
    ),
    RemoteCommand(
        words="seat episodes",
        about="List what the last turns of a seat with `learning` did.",
        params=(handle(),),
        columns=columns_of("at turn_id outcome signals input", free="input"),
        examples="seat episodes dev\nseat episodes dev -o json",
    ),
    RemoteCommand(
        words="seat tell",
        about="Send a note to a seat's running turn.",
        more="An agent reads the note before its next round, on whichever node it runs. If the "
        "turn ends without reading it, `crewlet todo` and the report say so. To start a "
        "turn, use `crewlet send`.",
        params=(
            handle(),
            click.Argument(["text"]),
            click.Option(["--turn", "turn_id"], metavar="ID", help="The turn, if several run."),
        ),
        columns=DONE,
        prepared=given_only,
        examples="seat tell dev 'Leave the migration as it is'",
    ),
    RemoteCommand(
        words="seat move",
        about="Move a seat to another node.",
        more="Returns at once. A running turn finishes on the old node; until then you can "
        "change the target.",
        params=(handle(), node_id(required=True)),
        columns=DONE,
        examples="seat move dev n2",
    ),
    RemoteCommand(
        words="seat retire",
        about="Delete a removed seat with its messages, delayed tasks, runs and lessons.",
        more="This cannot be undone; `crewlet why HANDLE` shows what the seat holds. Asks for the "
        "handle again; in scripts, use --yes HANDLE. A removed seat that holds nothing retires by "
        "itself after 24 hours.",
        params=(
            handle(),
            click.Option(["--yes"], metavar="HANDLE", help="Confirm without a prompt."),
        ),
        columns=DONE,
        is_slow=True,  # a long inbox takes minutes
        prepared=partial(_confirmed, what="all messages, delayed tasks, runs and lessons"),
        examples="seat retire support\nseat retire support --yes support",
    ),
    RemoteCommand(
        words="seat delete",
        about="Delete a seat's mailboxes and all their messages.",
        more="This cannot be undone. Asks for the handle again; in scripts, use --yes HANDLE.",
        params=(
            handle(),
            click.Option(["--yes"], metavar="HANDLE", help="Confirm without a prompt."),
        ),
        columns=DONE,
        prepared=_confirmed,
        examples="seat delete dev\nseat delete dev --yes dev",
    ),
)


seat = group("seat", "Inspect, hold, pause, move or delete one seat.", ACTS, EPILOG)


@click.command(epilog=LIST_EPILOG)
@remote_options
def seats(data: Path, out: Output) -> None:
    """List the seats with their nodes and message counts."""
    rows = ask(data, "seats")
    out.rows(map(in_words, rows) if out.format == "table" else rows, COLUMNS)


seat.listing = seats


def in_words(row: bytes) -> bytes:
    """Return a seat's row with its state worded for the table.

    If the seat's only hold is one of the node's own, it is named as on the dashboard. The state
    also mentions a reflection that runs long, and a backlog of them.
    """
    shown = json.loads(row)
    state = _NODE_HOLD.sub(lambda hold: word("state", hold[1]), shown["state"])
    if (for_s := shown.get("reflecting_s") or 0) >= LONG_REFLECTION_S:
        state += f"; reflects for {for_s:.0f} s"
    if (backlog := shown.get("to_reflect") or 0) >= REFLECTION_BACKLOG:
        state += f"; {backlog} turns to reflect on"
    return encode({**shown, "state": state})
