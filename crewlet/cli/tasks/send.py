"""`crewlet send` and `crewlet chat`: put tasks into a seat's inbox."""

import json
import secrets
import shlex
import sys
from pathlib import Path

import click

from crewlet.cli.common.automerge import wants_to_keep
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import automerge_option, examples, remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.stdin import piped_text, text_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.tasks.task import checked_id, seconds_option
from crewlet.cli.tasks.task_wait import TIMEOUT_S, TaskWait
from crewlet.cli.tasks.terminal_chat import TerminalChat

EPILOG = """\b
Examples:
  crewlet send dev "Read the README and list what is missing"
  crewlet send dev "What is open?" --wait
  crewlet send dev "Refund order 7" --id refund-7 --wait
  crewlet send dev "Ask Kim whether it has arrived" --id parcel-7 --delay 2d --expires 1h
  crewlet send desk "Where is my parcel?" --outsider --conversation user:7 --wait
  git log --oneline | crewlet send dev -
  crewlet send dev "Go on" -o json | jq -r .event_id
\b
Returns once the task is stored. The seat handles it as soon as it is free.
`crewlet task` shows or cancels a task that has an id. One with --delay or --expires gets an id.
\b
With --wait, the answer is printed; a terminal shows its words as they come.
Failed attempts are reported on standard error.
So is what a seat with a checkout has pushed or left unpushed; in JSON, that is `work`.
If an agent asks colleagues, it waits for the answer that follows their replies.
A request to a person is printed on standard error, with the command that answers it.
It waits for a program's run to its end, also while the node restarts.
Exit codes: 0 answered, 1 the task or its check failed, or the node stopped, 3 refused,
4 no answer within the timeout; the task goes on.
"""


@click.command(epilog=EPILOG)
@click.argument("handle")
@click.argument("text")
@click.option("--sender", metavar="NAME", help="The sender that the seat sees; default: you.")
@click.option(
    "--conversation", metavar="NAME", help="The seat remembers earlier tasks of this name."
)
@click.option("--id", metavar="ID", help="One ID is one task, until 7 days after its end.")
@click.option(
    "--delay",
    "delay_s",
    metavar="TIME",
    callback=seconds_option,
    help="The task is due after this time: 90s, 10m, 2h or 1d, at most 30d.",
)
@click.option(
    "--expires",
    "expires_s",
    metavar="TIME",
    callback=seconds_option,
    help="The task never runs if it has not begun this long after it was due.",
)
@click.option(
    "--outsider",
    is_flag=True,
    help="TEXT is a stranger's: it teaches no lesson and unlocks no tool for insiders.",
)
@automerge_option
@click.option("--wait", is_flag=True, help="Wait for the seat's answer and print it.")
@click.option(
    "--timeout",
    "timeout_s",
    type=click.FloatRange(0, 86400, min_open=True),
    metavar="SECONDS",
    help=f"Time limit of --wait, which it implies; default {TIMEOUT_S:.0f} after the task is due, "
    "and a run's own.",
)
@remote_options
def send(
    handle: str,
    text: str,
    sender: str | None,
    conversation: str | None,
    id: str | None,
    delay_s: float | None,
    expires_s: float | None,
    outsider: bool,
    automerge: bool,
    wait: bool,
    timeout_s: float | None,
    data: Path,
    out: Output,
) -> None:
    """Give an agent one task, without an item.

    The seat HANDLE gets TEXT as a task_assigned event; `-` reads it from standard input.
    """
    if text == "-":
        text = piped_text()
    if not text.strip():
        raise click.UsageError("the task is empty")
    args: dict[str, object] = {"handle": handle, "text": _utf8(text)}
    if sender is not None:
        args["sender"] = _utf8(sender)
    if conversation is not None:
        args["conversation"] = _utf8(conversation)
    if id is not None:
        args["id"] = checked_id(id)
    if conversation and not (automerge or outsider or delay_s):
        chat = f"chat:{conversation.removeprefix('chat:')}"  # as the node names it
        automerge = wants_to_keep(data, chat, handle, comment=text)
    options = {
        "delay_s": delay_s,
        "expires_s": expires_s,
        "outsider": outsider,
        "automerge": automerge,
    }
    args |= {name: value for name, value in options.items() if value}
    for row in ask(data, "send", args):
        if wait or timeout_s is not None:
            TaskWait(handle, json.loads(row), data, timeout_s, delay_s or 0).finish(out)
        else:
            out.one(row)


@click.command(epilog=examples("chat dev", "chat dev --conversation pricing"))
@click.argument("handle")
@click.option("--conversation", metavar="NAME", help="Continue this one; default: a new one.")
@remote_options
def chat(handle: str, conversation: str | None, data: Path, out: Output) -> None:
    """Talk to an agent: each line is a message. Ctrl-D ends.

    In a terminal, your next line answers a question that the agent or its colleague asks you.
    """
    list(ask(data, "seat.show", {"handle": handle}))  # an unknown seat is refused at once
    name = _utf8(conversation or f"{handle}:{secrets.token_hex(4)}")
    if sys.stdin.isatty():
        later = f"crewlet chat {handle} --conversation {shlex.quote(visible(name))}"
        click.echo(f"Ctrl-D ends. To go on later: {later}", err=True)
        TerminalChat(handle, name, data, out).run()
        return
    for line in sys.stdin.buffer:
        if text := text_of(line).strip():
            message = {"handle": handle, "text": text, "conversation": name, "for_chat": True}
            (row,) = ask(data, "send", message)
            TaskWait(handle, json.loads(row), data).finish(out)


def _utf8(text: str) -> str:
    """Replace lone surrogates, which come from non-UTF-8 arguments and are invalid in JSON."""
    return text.encode("utf-8", "replace").decode()
