"""`crewlet history`: what a conversation has asked of a seat, and what was answered."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, note
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.common.task_arguments import MAX_EXCHANGES


@click.command(
    epilog=examples(
        "history dev customer-7",
        "history dev customer-7 -o json | jq -r '.exchanges[].answer'",
        notes="It reaches back 30 days, or `stream.event_retention_hours`. Exit code 4: a part of\n"
        "the page may be missing, because a node is down or has crashed.",
    )
)
@click.argument("handle")
@click.argument("conversation")
@click.option(
    "--limit",
    type=click.IntRange(1, MAX_EXCHANGES),
    default=50,
    help="The most tasks of a page; by default 50.",
)
@click.option("--before", metavar="CURSOR", default="", help="The cursor of the previous page.")
@remote_options
def history(
    handle: str, conversation: str, limit: int, before: str, data: Path, out: Output
) -> None:
    """Show a conversation's latest tasks and answers.

    CONVERSATION is the name that `crewlet send --conversation` or a program gave it.
    """
    args = {"handle": handle, "conversation": conversation, "limit": limit, "before": before}
    (row,) = ask(data, "task.history", args)
    page = json.loads(row)
    if out.format != "table":
        out.one(row)
    else:
        _print_page(handle, page)
    if not page["complete"]:
        why = "`crewlet events --type task_assigned` names the node that is down or has crashed"
        raise Failed(f"a part of this page may be missing: {why}", PARTIAL)


def _print_page(handle: str, page: Mapping[str, Any]) -> None:
    if not page["exchanges"] and not page["before"]:
        note(f"{visible(handle)} has no recorded task in this conversation")
    for one in page["exchanges"]:
        sender = visible(one["sender"]) or "someone"
        click.echo(f"{one['at'][:19]}Z {sender}{_named(one['id'])}\n{_indented(one['text'])}")
        click.echo(f"{visible(handle)}: {_state(one)}")
        click.echo(f"{_indented(one['answer'])}\n" if one["answer"] else "")
    if page["before"]:
        note(f"for older tasks, add --before {page['before']}")


def _named(id: str) -> str:
    return f" ({visible(id)})" if id else ""


def _state(exchange: Mapping[str, Any]) -> str:
    detail = exchange["reason"] or exchange["progress"]
    return ", ".join(filter(None, (exchange["state"], visible(detail))))


def _indented(text: str) -> str:
    """No line of a text can then pass for a line of the listing."""
    return "\n".join(f"    {line}" for line in visible_lines(text).split("\n"))
