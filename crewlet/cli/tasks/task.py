"""`crewlet task`: shows, lists, signals, cancels, retries and reschedules tasks that have an id."""

import json
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.history import SECONDS, seconds
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.stdin import text_of
from crewlet.cli.common.table import Column
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.tasks.draft_printer import DraftPrinter
from crewlet.common.task_arguments import (
    LISTABLE_STATES,
    LONGEST_STREAM_S,
    MAX_PAGE,
    MAX_SIGNAL_BYTES,
    MAX_WAIT_S,
    checked_signal,
)
from crewlet.common.wording import argument
from crewlet.errors import NodeRefused

ENDED: Final = ("done", "failed")

DELAYED: Final = (
    Column("due_at", "due (utc)"),
    Column("handle", "seat"),
    Column("id"),
    Column("expires_at", "expires (utc)", spare=2, usual=("",)),
    Column("sender", spare=1, usual=("",)),
    Column("text", free=True),
)

TASKS: Final = (
    Column("id"),
    Column("state"),
    Column("due_at", "due (utc)", spare=1, usual=("",)),
    Column("detail", free=True),
)

STEPS: Final = (
    Column("started_at", "started (utc)"),
    Column("took"),
    Column("name", "finished step", free=True),
)


def seconds_option(
    context: click.Context, option: click.Parameter, text: str | None
) -> float | None:
    """Parse an option's time span, such as `90`, `10m` or `1d`, into seconds."""
    if text is None:
        return None
    span = re.fullmatch(r"([0-9]*\.?[0-9]+)([smhd]?)", text)
    span_s = float(span[1]) * SECONDS[span[2] or "s"] if span else -1.0
    if not 0 <= span_s <= MAX_WAIT_S:
        raise click.BadParameter(f"{text[:64]!r}: write 90, 90s, 10m, 2h or 1d, and at most 30d")
    if not span_s and option.name == "expires_s":
        raise click.BadParameter(f"{text[:64]!r}: the task would never run; write more than 0")
    return span_s


def checked_id(id: str) -> str:
    """Return a task's id, or raise UsageError if it is empty or not printable.

    Bad characters are not replaced as in a text, because two ids could then become one.
    """
    if not id or not id.isprintable():
        raise click.UsageError(f"a task's id is printable text, not {id[:64]!a}")
    return id


