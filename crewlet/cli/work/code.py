"""The code of an item in a terminal: its branches in `work show`, and `work diff`."""

import base64
import json
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import PARTIAL, REFUSED, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output, note
from crewlet.cli.common.state import Json
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.work.writes import examples
from crewlet.common.wording import KEEP_AUTOMERGE, argument, counted
from crewlet.turns.runs.publication import publication_of

PASSED_LINES: Final = 5
"""How many last lines of a passed check's output are shown. `-o json` has all."""

_COMMAND: Final = r"crewlet [^`\n]*\b(approval-[0-9a-f]{10})\b[^`\n]*`"
"""A `crewlet` command up to its closing backtick. Group 1 is the id of a request in it."""
_IN_REQUEST: Final = re.compile(rf"^.*`{_COMMAND}.*\n*", re.MULTILINE)
_ABOVE_ANSWER: Final = re.compile(rf"^`[^`\n]*{_COMMAND}$\n*", re.MULTILINE)
"""Both match a line in which the node offers such a command.

`_IN_REQUEST` is for the node's own comment. `_ABOVE_ANSWER` is for a comment with an agent's
answer, where only a line that is all code can be the node's.
"""

_COLOURS: Final = {"+": "green", "-": "red", "@": "cyan"}


def branches_of(data: Path, key: str) -> list[Json]:
    """Return the branches with work for the item `key`. Raises Failed.

    Each is the JSON of a `Work` (`landing.checks.machine.evidence`), with two more fields.
    `request` is the id of the waiting request to merge the branch, or ''. `asked` is true for work
    that a colleague was asked to do for the item; those branches come last.
    """
    branches = [
        {**json.loads(row), "asked": is_asked}
        for is_asked in (False, True)
        for row in ask(data, "workspace.branches", {"key": key, "asked": is_asked})
    ]
    rows = map(json.loads, ask(data, "todo") if branches else ())
    # A request with a `tree` is for a push that has no commit yet.
    merges = {
        (request.branch, request.commit): row["id"]
        for row in rows
        if (request := publication_of(row["tool"], row["arguments"])) and not request.tree
    }
    return [{**one, "request": merges.get((one["branch"], one["head"]), "")} for one in branches]


def drop_ended_commands(data: Path, item: Json) -> None:
    """Remove from the item's comments the commands for requests that have ended. Raises Failed.

    A reader would otherwise try `crewlet approve` with an id that no longer works.
    """
    seats = {one["seat"] for one in item.get("branches", ())}
    # Under a seat's name, a comment with a `turn` has the agent's answer. Any other is the node's.
    offers = [
        (one, _ABOVE_ANSWER if one.get("turn") else _IN_REQUEST)
        for one in item["comments"]
        if one["by"] in seats
    ]
    if not any(offer.search(one["text"]) for one, offer in offers):
        return
    waiting = {json.loads(row)["id"] for row in ask(data, "todo")}
    for one, offer in offers:
        one["text"] = offer.sub(lambda line: line[0] if line[1] in waiting else "", one["text"])


def verdict_on(data: Path, part: Json) -> str:
    """Return the verdict of the check on a child item's latest branch. Raises Failed.

    The result is `not checked` if the check was skipped or the item is done without one, and '' if
    there is no check yet.
    """
    branches = [json.loads(row) for row in ask(data, "workspace.branches", {"key": part["key"]})]
    check = branches[0]["check"] if branches else None
    if branches and branches[0]["state"] == "undone":
        return "undone"
    if check and not check.get("skipped"):
        return str(check["verdict"])
    return "not checked" if check or part["state"] == "done" else ""


def branch_facts(
    key: str, work: Json, *, has_automerge: bool = False
) -> Iterator[tuple[str, list[str]]]:
    """Yield the labels and lines with which `work show` prints one branch of the item `key`."""
    is_asked = work.get("asked")
    yield "branch", [work["branch"], *([f"asked of {work['seat']}"] if is_asked else [])]
    commits = [f"{one['id'][:7]} {one['subject']}" for one in work["commits"]]
    yield "commits", _with_rest(commits, work["commit_count"])
    yield "files", file_lines(work)
    yield "not pushed", [work["unpushed"]]
    if check := work["check"]:
        lines = check["output"].expandtabs().splitlines()
        if check["verdict"] != "failed" and not check.get("doubt") and len(lines) > PASSED_LINES:
            lines = ["...", *lines[-PASSED_LINES:]]
        yield "check", [check["text"], *(f"| {line}" for line in lines)]
        yield "changes", quoted_lines(check.get("quotes", ()))
    if url := work.get("pull_request"):
        yield "pull", [url]
    if work.get("state") == "submitted":
        yield "waits for", [work["waits_for"]]
    yield "reason", [work.get("reason", "")]
    command = f"crewlet work diff {argument(work['request'] or key)}"
    if is_asked and not work["request"]:  # `work diff KEY` would prefer the item's own branch
        command = f"git diff {work['start'][:12]} {work['head'][:12]}"
    yield "diff", [command] if work["files"] else []
    if work["approved"]:
        yield "merge", ["approved" if url else "approved; the node is merging it"]
    if id := work["request"] or (work.get("mergeable") and argument(key)):
        yield "merge", [f"crewlet approve {id}"]
        yield "send back", [f"crewlet refuse {id} REASON", KEEP_AUTOMERGE if has_automerge else ""]


