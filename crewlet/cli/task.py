"""`crewlet task`: shows or cancels a task that has an id, and lists the delayed ones."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.draft_printer import DraftPrinter
from crewlet.cli.exits import REFUSED, Failed
from crewlet.cli.groups import OrderedGroup
from crewlet.cli.node_client import ask
from crewlet.cli.options import examples, remote_options
from crewlet.cli.output import Output, encode
from crewlet.cli.table import Column
from crewlet.cli.terminal import visible
from crewlet.task_arguments import MAX_WAIT_S
from crewlet.wording import argument

ENDED: Final = ("done", "failed")

DELAYED: Final = (
    Column("due_at", "due (utc)"),
    Column("handle", "seat"),
    Column("id"),
    Column("expires_at", "expires (utc)", spare=2, usual=("",)),
    Column("sender", spare=1, usual=("",)),
    Column("text", free=True),
)


def checked_id(id: str) -> str:
    """Unlike a text, an id cannot be repaired: two ids could become one."""
    if not id or not id.isprintable():
        raise click.UsageError(f"a task's id is printable text, not {id[:64]!a}")
    return id


@click.command(
    epilog=examples(
        "task show dev refund-7",
        "task show dev refund-7 -o json | jq -r .state",
        "task show dev refund-7 --follow",
        notes="The state is delayed, waiting, running, done or failed. A running task may wait\n"
        "for a person, a run or a colleague. Exit code 3: the state is unknown.",
    )
)
@click.argument("handle")
@click.argument("id")
@click.option(
    "--follow",
    "-f",
    is_flag=True,
    help="Print the words as they come, until the task ends. In JSON, each piece is a row.",
)
@remote_options
def show(handle: str, id: str, follow: bool, data: Path, out: Output) -> None:
    """Show the state of a task, and its progress or its result.

    ID is the one that `crewlet send --id` or a program gave the task.
    """
    if not follow:
        _print_status("task.show", handle, id, data, out)
    elif out.format == "table":
        _print_words(_pieces(handle, id, data), out)
    else:
        out.stream(map(encode, _pieces(handle, id, data)), ())


def _pieces(handle: str, id: str, data: Path) -> Iterator[dict[str, Any]]:
    """Raises Failed after the end of an unknown task, and if the node stops."""
    args = {"handle": handle, "id": checked_id(id), "timeout_s": 10 * MAX_WAIT_S}
    for piece in filter(None, map(json.loads, ask(data, "task.stream", args, follow=True))):
        yield piece
        if piece["kind"] == "end":
            return _refuse_unknown(piece["status"])
    raise Failed(f"the node stopped before {visible(id)} had ended; the task is still stored")


def _print_words(pieces: Iterator[dict[str, Any]], out: Output) -> None:
    draft = DraftPrinter()
    try:
        for piece in pieces:
            if piece["kind"] != "end":
                draft.add(piece)
    except Failed:
        draft.end_line()
        raise
    draft.finish(piece["text"])
    _print_fields(piece["status"] | {"answer": None}, out)


@click.command(
    epilog=examples(
        "task cancel dev refund-7",
        notes="A task that has ended stays as it is. Exit code 3: the id is unknown, or the\n"
        "task goes on because its turn also serves other tasks.",
    )
)
@click.argument("handle")
@click.argument("id")
@remote_options
def cancel(handle: str, id: str, data: Path, out: Output) -> None:
    """Cancel a task: it never starts, or its turn is stopped.

    The state is `running` until the handler has stopped. If the handler finishes all the same, the
    task keeps its answer.
    """
    status = _print_status("task.cancel", handle, id, data, out)
    if status["note"] and status["state"] not in ENDED:
        way = f"`crewlet turn ls --seat {handle}` lists that turn, which `crewlet turn stop` stops"
        raise Failed(f"{visible(id)} is not cancelled: {status['note']}; {way}", REFUSED)


def _print_status(verb: str, handle: str, id: str, data: Path, out: Output) -> dict[str, Any]:
    (row,) = ask(data, verb, {"handle": handle, "id": checked_id(id)})
    status: dict[str, Any] = json.loads(row)
    if out.format != "table":
        out.one(row)
    _refuse_unknown(status)
    if out.format == "table":
        _print_fields(status, out)
    return status


def _refuse_unknown(status: Mapping[str, Any]) -> None:
    if status["state"] == "unknown":
        what = f"{status['handle']} has no task {status['id']!r}"
        raise Failed(f"{what}; an id is kept for seven days", REFUSED)


def _print_fields(status: Mapping[str, Any], out: Output) -> None:
    out.one(encode({name: value for name, value in _readable(status).items() if value}))


def _readable(row: Mapping[str, Any]) -> dict[str, Any]:
    times = (name for name in ("due_at", "expires_at") if row.get(name))
    return {**row, **{name: f"{row[name][:19]}Z" for name in times}}


@click.command(epilog=examples("task ls", "task ls dev -o json"))
@click.argument("handle", required=False, default="")
@remote_options
def ls(handle: str, data: Path, out: Output) -> None:
    """List the delayed tasks, the next one first.

    A task that is due is in its seat's inbox, which `crewlet inbox peek` shows.
    """
    rows = ask(data, "task.delayed", {"handle": handle})
    if out.format == "table":
        rows = (encode(_readable(json.loads(row))) for row in rows)
    out.rows(rows, DELAYED)


@click.command(epilog=examples('task progress "3 of 8 pages"'))
@click.argument("text")
@click.option(
    "--turn",
    envvar="CREWLET_TURN_ID",
    default="",
    show_envvar=True,
    metavar="ID",
    help="The turn; a command handler has it in its environment.",
)
@remote_options
def progress(text: str, turn: str, data: Path, out: Output) -> None:
    """Report a task's progress from inside its turn.

    It prints nothing, because a command handler's output is its answer.
    """
    if not turn:
        raise click.UsageError("only a turn has progress: run this in a handler, or give --turn")
    text = text.encode("utf-8", "replace").decode()
    list(ask(data, "task.progress", {"turn_id": turn, "text": text}))


def advice_for(id: str, data: Path) -> str:
    """Say what to do if this is the id of a task of any seat; else return ''."""
    with suppress(Failed):  # it must not replace the error that it adds to
        if found := list(_tasks_named(id, data)):
            ways = [
                f"that of {handle} has ended"
                if state in ENDED
                else f"`crewlet task cancel {handle} {argument(id)}` cancels it"
                for handle, state in found
            ]
            return f"{id!r} is the id of a task, not of a turn: {'; '.join(ways)}"
    return ""


def _tasks_named(id: str, data: Path) -> Iterator[tuple[str, str]]:
    """Yield the seat and the state of each task with this id."""
    if not id.isprintable():
        return
    (company,) = map(json.loads, ask(data, "company.show"))
    for seat in (one for one in company["seats"] if one["kind"] == "agent"):
        (status,) = map(json.loads, ask(data, "task.show", {"handle": seat["handle"], "id": id}))
        if status["state"] != "unknown":
            yield seat["handle"], status["state"]


task = OrderedGroup("task", help="Tasks that have an id.", commands=[show, cancel, ls, progress])