@click.command(
    epilog=examples(
        "task show dev refund-7",
        "task show dev refund-7 -o json | jq -r .state",
        "task show dev refund-7 --follow",
        notes="The state is delayed, waiting, running, done or failed. A running task may wait\n"
        "for a signal, a time, a person, a run or a colleague. Exit code 3: the state is unknown.\n"
        "With --follow, a pipe gets only the answer, and exit code 1 says that the task failed.",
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
    """Show a task's state, steps, and progress or result.

    ID is the one that `crewlet send --id` or a program gave the task.
    """
    if not follow:
        _print_status("task.show", handle, id, data, out)
    elif out.format != "table":
        out.stream(map(encode, _pieces(handle, id, data)), ())
    elif sys.stdout.isatty():
        _print_words(_pieces(handle, id, data), out)
    else:
        _print_answer(_pieces(handle, id, data))


def _pieces(handle: str, id: str, data: Path) -> Iterator[dict[str, Any]]:
    """Yield the pieces of a task's stream, through its `end`.

    Raises Failed after that if the task is not done, and also if the node stops before.
    """
    args = {"handle": handle, "id": checked_id(id), "timeout_s": LONGEST_STREAM_S}
    for piece in filter(None, map(json.loads, ask(data, "task.stream", args, follow=True))):
        yield piece
        if piece["kind"] == "end":
            return _refuse_unless_done(piece["status"])
    raise Failed(f"the node stopped before {visible(id)} had ended; the task is still stored")


def _refuse_unless_done(status: Mapping[str, Any]) -> None:
    _refuse_unknown(status)
    if status["state"] != "done":
        why = status["reason"] or status["outcome"]
        raise Failed(f"{visible(status['id'])} has failed: {visible_lines(why)}")


def _print_answer(pieces: Iterator[dict[str, Any]]) -> None:
    """Print only the final answer, for a pipe: a draft could not be taken back there."""
    (answer,) = [piece["text"] for piece in pieces if piece["kind"] == "end"]
    if answer:
        sink.write_text(answer.removesuffix("\n") + "\n")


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


@click.command(
    epilog=examples(
        "task retry dev refund-7",
        notes="A repeat changes nothing. Exit code 3: the id is unknown, or the task has failed\n"
        "without a dead letter.",
    )
)
@click.argument("handle")
@click.argument("id")
@remote_options
def retry(handle: str, id: str, data: Path, out: Output) -> None:
    """Run a task's dead letter again, under the same id."""
    status = _print_status("task.retry", handle, id, data, out)
    if status["note"] and status["state"] == "failed":
        raise Failed(f"{visible(id)} is not retried: {status['note']}", REFUSED)


@click.command(
    epilog=examples(
        "task reschedule dev reminder-7 --delay 2h",
        "task reschedule dev reminder-7 --delay 0",
        notes="Its expiry moves with it. Exit code 3: the id is unknown, or the task is not\n"
        "delayed any more.",
    )
)
@click.argument("handle")
@click.argument("id")
@click.option(
    "--delay",
    "delay_s",
    metavar="TIME",
    required=True,
    callback=seconds_option,
    help="The task is due this long from now: 0, 90s, 10m, 2h or 1d, at most 30d.",
)
@remote_options
def reschedule(handle: str, id: str, delay_s: float, data: Path, out: Output) -> None:
    """Give a delayed task another time."""
    status = _print_status("task.reschedule", handle, id, data, out, delay_s=delay_s)
    if status["note"]:
        raise Failed(f"{visible(id)} is not moved: {status['note']}", REFUSED)


@click.command(
    epilog=examples(
        "task signal support refund-7 manager yes",
        """task signal support refund-7 amount --json '{"usd": 450}'""",
        "task signal support refund-7 code - < code.txt",
        notes="Only the first signal of a name counts. Exit code 3: this one does not, or the\n"
        "task is unknown, has ended or is cancelled.",
    )
)
@click.argument("handle")
@click.argument("id")
@click.argument("name")
@click.argument("value")
@click.option("--json", "is_json", is_flag=True, help="Read VALUE as JSON, and not as a text.")
@remote_options
def signal(
    handle: str, id: str, name: str, value: str, is_json: bool, data: Path, out: Output
) -> None:
    """Give a value to a task's `turn.wait(NAME)`, however early.

    With `-`, VALUE is read from standard input, without its last line break.
    """
    if value == "-":
        read = sys.stdin.buffer.read(MAX_SIGNAL_BYTES + 1)
        if len(read) > MAX_SIGNAL_BYTES:
            raise click.UsageError(f"a signal's value has at most {MAX_SIGNAL_BYTES} bytes")
        value = text_of(read).removesuffix("\n").removesuffix("\r")
    try:
        sent = msgspec.json.decode(value) if is_json else value
        checked_signal(name, sent)
    except UnicodeError:
        raise click.UsageError("VALUE is not UTF-8") from None
    except (msgspec.MsgspecError, RecursionError) as error:
        why = f"VALUE is not JSON ({error}); leave out --json to send a text"
        raise click.UsageError(why) from None
    except NodeRefused as error:
        raise click.UsageError(str(error)) from None
    status = _print_status("task.signal", handle, id, data, out, name=name, value=sent)
    if status["note"]:
        raise Failed(f"the signal {visible(name)} does not count: {status['note']}", REFUSED)


def _print_status(
    verb: str, handle: str, id: str, data: Path, out: Output, **more: object
) -> dict[str, Any]:
    """Send `verb` for one task, and print and return its status. Raises Failed if it is unknown."""
    (row,) = ask(data, verb, {"handle": handle, "id": checked_id(id), **more})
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
    fields = _readable(status)
    steps = fields.pop("steps", ())
    fields.pop("waits", None)  # `progress` has them in words
    out.one(encode({name: value for name, value in fields.items() if value}))
    if steps:
        click.echo()
        out.rows((encode(_readable_step(step)) for step in steps), STEPS)


def _readable_step(step: Mapping[str, Any]) -> dict[str, Any]:
    return {
        **step,
        "started_at": f"{step['started_at'][:19]}Z",
        "took": seconds(step["duration_s"]),
        "name": step["name"] if step["kind"] == "step" else f"{step['name']} ({step['kind']})",
    }


def _readable(row: Mapping[str, Any]) -> dict[str, Any]:
    times = (name for name in ("due_at", "expires_at") if row.get(name))
    return {**row, **{name: f"{row[name][:19]}Z" for name in times}}


@click.command(
    epilog=examples(
        "task ls",
        "task ls dev --state all",
        "task ls dev --state failed -o jsonl | jq -r .id | xargs -n1 crewlet task retry dev",
        notes="The failed tasks are the dead letters. They come first, then the running and\n"
        "waiting ones in the order of the inbox, and then the delayed ones.",
    )
)
@click.argument("handle", required=False, default="")
@click.option(
    "--state",
    type=click.Choice([*LISTABLE_STATES, "all"]),
    help="List a page of one seat's tasks in this state.",
)
@click.option(
    "--limit", type=click.IntRange(1, MAX_PAGE), help="The most tasks of a page; by default 100."
)
@click.option("--after", metavar="ID", default="", help="The last id of the page before.")
@remote_options
def ls(
    handle: str, state: str | None, limit: int | None, after: str, data: Path, out: Output
) -> None:
    """List the delayed tasks, or a seat's tasks by state."""
    if state is None and (limit or after):
        raise click.UsageError("--limit and --after need --state, such as `--state all`")
    if state is None:
        _print_rows(ask(data, "task.delayed", {"handle": handle}), DELAYED, out)
        if handle and out.format == "table":
            _point_to_other_states(handle, data)
        return
    if not handle:
        example = f"crewlet task ls HANDLE --state {argument(state)}"
        raise click.UsageError(f"--state needs a seat: `{example}`")
    limit = limit or 100
    page = {"handle": handle, "state": "" if state == "all" else state, "limit": limit}
    rows = list(ask(data, "task.ls", page | {"after": after and checked_id(after)}))
    _print_rows(rows, TASKS, out)
    if out.format == "table" and len(rows) == limit:
        last = argument(json.loads(rows[-1])["id"])
        click.echo(f"There may be more: add --after {visible(last)}", err=True)


def _point_to_other_states(handle: str, data: Path) -> None:
    """Say so if the seat also has tasks that are not delayed, which the table leaves out."""
    first = map(json.loads, ask(data, "task.ls", {"handle": handle, "state": "", "limit": 1}))
    if any(row["state"] != "delayed" for row in list(first)):
        way = f"`crewlet task ls {argument(handle)} --state all` lists them"
        click.echo(f"Only delayed tasks are shown, and {handle} has others: {way}", err=True)


def _print_rows(rows: Iterable[bytes], columns: Sequence[Column], out: Output) -> None:
    if out.format == "table":
        rows = (encode(_with_detail(_readable(json.loads(row)))) for row in rows)
    out.rows(rows, columns)


def _with_detail(row: dict[str, Any]) -> dict[str, Any]:
    return row | {"detail": row.get("waits_for") or row.get("progress") or row.get("reason", "")}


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
        if tasks := list(_tasks_named(id, data)):
            ways = [
                f"that of {handle} has ended"
                if state in ENDED
                else f"`crewlet task cancel {handle} {argument(id)}` cancels it"
                for handle, state in tasks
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


task = OrderedGroup(
    "task",
    help="Tasks that have an id.",
    commands=[show, ls, signal, cancel, retry, reschedule, progress],
)
