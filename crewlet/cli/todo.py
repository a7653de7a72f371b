"""`crewlet todo`, `approve` and `refuse`: what waits for a person, and the answers to it."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.exits import REFUSED, Failed
from crewlet.cli.node_client import UnknownVerb, ask
from crewlet.cli.options import examples, remote_options
from crewlet.cli.output import Output, encode, note
from crewlet.cli.remote_command import DONE
from crewlet.cli.table import Column, Row
from crewlet.cli.terminal import visible
from crewlet.cli.todo_items import item_rows

EXAMPLE: Final = "approval-3f9c2a71d0"


def _with_subject(row: Row) -> Row:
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
    """Say yes to a request that `crewlet todo` lists."""
    _answer(id, "yes", data, out)


@click.command(epilog=examples(f"refuse {EXAMPLE}", f'refuse {EXAMPLE} "Ask Kim first"'))
@click.argument("id")
@click.argument("reason", required=False)
@remote_options
def refuse(id: str, reason: str | None, data: Path, out: Output) -> None:
    """Say no to a request that `crewlet todo` lists."""
    _answer(id, f"no: {reason}" if reason else "no", data, out)


def _answer(id: str, text: str, data: Path, out: Output) -> None:
    rows: list[dict[str, Any]] = [json.loads(row) for row in ask(data, "todo")]
    seats = [row["handle"] for row in rows if row["id"] == id and row["kind"] != "failed"]
    if not seats:
        raise Failed(f"no request {id[:64]!r} waits for an answer; see `crewlet todo`", REFUSED)
    if lesson := next((row for row in rows if (row["id"], row["kind"]) == (id, "lesson")), None):
        verb = "lesson.accept" if text == "yes" else "lesson.reject"
        out.rows(ask(data, verb, {"id": id, "version": lesson["version"]}), DONE)
        return
    if len(seats) > 1:
        raise Failed("several seats have this id; use `crewlet run answer HANDLE ID`", REFUSED)
    out.rows(ask(data, "run.answer", {"handle": seats[0], "run_id": id, "text": text}), DONE)
