"""`crewlet send` and `crewlet chat`: put tasks into a seat's inbox."""

from __future__ import annotations

import json
import secrets
import shlex
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli import stdout as sink
from crewlet.cli.exits import PARTIAL, Failed
from crewlet.cli.node_client import NoReply, ask
from crewlet.cli.options import examples, remote_options
from crewlet.cli.output import Output, encode
from crewlet.cli.terminal import visible, visible_lines
from crewlet.cli.waiting import may_ask_again, seconds_until
from crewlet.display_names import word
from crewlet.wording import argument, where_task_waits

EPILOG = """\b
Examples:
  crewlet send dev "Read the README and list what is missing"
  crewlet send dev "What is open?" --wait
  crewlet send dev "Refund order 7" --id refund-7 --wait
  git log --oneline | crewlet send dev -
  crewlet send dev "Go on" -o json | jq -r .event_id
\b
Returns once the task is stored. The seat handles it as soon as it is free.
\b
With --wait, the answer is printed, and failed attempts are reported on standard error.
So is what a seat with a checkout has pushed or left unpushed; in JSON, that is `work`.
If an agent asks colleagues, it waits for the answer that follows their replies.
It waits for a program's run to its end, also while the node restarts.
Exit codes: 0 answered, 1 the task or its check failed, or the node stopped, 3 refused,
4 no answer within the timeout; the task goes on.
"""

TIMEOUT_S: Final = 600.0


@click.command(epilog=EPILOG)
@click.argument("handle")
@click.argument("text")
@click.option("--sender", metavar="NAME", help="The sender that the seat sees; default: you.")
@click.option(
    "--conversation", metavar="NAME", help="The seat remembers earlier tasks of this name."
)
@click.option("--id", metavar="ID", help="For 7 days, the same ID is the same task and answer.")
@click.option("--wait", is_flag=True, help="Wait for the seat's answer and print it.")
@click.option(
    "--timeout",
    "timeout_s",
    type=click.FloatRange(0, 86400, min_open=True),
    metavar="SECONDS",
    help=f"Time limit of --wait, which it implies; default {TIMEOUT_S:.0f}, and a run's own.",
)
@remote_options
def send(
    handle: str,
    text: str,
    sender: str | None,
    conversation: str | None,
    id: str | None,
    wait: bool,
    timeout_s: float | None,
    data: Path,
    out: Output,
) -> None:
    """Give an agent one task, without an item.

    The seat HANDLE gets TEXT as a task_assigned event; `-` reads it from standard input.
    """
    if text == "-":
        text = sys.stdin.buffer.read().decode("utf-8", "replace")
    if not text.strip():
        raise click.UsageError("the task is empty")
    args: dict[str, object] = {"handle": handle, "text": _utf8(text)}
    if sender is not None:
        args["sender"] = _utf8(sender)
    if conversation is not None:
        args["conversation"] = _utf8(conversation)
    if id is not None:
        args["id"] = _checked_id(id)
    for row in ask(data, "send", args):
        if wait or timeout_s is not None:
            _print_answer(handle, json.loads(row), timeout_s, data, out)
        else:
            out.one(row)


@click.command(epilog=examples("chat dev", "chat dev --conversation pricing"))
@click.argument("handle")
@click.option("--conversation", metavar="NAME", help="Continue this one; default: a new one.")
@remote_options
def chat(handle: str, conversation: str | None, data: Path, out: Output) -> None:
    """Talk to an agent: each line is a message. Ctrl-D ends."""
    list(ask(data, "seat.show", {"handle": handle}))  # an unknown seat is refused at once
    name = _utf8(conversation or f"{handle}:{secrets.token_hex(4)}")
    if interactive := sys.stdin.isatty():
        later = f"crewlet chat {handle} --conversation {shlex.quote(visible(name))}"
        click.echo(f"Ctrl-D ends. To go on later: {later}", err=True)
    while True:
        click.echo("> " if interactive else "", nl=False, err=True)
        if not (line := sys.stdin.buffer.readline().decode("utf-8", "replace")):
            return
        if not line.strip():
            continue
        (row,) = ask(data, "send", {"handle": handle, "text": line.strip(), "conversation": name})
        try:
            _print_answer(handle, json.loads(row), None, data, out)
        except Failed as failure:
            if not interactive:
                raise
            click.echo(f"crewlet: {failure}", err=True)


