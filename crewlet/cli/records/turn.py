"""`crewlet turn`: lists the fleet's turns, and draws, follows or stops one."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import history
from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import ITEM_KEY, examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.remote_command import DONE
from crewlet.cli.common.table import Column
from crewlet.cli.common.transcript import entries_of, entry_text
from crewlet.cli.records.turn_tree import drawn
from crewlet.cli.tasks.task import advice_for
from crewlet.common.display_names import word
from crewlet.common.wording import argument

EXAMPLE: Final = "5f0c1e2a-7b1d-4c55-9a0e-3d6f8b2c4e71"

LS_EPILOG: Final = """\b
Examples:
  crewlet turn ls --seat dev --since 1h
  crewlet turn ls --failed -o json
"""

COLUMNS: Final = (
    Column("started", "started (utc)"),
    Column("id", "turn"),
    Column("seat"),
    Column("outcome"),
    Column("took", spare=1),
    Column("tokens", spare=2),
    Column("usd", spare=3),
    Column("about", free=True),
)


@click.command(epilog=LS_EPILOG)
@click.option("--seat", metavar="HANDLE", help="Only the turns of this seat.")
@click.option("--conversation", metavar="KEY", help="Only the turns of this conversation.")
@click.option("--failed", is_flag=True, help="Only turns that failed.")
@history.window_options("turns")
@click.option(
    "-n", "--last", "limit", type=click.IntRange(1, 500), default=20, help="Turns on a page."
)
@click.option("--cursor", metavar="CURSOR", help="Continue with older turns.")
@remote_options
def ls(data: Path, out: Output, **args: Any) -> None:
    """List the turns of the whole fleet, the latest first."""
    _, page = history.read(data, "turns", args)
    rows = map(_table_row, page["rows"]) if out.format == "table" else page["rows"]
    out.rows(map(encode, rows), COLUMNS)
    history.say_cursor(page["cursor"], "turns")
    history.check_complete(page["coverage"])


def _table_row(row: Mapping[str, Any]) -> Mapping[str, object]:
    conversation = "" if row["conversation"].startswith("event:") else row["conversation"]
    return {
        **row,
        "started": row["started_at"][5:19].replace("T", " "),
        "outcome": word("outcome", row["outcome"]),
        "took": history.seconds(row["duration_s"]),
        "tokens": f"{row['tokens']:,}" if row["tokens"] else "",
        "usd": history.dollars(row["spend"]),
        "about": row["reason"] or row["work_item"] or conversation or row["woken_as"],
    }


@click.command(epilog=examples(f"turn show {EXAMPLE}", f"turn show {EXAMPLE} --follow"))
@click.argument("id")
@click.option(
    "-f",
    "--follow",
    is_flag=True,
    help="Print its transcript, with tool arguments and results, until it ends.",
)
@remote_options
def show(id: str, follow: bool, data: Path, out: Output) -> None:
    """Draw a turn as a tree, with its times and tokens."""
    if follow:
        _follow(id, data, out)
        return
    row, answer = history.read(data, "turn", {"id": id})
    if out.format != "table":
        out.one(row)
    elif answer["summary"] is not None:
        sink.write_text(drawn(answer))
    history.check_complete(answer["coverage"])


def _follow(id: str, data: Path, out: Output) -> None:
    entries = entries_of(data, id)
    if out.format != "table":
        out.stream(map(encode, entries), ())
        return
    shown = False
    for entry in entries:
        sink.write_text(entry_text(entry))
        shown = True
    if not shown:
        why = "its handler keeps no conversation log, or the log has expired"
        click.echo(f"crewlet: this turn has no transcript: {why}", err=True)


@click.command(epilog=examples("turn stop ENG-4", f"turn stop {EXAMPLE}"))
@click.argument("id")
@remote_options
def stop(id: str, data: Path, out: Output) -> None:
    """Stop a running turn. Its seat goes on with other messages.

    ID is the turn's id, or the key of an item to stop each turn on it. The item then rests until
    a person comments on it or changes it. For a task's id, use `crewlet task cancel`.
    """
    key = id.upper()
    try:
        turns = _running_on(key, data) if ITEM_KEY.fullmatch(key) else [_summary_of(id, data)]
    except Failed:
        if advice := advice_for(id, data):
            raise Failed(advice, REFUSED) from None
        raise
    stops = ({"handle": turn["seat"], "turn_id": turn["id"]} for turn in turns)
    out.rows([row for args in stops for row in ask(data, "turn.stop", args)], DONE)


def _summary_of(id: str, data: Path) -> Mapping[str, Any]:
    _, answer = history.read(data, "turn", {"id": id})
    if answer["summary"] is None:
        history.check_complete(answer["coverage"])
    return dict(answer["summary"])


def _running_on(key: str, data: Path) -> list[Mapping[str, Any]]:
    """Return the running turns on the item `key`. Raises Failed if there is none.

    Only a seat's latest turn counts, because a crash leaves an older one without an end.
    """
    _, page = history.read(data, "turns", {"conversation": f"tracker:{key}"})
    latest = {turn["seat"]: turn for turn in reversed(page["rows"])}
    running = [turn for turn in latest.values() if turn["outcome"] == "running"]
    if not running:
        history.check_complete(page["coverage"])
        _check_item(key, data)
        way = f"to call it off, run `crewlet work set {argument(key)} --state dropped`"
        raise Failed(f"no turn is running on {key}; {way}", REFUSED)
    return running


def _check_item(key: str, data: Path) -> None:
    """Raise Failed if the item cannot be read, as when its key is misspelt."""
    try:
        list(ask(data, "state.read", {"verb": "work.show", "args": {"key": key, "comments": 1}}))
    except Failed:
        raise Failed(f"no turn is running on {key}, and no such item was found", REFUSED) from None


turn = OrderedGroup("turn", help="Past and running turns.", commands=[ls, show, stop])
