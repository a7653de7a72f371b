"""`crewlet events`: searches past events and follows new ones. `crewlet event show`."""

import json
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from crewlet.cli.common import history
from crewlet.cli.common.exits import PARTIAL, Failed
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import Column
from crewlet.cli.common.terminal import visible

EPILOG = """\b
Examples:
  crewlet events                                 the last 20
  crewlet events --seat dev --since 1h           what happened to one seat
  crewlet events --failed --text timeout         failures that mention a timeout
  crewlet events --follow                        from now on, until Ctrl-C or the node's stop
  crewlet events --follow --type 'agent_turn_*'  matching types only
  crewlet events --follow -o jsonl | jq .type
\b
If a node's events are missing, the command names the node and exits with 4.
With --follow, the command exits with 0 when the node stops or the output is closed.
"""

COLUMNS: Final = (
    Column("timestamp", "time", least=27),
    Column("type", least=22),
    Column("source", least=12),
    Column("id", least=36),
    Column("summary", free=True),
)
TERMINAL_COLUMNS: Final = (Column("second", "time (utc)", least=14), COLUMNS[1], COLUMNS[4])

MAX_EVENTS: Final = 10_000
"""The most past events that one command prints."""

CATEGORIES: Final = (
    "lifecycle",
    "task",
    "a2a",
    "decision",
    "notification",
    "learning",
    "system",
    "webhook",
)
"""A copy of `crewlet.events.types.CATEGORIES`. That module is too slow to import here."""

NO_HEAD: Final = {"cursor": "", "coverage": {"nodes": [], "complete": True}}
"""A search sends its cursor and coverage in a first row, the head. This replaces a missing one."""

BROKER_ONLY_ARGS: Final = frozenset({"follow", "last", "type", "seat", "since"})
"""With only these arguments, `--follow` reads the broker alone and waits for no other node."""


@click.command(epilog=EPILOG)
@click.option("-f", "--follow", is_flag=True, help="Keep printing new events.")
@click.option(
    "-n",
    "--last",
    type=click.IntRange(0, MAX_EVENTS),
    metavar="N",
    help="Number of past events; default 20, all with --since, else 0 with --follow.",
)
@click.option("--type", default="*", metavar="GLOB", help="Only the types that match.")
@click.option("--category", type=click.Choice(CATEGORIES), help="Only this category.")
@click.option("--seat", metavar="HANDLE", help="Only events about this seat.")
@click.option("--conversation", metavar="KEY", help="Only events of this conversation.")
@click.option("--turn", metavar="ID", help="Only events of this turn.")
@click.option("--trace", metavar="ID", help="Only events of this trace.")
@click.option("--text", metavar="TEXT", help="Search the summary, type and conversation.")
@click.option("--failed", is_flag=True, help="Only failures.")
@history.window_options("events")
@click.option("--cursor", metavar="CURSOR", help="Continue with older events; '' starts paging.")
@remote_options
def events(follow: bool, last: int | None, data: Path, out: Output, **filters: Any) -> None:
    """Search the events of the whole fleet, and follow new ones.

    Events are only a record; reading them does not affect any mailbox.
    """
    if follow and (filters["cursor"] or filters["until"]):
        raise click.UsageError("--follow shows new events; leave out --cursor and --until")
    if last is None:
        last = MAX_EVENTS if filters["since"] else 0 if follow else 20
    args = {**history.given(filters), "follow": follow, "last": last}
    if follow and sys.stderr.isatty():
        (status,) = map(json.loads, ask(data, "status"))
        company = visible(status["company"])
        click.echo(f"crewlet: following the events of {company}; Ctrl-C stops", err=True)
    head, rows = _search(data, args, follow=follow)
    if follow and (missing := history.missing(head["coverage"])):
        click.echo(f"crewlet: {visible(missing)}", err=True)
    columns = TERMINAL_COLUMNS if sys.stdout.isatty() else COLUMNS
    shown = out.stream(map(_table_row, rows) if out.format == "table" else rows, columns)
    if not shown and out.format == "table" and last and not head["cursor"]:
        click.echo("crewlet: no matching event is stored", err=True)
    if not follow:
        # A script that got all the events that it asked for needs no hint about older ones.
        is_paging = "cursor" in args
        may_be_cut_short = shown < last or shown == MAX_EVENTS
        if is_paging or may_be_cut_short or sys.stderr.isatty():
            history.say_cursor(head["cursor"], "events")
        history.check_complete(head["coverage"])


def _search(
    data: Path, args: Mapping[str, object], *, follow: bool
) -> tuple[Mapping[str, Any], Iterator[bytes]]:
    """Return the head (see NO_HEAD) and the events, each as JSON."""
    if follow and set(args) <= BROKER_ONLY_ARGS:
        return NO_HEAD, ask(data, "events", args, follow=follow)
    rows = ask(data, "history.search", args, follow=follow)
    return json.loads(next(rows, b"null")) or NO_HEAD, rows


@click.command("show", epilog=examples("event show 5f0c1e2a-7b1d-4c55-9a0e-3d6f8b2c4e71"))
@click.argument("id")
@remote_options
def show(id: str, data: Path, out: Output) -> None:
    """Show one event with its payload."""
    row, answer = history.read(data, "event", {"id": id})
    if answer["event"] is not None:
        out.one(bytes(msgspec.json.decode(row, type=dict[str, msgspec.Raw])["event"]))
    elif answer["row"] is not None:
        out.one(encode(answer["row"]))
        raise Failed("the payload is too large to send between processes", PARTIAL)
    history.check_complete(answer["coverage"])


event = OrderedGroup("event", help="One recorded event.", commands=[show])
event.listing = events


def _table_row(row: bytes) -> bytes:
    """Return the table columns of an event, including its summary."""
    from crewlet.cli.records.event_text import describe
    from crewlet.errors import CorruptEvent
    from crewlet.events import decode

    try:
        event = decode(row)
    except CorruptEvent:
        return row
    return encode(
        {
            "timestamp": event.timestamp,
            "second": f"{event.timestamp:%m-%d %H:%M:%S}",
            "type": event.type,
            "source": event.source,
            "id": event.id,
            "summary": describe(event),
        }
    )
