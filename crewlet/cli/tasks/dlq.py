"""`crewlet dlq`: lists, shows, replays and drops dead letters."""

import json
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import click
import msgspec

from crewlet.cli.common import stdout as sink
from crewlet.cli.common import table
from crewlet.cli.common.exits import OK, REFUSED, Failed, of_acts
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.table import Column, columns_of
from crewlet.cli.common.terminal import visible_json

LETTERS: Final = columns_of(
    "id handle topic group deliveries at type event_id size reason",
    free="reason",
    spare="type deliveries event_id size topic group",
)
REPLAYED: Final = columns_of("id event_id message_id replayed note")
DROPPED: Final = columns_of("id dropped note")

GROUP_EPILOG = """\b
A message that was delivered 25 times without success becomes a dead letter. It is kept until
you replay or drop it.
\b
Examples:
  crewlet dlq list
  crewlet dlq show 17
  crewlet dlq replay 17 --dry-run
  crewlet dlq replay --all
"""


@click.group(cls=OrderedGroup, epilog=GROUP_EPILOG)
def dlq() -> None:
    """Dead letters: messages that failed for good."""


@dlq.command("list", epilog=examples("dlq list", "dlq list --limit 1000 -o jsonl"))
@click.option(
    "--limit",
    type=click.IntRange(1, 100_000),
    default=100,
    show_default=True,
    metavar="N",
    help="Maximum number of rows, newest first.",
)
@remote_options
def list_(limit: int, data: Path, out: Output) -> None:
    """List dead letters and why each one failed."""
    shown = out.rows(ask(data, "dlq.list", {"limit": limit}), LETTERS)
    if shown == limit:
        click.echo(f"crewlet: the first {limit}; --limit shows more", err=True)


@dlq.command(epilog=examples("dlq show 17"))
@click.argument("letter", metavar="ID")
@remote_options
def show(letter: str, data: Path, out: Output) -> None:
    """Show one dead letter with its event."""
    for row in ask(data, "dlq.show", {"id": letter}):
        if out.format == "table":
            _show(row)
        else:
            out.one(row)


@dlq.command(
    epilog=examples(
        "dlq replay 17 18 --dry-run     preview",
        "dlq replay 17 18",
        "dlq replay --all -o jsonl",
        notes="Exit codes: 0 all replayed, 4 some replayed, 3 none replayed.",
    )
)
@click.argument("letters", nargs=-1, metavar="[ID]...")
@click.option("--all", "every", is_flag=True, help="Select all dead letters.")
@click.option("--dry-run", is_flag=True, help="Show what would happen, without replaying.")
@remote_options
def replay(letters: Sequence[str], every: bool, dry_run: bool, data: Path, out: Output) -> int:
    """Publish dead letters again, once each, the oldest message first.

    The same event is sent in a new message with a delivery count of zero. ID is the id of a dead
    letter or of its event. A dead letter that was already replayed is skipped. The output notes if
    a turn has already completed or abandoned the event.
    """
    ids = _chosen(letters, every, data)
    rows = list(ask(data, "dlq.replay", {"ids": ids, "dry_run": dry_run})) if ids else []
    return _report(rows, len(ids), OK if dry_run else None, "replayed", out, REPLAYED)


@dlq.command(epilog=examples("dlq drop 17          asks first", "dlq drop 17 --yes    for scripts"))
@click.argument("letters", nargs=-1, metavar="[ID]...")
@click.option("--all", "every", is_flag=True, help="Select all dead letters.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@remote_options
def drop(letters: Sequence[str], every: bool, yes: bool, data: Path, out: Output) -> int:
    """Delete dead letters. This cannot be undone."""
    ids = _chosen(letters, every, data)
    if ids and not yes:
        _confirm(len(ids))
    rows = list(ask(data, "dlq.drop", {"ids": ids})) if ids else []
    return _report(rows, len(ids), None, "dropped", out, DROPPED)


def _chosen(letters: Sequence[str], every: bool, data: Path) -> list[str]:
    """Return the ids that the user named, or with `every` those of all dead letters."""
    if every == bool(letters):
        raise click.UsageError("name the dead letters by id, or take --all")
    if not every:
        return list(dict.fromkeys(letters))
    rows = ask(data, "dlq.list", {"limit": sys.maxsize})
    return [str(json.loads(row)["id"]) for row in rows]


def _confirm(count: int) -> None:
    """Ask for confirmation. Without a terminal, refuse and point to --yes."""
    if not sys.stdin.isatty():
        raise Failed("dropping needs confirmation, and there is no terminal: add --yes", REFUSED)
    letters = "1 dead letter" if count == 1 else f"{count} dead letters"
    click.confirm(f"Drop {letters} permanently?", abort=True, err=True)


def _report(
    rows: Sequence[bytes],
    asked: int,
    code: int | None,
    done_key: str,
    out: Output,
    columns: Sequence[Column],
) -> int:
    """Print the results and return the exit code. A closed pipe does not hide a failure.

    Unless `code` is given, it follows from how many of the `asked` rows have `done_key` set.
    """
    done = sum(1 for row in _decoded(rows) if row.get(done_key))
    code = of_acts(done, asked) if code is None else code
    try:
        out.rows(rows, columns)
    except BrokenPipeError:
        if code == OK:
            raise
    return code


def _decoded(rows: Iterable[bytes]) -> Iterable[dict[str, object]]:
    return (json.loads(row) for row in rows)


def _show(row: bytes) -> None:
    """Print the dead letter's fields, one per line, and then its event as JSON."""
    keys = json.loads(row)
    keys.pop("event", None)
    event = msgspec.json.decode(row, type=dict[str, msgspec.Raw]).get("event")
    sink.write_text(table.pairs(keys))
    if event is not None:
        sink.write(b"event\n" + visible_json(msgspec.json.format(bytes(event), indent=2)) + b"\n")
