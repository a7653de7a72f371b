"""`crewlet top`: a node's load and busiest seats, live on a terminal and once in a pipe."""

import json
import os
import select
import sys
import termios
import tty
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.table import Column, plain, rich_table
from crewlet.cli.common.terminal import visible
from crewlet.common.wording import counted

if TYPE_CHECKING:
    from rich.console import RenderableType

EPILOG = """\b
Examples:
  crewlet top
  crewlet top --every 5 --on n2
  crewlet top --once -o json | jq .waiting
"""

BUSIEST = (
    Column("handle"),
    Column("owner"),
    Column("state", free=True),
    Column("waiting"),
    Column("in_flight"),
    Column("turns", spare=1),
    Column("turns_per_minute", "a minute", spare=2),
    Column("waker", "woken by", spare=3),
)


@click.command(epilog=EPILOG)
@click.option(
    "--every",
    type=click.FloatRange(0.2, 3600),
    default=2.0,
    show_default=True,
    metavar="SECONDS",
    help="Refresh interval.",
)
@click.option("--once", is_flag=True, help="Print one snapshot, even on a terminal.")
@remote_options
def top(every: float, once: bool, data: Path, out: Output) -> None:
    """Watch a node's load and its busiest seats.

    Refreshes until q or Ctrl-C. In a pipe or file, and with -o json, prints one snapshot.
    """
    if out.format != "table":
        out.one(_snapshot(data, 10))
    elif once or not sink.rich_here():
        snapshot = json.loads(_snapshot(data, 10))
        sink.write_text("\n".join(map(visible, _headers(snapshot))) + "\n\n")
        sink.write_text(plain(snapshot["busiest"], BUSIEST))
    else:
        _live(data, every)


def _snapshot(data: Path, most: int) -> bytes:
    (row,) = ask(data, "top", {"most": most})
    return row


def _live(data: Path, every: float) -> None:
    from rich.console import Console
    from rich.live import Live

    console = Console(highlight=False)
    with _keyboard() as keys, Live(console=console, screen=True, auto_refresh=False) as live:
        try:
            while True:
                snapshot = json.loads(_snapshot(data, console.height - 5))
                live.update(_render(snapshot, console.width), refresh=True)
                if _quit_within(keys, every):
                    return
        except KeyboardInterrupt, SystemExit:
            return  # Ctrl-C is a normal way to leave


@contextmanager
def _keyboard() -> Iterator[list[int]]:
    """Yield the descriptor that delivers single keys, or none if the input is no terminal."""
    if not sys.stdin.isatty():
        yield []
        return
    fd = sys.stdin.fileno()
    before = termios.tcgetattr(fd)
    tty.setcbreak(fd)
    try:
        yield [fd]
    finally:
        with suppress(termios.error):  # the terminal may have been closed
            termios.tcsetattr(fd, termios.TCSADRAIN, before)


def _quit_within(keys: list[int], wait_s: float) -> bool:
    """Wait for the next refresh. True if `q` was pressed or the terminal was closed."""
    ready, _, _ = select.select(keys, [], [], wait_s)
    if not ready:
        return False
    pressed = os.read(ready[0], 64)
    return not pressed or b"q" in pressed.lower()


def _headers(snapshot: Mapping[str, Any]) -> tuple[str, str]:
    """Return the two header lines: the node's load and its seat counts."""
    has_counts = snapshot["waiting"] is not None
    load = f"waiting {snapshot['waiting']}  in flight {snapshot['in_flight']}"
    return (
        f"{snapshot['node']}  cpu {snapshot['cpu_percent']:.0f} %  "
        f"rss {snapshot['rss_mib']:.0f} MiB  running {snapshot['running']}  "
        f"{load if has_counts else 'the broker does not answer'}",
        f"{counted(snapshot['seats'], 'seat')}, {snapshot['here']} of them here, "
        f"{snapshot['busy']} busy",
    )


def _render(snapshot: Mapping[str, Any], width: int) -> RenderableType:
    from rich.console import Group
    from rich.text import Text

    head, seats = _headers(snapshot)
    table = rich_table(snapshot["busiest"], BUSIEST, width)
    return Group(Text(visible(head), style="bold"), Text(seats), Text(), table)