def quoted_lines(quotes: Iterable[Json]) -> list[str]:
    """Return the changed lines of the protected files that a verdict names."""
    lines = []
    for quote in quotes:
        lines += [f"{quote['path']}:", *(f"  {one.expandtabs(4)}" for one in quote["lines"])]
        if quote["more"]:
            lines.append(f"  and {counted(quote['more'], 'more changed line')}")
    return lines


def file_lines(work: Mapping[str, Any], most: int | None = None) -> list[str]:
    return _with_rest([*map(_file, work["files"][:most])], work["file_count"])


def _file(file: Json) -> str:
    counts = "(binary)" if file["added"] is None else f"+{file['added']} -{file['removed']}"
    return f"{file['path']} {counts}"


def _with_rest(lines: list[str], count: int) -> list[str]:
    """Add a line such as "and 3 more" if `lines` shows fewer than all `count` entries."""
    return [*lines, f"and {count - len(lines)} more"] if count > len(lines) else lines


@click.command("diff", epilog=examples("diff ENG-7", "diff approval-3f9c2a71d0 | git apply"))
@click.argument("key")
@click.option("--parts", is_flag=True, help="Include the parts of a goal that has its own branch.")
@remote_options
def diff(key: str, parts: bool, data: Path, out: Output) -> None:
    """Print the changes of an item, or of a request to push or merge.

    A goal shows the work of its parts together. A pipe gets a patch for `git apply`. The exit
    code is 4 if the diff is beyond its limit."""
    is_terminal = sys.stdout.isatty()
    row = read_diff(data, key, binary=not is_terminal, parts=parts)
    changes = json.loads(row)
    if out.format != "table":
        out.one(row)
    elif is_terminal:
        sink.write_text(for_terminal(changes))
    else:
        sink.write(_patch(changes))
    if cut := what_is_cut(changes):
        raise Failed(cut, PARTIAL)


def read_diff(data: Path, key: str, *, binary: bool = False, parts: bool = False) -> bytes:
    """Return the node's JSON for the diff of an item, or of a request by its id. Raises Failed.

    With `parts`, or if the item has no pushed change of its own, it is the diff of its parts.
    """
    if not parts and (seat := _seat_of(data, key)):
        (row,) = ask(data, "workspace.diff", {"handle": seat, "of": key, "binary": binary})
        return row
    (row,) = ask(data, "workspace.parts_diff", {"key": key, "binary": binary})
    if not json.loads(row)["parts"]:
        raise Failed(visible(f"no pushed change is recorded for {key[:64]}"), REFUSED)
    return row


def _patch(found: Json) -> bytes:
    return b"".join(base64.b64decode(file["patch"]) for file in found["files"])


def for_terminal(found: Json) -> str:
    return "\n".join(
        map(coloured, visible_lines(_patch(found).decode(errors="replace")).split("\n"))
    )


def coloured(line: str) -> str:
    """Colour a line of a diff, if the terminal has colours."""
    return click.style(line, fg=_COLOURS.get(line[:1])) if sink.rich_here() else line


def what_is_cut(found: Json) -> str:
    """Return a message that says how to get the rest of a truncated diff, or '' if it is whole."""
    if not (
        found["more_files"] or found.get("more_parts") or any(f["cut"] for f in found["files"])
    ):
        return ""
    if "parts" in found:
        return "this diff is cut at its limit; run `crewlet work diff` for each part"
    whole = f"git diff {found['start'][:12]} {found['end'][:12]}"
    return f"this diff is cut at its limit; `{whole}` prints all"


def _seat_of(data: Path, key: str) -> str:
    """Return the seat whose branch has the changes of an item or request, or '' if none has."""
    if key.startswith("approval-"):
        seats = [row["handle"] for row in map(json.loads, ask(data, "todo")) if row["id"] == key]
        if not seats:
            raise Failed(f"no request {key[:64]!r} waits; see `crewlet report`", REFUSED)
        return str(seats[0])
    pushed = [one for one in branches_of(data, key) if one["files"]]
    if not pushed:
        return ""
    if len(pushed) > 1:
        note(f"this is the latest branch, {pushed[0]['branch']}; `crewlet work show` lists all")
    return str(pushed[0]["seat"])
