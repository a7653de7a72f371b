"""`crewlet todo`, `approve` and `refuse`: what waits for a person, and the answers to it."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli import stdout as sink
from crewlet.cli.exits import REFUSED, USAGE, Failed
from crewlet.cli.node_client import UnknownVerb, ask
from crewlet.cli.options import examples, remote_options
from crewlet.cli.output import Output, encode, note
from crewlet.cli.remote_command import DONE
from crewlet.cli.state import StateCall
from crewlet.cli.table import Column, Row
from crewlet.cli.terminal import visible
from crewlet.cli.todo_items import item_rows
from crewlet.cli.work_code import branches_of
from crewlet.features.approvals.code import publication_of

EXAMPLE: Final = "approval-3f9c2a71d0"


def _with_subject(row: Row) -> Row:
    if asked := publication_of(row["tool"], row.get("arguments", "")):
        return {**row, "about": asked.action}
    call = row["tool"] and f"{row['tool']} {row['arguments']}"
    return {**row, "about": call or row.get("question") or row["text"]}


_COLUMNS: Final = (
    *(Column("id"), Column("kind"), Column("handle", "seat")),
    *(Column("conversation", spare=1), Column("about", free=True)),
)


@click.command(epilog=examples("todo", "todo --person ada -o json"))
@click.option("--person", metavar="HANDLE", help="Whose items; default: yours, or else all.")
@remote_options
def todo(person: str | None, data: Path, out: Output) -> None:
    """List all that waits for a person, as the inbox does.

    `approve` and `refuse` settle an approval, a lesson or a loop, `run answer` a question, and
    `dlq replay` tries failed work again. `why` explains a held seat, `alarms` has the way out of
    an alarm, and `work show` prints an item. `report` names the command for each row.
    """
    rows = needs(data, person)
    out.rows(map(encode, map(_with_subject, rows) if out.format == "table" else rows), _COLUMNS)
    # Below the table, which would cut them.
    for row in rows if out.format == "table" else ():
        if asked := publication_of(row["tool"], row.get("arguments", "")):
            lines = [f"crewlet work diff {row['id']}", *(f"  {one}" for one in asked.lines())]
            sink.write_text("\n".join(["", *map(visible, lines), ""]))


def needs(data: Path, person: str | None = None) -> list[dict[str, Any]]:
    """Return the rows of the inbox, and print a note for what they lack."""
    try:
        (report,) = map(json.loads, ask(data, "report", {"person": person or "", "history": False}))
    except UnknownVerb:  # the node has not been restarted since an upgrade
        return [*map(json.loads, ask(data, "todo")), *item_rows(data, person)]
    missing = report["coverage"]["missing"]
    if "requests" in missing:
        raise Failed(visible(missing["requests"]))
    for part, reason in missing.items():
        note(visible(f"the {part} are missing: {reason}"))
    if report["coverage"]["omitted"]:
        note("some items may be left out; `crewlet work ls` has all")
    return list(report["needs_you"])


@click.command(epilog=examples(f"approve {EXAMPLE}"))
@click.argument("id")
@remote_options
def approve(id: str, data: Path, out: Output) -> None:
    """Say yes to a request that `crewlet todo` lists, or accept an item in review."""
    _answer(id, "yes", data, out)


@click.command(epilog=examples(f"refuse {EXAMPLE}", f'refuse {EXAMPLE} "Ask Kim first"'))
@click.argument("id")
@click.argument("reason", required=False)
@remote_options
def refuse(id: str, reason: str | None, data: Path, out: Output) -> None:
    """Say no to a request that `crewlet todo` lists.

    With a reason, a merge or an item in review goes back to its agent."""
    _answer(id, f"no: {reason}" if reason else "no", data, out)


def _answer(id: str, text: str, data: Path, out: Output) -> None:
    rows: list[dict[str, Any]] = [json.loads(row) for row in ask(data, "todo")]
    seats = [row["handle"] for row in rows if row["id"] == id and row["kind"] != "failed"]
    if not seats and re.fullmatch(r"[A-Z][A-Z0-9_]*-[0-9]+", id):
        _review(id, text, data, out)
        return
    if not seats:
        raise Failed(f"no request {id[:64]!r} waits for an answer; see `crewlet todo`", REFUSED)
    if lesson := next((row for row in rows if (row["id"], row["kind"]) == (id, "lesson")), None):
        verb = "lesson.accept" if text == "yes" else "lesson.reject"
        out.rows(ask(data, verb, {"id": id, "version": lesson["version"]}), DONE)
        return
    if len(seats) > 1:
        raise Failed("several seats have this id; use `crewlet run answer HANDLE ID`", REFUSED)
    out.rows(ask(data, "run.answer", {"handle": seats[0], "run_id": id, "text": text}), DONE)


def _review(key: str, text: str, data: Path, out: Output) -> None:
    """Accept an item in review, or send it back."""
    call = StateCall(data, True, {})
    item = call.read("work.show", {"key": key, "comments": 1})
    if item["state"] != "review":
        raise Failed(f"{key} is not in review, but {item['state']}; see `crewlet todo`", REFUSED)
    for work in branches_of(data, key):
        if work["request"] and text != "yes":
            _answer(work["request"], text, data, out)
            return
        if work["request"]:  # its id stands for one commit, and the item's key does not
            way = f"`crewlet approve {work['request']}` merges {work['head'][:7]}"
            raise Failed(f"a merge waits for {key}: {way}", REFUSED)
        is_merged = (work["check"] or {}).get("verdict") == "merged"
        if text == "yes" and work["merges"] and work["files"] and not is_merged:
            way = f"send it back to be asked again, or run `crewlet work set {key} --state done`"
            raise Failed(f"the work on {key} is not merged, and no merge waits; {way}", REFUSED)
    if text == "no":
        raise Failed(f'say what must change: crewlet refuse {key} "REASON"', USAGE)
    back = {"state": "doing", "comment": text.removeprefix("no: ")}
    change = {"state": "done"} if text == "yes" else back
    call("work.set", {"key": key, "if_match": item["version"], **change})
    said = "accepted" if text == "yes" else "sent back"
    out.rows([encode({"target": key, "node": "", "changed": True, "note": said})], DONE)
