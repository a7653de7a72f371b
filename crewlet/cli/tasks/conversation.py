"""`crewlet history` and `crewlet erase`: show a conversation with a seat, or erase it."""

import json
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from crewlet.cli.common.exits import PARTIAL, REFUSED, Failed
from crewlet.cli.common.node_client import ask, ask_one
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


@click.command(
    epilog=examples(
        "erase dev customer-7 --dry-run",
        "erase dev customer-7 --yes",
        notes="What the agent has published stays, and is listed. Exit code 4: a node that is off\n"
        "has yet to erase its files, which it does at its next start; or the node cannot tell\n"
        "whose some data is.",
    )
)
@click.argument("handle")
@click.argument("conversation")
@click.option("--dry-run", is_flag=True, help="Only say what would go and what would stay.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@remote_options
def erase(
    handle: str, conversation: str, dry_run: bool, yes: bool, data: Path, out: Output
) -> None:
    """Erase a conversation for good, and end its open tasks.

    CONVERSATION is the name that `crewlet send --conversation` or a program gave it.
    """
    args = {"handle": handle, "conversation": conversation}
    if not (dry_run or yes):
        _confirm(data, args)
    result = json.loads(row := ask_one(data, "task.erase", args | {"dry_run": dry_run}))
    while result["state"] == "running":
        note(_progress(result))
        result = json.loads(row := ask_one(data, "task.erase", args | {"id": result["id"]}))
    if out.format != "table":
        out.one(row)
    else:
        click.echo(_described(result))
    if result["state"] == "waiting":
        nodes = visible(", ".join(result["pending"]))
        raise Failed(f"the files of {nodes} are not erased yet: start each of these nodes", PARTIAL)
    if result["state"] == "partial":
        raise Failed("some of what stays may be this conversation's", PARTIAL)


def _confirm(data: Path, args: Mapping[str, object]) -> None:
    """Show what would be erased, and raise Failed unless the person agrees."""
    if not sys.stdin.isatty():
        raise Failed("an erasure cannot be undone; confirm it with --yes", REFUSED)
    note(_described(json.loads(ask_one(data, "task.erase", {**args, "dry_run": True}))))
    if not click.confirm("Erase it?", err=True):
        raise Failed("nothing was erased", REFUSED)


def _progress(result: Mapping[str, Any]) -> str:
    if nodes := visible(", ".join(result["pending"])):
        return f"waiting for {nodes} to end the conversation's turns and erase its files ..."
    return f"searched {result['searched']:,} events so far ..."


def _described(result: Mapping[str, Any]) -> str:
    name = visible(result["conversation"].removeprefix("chat:"))
    if not result["found"]:
        return f"nothing was found of {name} with {result['handle']}"
    counts = ", ".join(f"{kind}: {result[kind]:,}" for kind in ("tasks", "turns", "questions"))
    verb = "would erase" if result["state"] == "dry_run" else "erased"
    lines = [f"{verb} {name} with {result['handle']} ({counts})"]
    for kept in result["kept"]:
        lines.append(f"stays: {visible(kept['what'])}")
        lines += [f"    {visible(kept['command'])}"] if kept["command"] else []
    return "\n".join(lines)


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
    """Indent a task or an answer, so that no line of it looks like this command's own output."""
    return "\n".join(f"    {line}" for line in visible_lines(text).split("\n"))
