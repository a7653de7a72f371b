"""The code of an item in a terminal: its branches in `work show`, and `work diff`."""

from __future__ import annotations

import base64
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import click

from crewlet.cli import stdout as sink
from crewlet.cli.exits import PARTIAL, REFUSED, Failed
from crewlet.cli.node_client import ask
from crewlet.cli.options import remote_options
from crewlet.cli.output import Output, note
from crewlet.cli.state import Json
from crewlet.cli.terminal import visible, visible_lines
from crewlet.cli.work_write import examples
from crewlet.common.wording import argument
from crewlet.turns.runs.publication import publication_of

PASSED_LINES: Final = 5
"""Of the output of a check that has passed. `-o json` has all."""

_COLOURS: Final = {"+": "green", "-": "red", "@": "cyan"}


def branches_of(data: Path, key: str) -> list[Json]:
    """Each has the id of the `request` that waits to merge it, or ''. Raises Failed.

    Those that colleagues were `asked` for come last."""
    branches = [
        {**json.loads(row), "asked": is_asked}
        for is_asked in (False, True)
        for row in ask(data, "workspace.branches", {"key": key, "asked": is_asked})
    ]
    rows = map(json.loads, ask(data, "todo") if branches else ())
    merges = {
        (asked.branch, asked.commit): row["id"]
        for row in rows
        if (asked := publication_of(row["tool"], row["arguments"])) and not asked.tree
    }
    return [{**one, "request": merges.get((one["branch"], one["head"]), "")} for one in branches]


def verdict_on(data: Path, part: Json) -> str:
    """Raises Failed."""
    branches = [json.loads(row) for row in ask(data, "workspace.branches", {"key": part["key"]})]
    check = branches[0]["check"] if branches else None
    if check and not check.get("skipped"):
        return str(check["verdict"])
    return "not checked" if check or part["state"] == "done" else ""


def branch_facts(key: str, work: Json) -> Iterator[tuple[str, list[str]]]:
    is_asked = work.get("asked")
    yield "branch", [work["branch"], *([f"asked of {work['seat']}"] if is_asked else [])]
    commits = [f"{one['id'][:7]} {one['subject']}" for one in work["commits"]]
    yield "commits", _with_rest(commits, work["commit_count"])
    yield "files", _with_rest([*map(_file, work["files"])], work["file_count"])
    yield "not pushed", [work["unpushed"]]
    if check := work["check"]:
        lines = check["output"].expandtabs().splitlines()
        if check["verdict"] != "failed" and not check.get("doubt") and len(lines) > PASSED_LINES:
            lines = ["...", *lines[-PASSED_LINES:]]
        yield "check", [check["text"], *(f"| {line}" for line in lines)]
    if url := work.get("pull_request"):
        yield "pull", [url]
    if work.get("state") == "submitted":
        yield "waits for", [work["waits_for"]]
    yield "reason", [work.get("reason", "")]
    command = f"crewlet work diff {argument(work['request'] or key)}"
    if is_asked and not work["request"]:  # the key names the item's own branch first
        command = f"git diff {work['start'][:12]} {work['head'][:12]}"
    yield "diff", [command] if work["files"] else []
    if work["approved"]:
        yield "merge", ["approved" if url else "approved; the node is merging it"]
    if id := work["request"] or (work.get("mergeable") and argument(key)):
        yield "merge", [f"crewlet approve {id}"]
        yield "send back", [f"crewlet refuse {id} REASON"]


def _file(file: Json) -> str:
    counts = "(binary)" if file["added"] is None else f"+{file['added']} -{file['removed']}"
    return f"{file['path']} {counts}"


def _with_rest(lines: list[str], count: int) -> list[str]:
    return [*lines, f"and {count - len(lines)} more"] if count > len(lines) else lines


@click.command("diff", epilog=examples("diff ENG-7", "diff approval-3f9c2a71d0 | git apply"))
@click.argument("key")
@remote_options
def diff(key: str, data: Path, out: Output) -> None:
    """Print the changes of an item, or of a request to push or merge.

    A pipe gets a patch for `git apply`. The exit code is 4 if the diff is beyond its limit."""
    is_terminal = sys.stdout.isatty()
    args = {"handle": _seat_of(data, key), "of": key, "binary": not is_terminal}
    (row,) = ask(data, "workspace.diff", args)
    found = json.loads(row)
    patch = b"".join(base64.b64decode(file["patch"]) for file in found["files"])
    if out.format != "table":
        out.one(row)
    elif is_terminal:
        lines = visible_lines(patch.decode(errors="replace")).split("\n")
        if sink.rich_here():
            lines = [click.style(line, fg=_COLOURS.get(line[:1])) for line in lines]
        sink.write_text("\n".join(lines))
    else:
        sink.write(patch)
    if found["more_files"] or any(file["cut"] for file in found["files"]):
        whole = f"git diff {found['start'][:12]} {found['end'][:12]}"
        raise Failed(f"this diff is cut at its limit; `{whole}` prints all", PARTIAL)


def _seat_of(data: Path, key: str) -> str:
    if key.startswith("approval-"):
        seats = [row["handle"] for row in map(json.loads, ask(data, "todo")) if row["id"] == key]
        if not seats:
            raise Failed(f"no request {key[:64]!r} waits; see `crewlet report`", REFUSED)
        return str(seats[0])
    pushed = [one for one in branches_of(data, key) if one["files"]]
    if not pushed:
        raise Failed(visible(f"no pushed change is recorded for {key[:64]}"), REFUSED)
    if len(pushed) > 1:
        note(f"this is the latest branch, {pushed[0]['branch']}; `crewlet work show` lists all")
    return str(pushed[0]["seat"])
