"""`crewlet undo`: shows what an undo takes out, asks, and follows the revert until it lands."""

import json
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.node_client import ask, ask_one
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.state import Json
from crewlet.cli.common.terminal import visible
from crewlet.common.wording import argument

REASON_CHARS: Final = 500
OUTPUT_LINES: Final = 10
"""How many last lines of a failed check are printed."""

FIRST_POLL_S: Final = 0.05
MAX_POLL_S: Final = 1.0
PULL_REQUEST_WAIT_S: Final = 60.0
"""How long the command waits for a pull request to open."""


@click.command(
    epilog=examples('undo ENG-7 "It rounds the wrong way"', "undo ENG-7 --dry-run", "undo ENG-7 -y")
)
@click.argument("key")
@click.argument("reason", default="")
@click.option("--dry-run", is_flag=True, help="Only show what would be undone.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask.")
@remote_options
def undo(key: str, reason: str, dry_run: bool, yes: bool, data: Path, out: Output) -> None:
    """Take an item's merged work out again.

    The node reverts it, runs the check, and lands the revert like other work. On a goal, that is
    one change for all merged parts. The command waits until the revert has landed or has a pull
    request; the node goes on without it. The exit code is 1 if the revert cannot land as it is."""
    if len(reason) > REASON_CHARS:
        raise click.UsageError(
            f"REASON has {len(reason):,} characters; the limit is {REASON_CHARS}"
        )
    shown = json.loads(ask_one(data, "workspace.undo_preview", {"key": key}))
    is_table = out.format == "table"
    if dry_run or not shown["merges"]:
        sink.write_text(_preview_text(shown)) if is_table else out.one(encode(shown))
        return
    if is_table:
        sink.write_text(_preview_text(shown))
    if not yes:
        if not sys.stdin.isatty():
            raise Failed("an undo needs confirmation, and there is no terminal: add --yes", REFUSED)
        click.echo("" if is_table else _preview_text(shown), err=True)
        click.confirm(f"Undo {shown['key']}?", abort=True, err=True)
    act = {"handle": shown["handle"], "key": key, "reason": reason, "shown": shown["listing"]}
    begun = json.loads(ask_one(data, "workspace.undo", act))
    work = _wait_for_revert(data, begun) if begun["item"] else None
    if not is_table:
        out.one(
            encode({**shown, "item": begun["item"], "changed": begun["changed"], "revert": work})
        )
    if work is None:
        result = f"{shown['key']} is undone: {begun['note']}."
    elif work["state"] in ("merged", "submitted"):
        result = _success(shown["key"], begun["item"], work)
    else:
        raise Failed(_failure(shown["key"], begun["item"], work))
    if is_table:
        sink.write_text(f"\n{visible(result)}\n")


def _wait_for_revert(data: Path, begun: Json) -> Json:
    """Return the revert's branch once it has landed, has a pull request, or needs a person."""
    pause_s, submitted_s, has_said_waiting = FIRST_POLL_S, 0.0, False
    while True:
        rows = map(json.loads, ask(data, "workspace.branches", {"key": begun["item"]}))
        work: Json = next(rows, {"state": "withdrawn", "check": None})
        is_opening = work["state"] == "submitted" and not work["pull_request"]
        # A revert is "approved" until the node has checked it and tried to land it.
        if work["state"] != "approved" and not (is_opening and submitted_s < PULL_REQUEST_WAIT_S):
            return work
        if not has_said_waiting and sys.stderr.isatty():
            note(f"{begun['note']}; waiting for its check")
        has_said_waiting = True
        threading.Event().wait(pause_s)
        submitted_s += pause_s if is_opening else 0
        pause_s = min(pause_s * 1.2, MAX_POLL_S)


def _success(key: str, item: str, work: Json) -> str:
    if work["state"] == "merged":
        return f"{key} is undone, as {item}. {work['check']['text']}"
    where = work["pull_request"] or f"Its revert waits for {work['waits_for']}, and"
    return f"{key} is not undone yet. {where} is merged like other work, as {item}."


def _failure(key: str, item: str, work: Json) -> str:
    """Say why nothing has landed, and what to do."""
    check = work["check"] or {"text": "", "output": "", "verdict": ""}
    lines = [f"{key} is not undone. {check['text']}".strip()]
    name = argument(item)
    if work["state"] == "failed":
        lines += (f"| {one}" for one in check["output"].expandtabs().splitlines()[-OUTPUT_LINES:])
        lines.append(f'To give the revert to {work["seat"]}: crewlet answer {name} "Mend it"')
    elif work["state"] == "waiting":
        lines.append(f"To land the revert: crewlet approve {name}")
    else:
        lines.append(f"To see what the revert waits for: crewlet work show {name}")
    lines.append(f"To call it off: crewlet work set {name} --state dropped")
    return "\n".join(map(visible, lines))


def _preview_text(shown: Json) -> str:
    if not shown["merges"]:
        return f"{shown['key']} is undone already.\n"
    lines = [visible(f"{shown['key']}  {shown['title']}")]
    for name, values in _facts(shown):
        lines += (f"{'' if at else name:<12}{visible(one)}" for at, one in enumerate(values))
    return "\n".join(lines) + "\n"


def _facts(shown: Json) -> Iterator[tuple[str, list[str]]]:
    for merge in shown["merges"]:
        heading = f"{merge['commit'][:7]} of {', '.join(merge['items'])}, in {shown['base']}"
        commits = [f"  {one['id'][:7]} {one['subject']}" for one in merge["commits"]]
        yield "reverts", [heading, *_with_rest(commits, merge["commit_count"])]
    yield "files", _with_rest(shown["files"], shown["file_count"])
    later = [f"{x['commit'][:7]} {x['subject']} ({', '.join(x['files'])})" for x in shown["later"]]
    yield "later", _with_rest(later, shown["later_count"]) or ["no other change of these files"]
    work = [f"{one['key']} {one['title']} ({one['why']})" for one in shown["open_work"]]
    yield "open work", _with_rest(work, shown["open_work_count"]) or ["none builds on it"]
    yield "conflicts", shown["conflicts"]
    yield "gone", [f"{shown['base']} no longer has this work"] if shown["is_gone"] else []
    yield "under way", [f"as {shown['under_way']}"] if shown["under_way"] else []


def _with_rest(lines: list[str], count: int) -> list[str]:
    return [*lines, f"and {count - len(lines)} more"] if count > len(lines) else lines
