"""`crewlet channel` and `crewlet ask`: questions from one seat to another."""

from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.node_client import ask as ask_node
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.remote_command import RemoteCommand, given_only, group, page_options
from crewlet.cli.common.stdin import piped_text
from crewlet.cli.common.table import columns_of

CHANNEL: Final = (
    RemoteCommand(
        words="channel ls",
        about="List the questions that seats have asked one another.",
        more="QUIET_S is the idle time in seconds. A channel is closed after an idle hour.",
        params=(
            click.Option(["--all"], is_flag=True, help="Include closed channels."),
            *page_options("closed channels"),
        ),
        prepared=given_only,
        columns=columns_of(
            "channel state asker target messages quiet_s closed_by reason", free="reason"
        ),
        examples="channel ls\nchannel ls --all -o jsonl | jq 'select(.closed_by == \"\")'",
    ),
    RemoteCommand(
        words="channel show",
        about="Show the record of one channel.",
        more="The messages are in the events: `crewlet events --type a2a_message_sent`.",
        params=(click.Argument(["channel"]),),
        examples="channel show a2a-0123456789ab",
    ),
)

channel = group("channel", "Questions from one seat to another.", CHANNEL)

EPILOG: Final = """\b
Examples, in a command handler:
  crewlet ask qa "Is 1.2 fit to go?"
  git diff | crewlet ask reviewer -
\b
The answer arrives as a new event for the asking seat, so end the turn after asking.
Exit codes: 0 asked, 3 refused (the message gives the reason), 1 unknown result (fail the turn
and ask again).
"""


@click.command(epilog=EPILOG)
@click.argument("handle")
@click.argument("brief")
@click.option(
    "--turn",
    envvar="CREWLET_TURN_ID",
    default="",
    show_envvar=True,
    metavar="ID",
    help="The asking turn; a command handler has it in its environment.",
)
@remote_options
def ask(handle: str, brief: str, turn: str, data: Path, out: Output) -> None:
    """Ask another seat a question from inside a turn.

    The seat HANDLE receives BRIEF; `-` reads it from standard input. The text that its turn returns
    is the answer.
    """
    if not turn:
        raise click.UsageError("only a turn can ask: run this in a handler, or give --turn")
    if brief == "-":
        brief = piped_text()
    args = {"handle": handle, "brief": brief.encode("utf-8", "replace").decode(), "turn": turn}
    for row in ask_node(data, "ask", args):
        out.one(row)