def _print_answer(
    handle: str, sent: dict[str, Any], timeout_s: float | None, data: Path, out: Output
) -> None:
    """Wait for the end of the task. Raises Failed unless a turn has answered it."""
    _say_what_it_waits_for(handle, sent["event_id"], data)
    result = _result(handle, sent["event_id"], timeout_s, data)
    if out.format != "table":
        out.one(encode({**sent, **result}))
    elif answer := result["answer"]:
        text = visible_lines(answer) if sys.stdout.isatty() else answer
        sink.write_text(text.removesuffix("\n") + "\n")
    if out.format == "table" and (work := result.get("work")):
        from crewlet.turns.contract.branch import NO_CHANGE  # only with a workspace

        line = f"{work} in the repository" if work == NO_CHANGE else work
        click.echo(f"crewlet: {visible_lines(line)}", err=True)
    if result["outcome"] == "timeout":
        where = visible(where_task_waits(result.get("awaits", ())))
        raise Failed(
            f"{handle} did not answer within {timeout_s or TIMEOUT_S:g} s; {where}: "
            f"`crewlet why {handle}`, `crewlet events --seat {handle}`",
            PARTIAL,
        )
    if result["outcome"] != "ack":
        raise Failed(_outcome_text(handle, result))
    if _has_failed_check(result):
        raise Failed(
            f"the work did not pass; see `crewlet turn show {argument(result['turn_id'])}`"
        )
    if not result["answer"] and out.format == "table":
        click.echo(f"crewlet: {handle} finished the task without an answer", err=True)


def _has_failed_check(result: dict[str, Any]) -> bool:
    if "verdict" in result:
        return bool(result["verdict"] == "failed")
    return bool(result.get("work", "").startswith("Check failed"))  # from a node of 0.3.1


def _say_what_it_waits_for(handle: str, event_id: str, data: Path) -> None:
    with suppress(Failed):  # the task is stored, also if the seat's node is silent or older
        for row in map(json.loads, ask(data, "seat.waiting", {"handle": handle})):
            if row["event_id"] == event_id and row["waits_for"]:
                click.echo(f"crewlet: {visible(row['waits_for'])}", err=True)


def _result(handle: str, event_id: str, timeout_s: float | None, data: Path) -> dict[str, Any]:
    """A program's run outlives its node, so the wait does too. It also moves the default limit."""
    until = time.monotonic() + (timeout_s or TIMEOUT_S)
    deadline = None
    told = set[bytes]()
    while True:
        request = {"event_id": event_id, "timeout_s": max(0.01, until - time.monotonic())}
        try:
            for row in ask(data, "answer", request, follow=True):
                progress: dict[str, Any] = json.loads(row)
                if progress.pop("final"):
                    if progress["outcome"] != "timeout" or until < time.monotonic() + 1:
                        return progress
                    break
                if row not in told:
                    told.add(row)
                    deadline = progress.get("deadline", deadline)
                    if deadline and timeout_s is None:
                        until = time.monotonic() + seconds_until(deadline) + TIMEOUT_S
                    text = _outcome_text(handle, progress)
                    click.echo(f"crewlet: {text}; still waiting", err=True)
            else:
                stopped = f"the node stopped before {handle} answered"
                raise NoReply(f"{stopped}; the task is stored as {event_id}")
        except Failed as failure:
            if not may_ask_again(failure, data, deadline, until - time.monotonic()):
                raise


def _outcome_text(handle: str, row: dict[str, Any]) -> str:
    if row["outcome"] == "running":
        return visible(
            f"{handle} is at work (`crewlet run logs {handle} {argument(row['reason'])} --follow`)"
        )
    if row["outcome"] == "dead_letter":
        return visible(row["reason"])
    did = f"{handle} {word('did', row['outcome'])}"
    return visible(": ".join(filter(None, (did, row["reason"]))))


def _checked_id(id: str) -> str:
    """Unlike a text, an id cannot be repaired: two ids could become one."""
    if not id or not id.isprintable():
        raise click.UsageError("--id needs printable text")
    return id


def _utf8(text: str) -> str:
    """Replace lone surrogates, which come from non-UTF-8 arguments and are invalid in JSON."""
    return text.encode("utf-8", "replace").decode()
