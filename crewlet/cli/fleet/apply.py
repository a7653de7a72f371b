"""`crewlet apply`: makes a company file the active revision of the fleet."""

import json
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import OK, USAGE, Failed, of_acts
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import COMPANY_FILE, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import cell, pairs
from crewlet.cli.common.terminal import visible
from crewlet.common.text_files import NotText, decoded

EPILOG: Final = """\b
Examples:
  crewlet apply acme.yaml --dry-run
  crewlet apply acme.yaml --wait
  crewlet apply acme.yaml -o json
\b
The node checks the file with its own variables, and reads its .env again. A file that is
refused changes nothing. Nodes load the new revision from the store and use it from their next
event; they do not wait for running turns. With --wait the output has a row per live node, and
the exit code tells how many applied the revision: 0 all, 4 some, 3 none.
"""

WAIT_S: Final = 60.0
"""The default of `--timeout`, long enough for a node that missed the revision's announcement.

Such a node polls within 18 s, and tries a revision three times.
"""

POLL_S: Final = 0.2

LIVE: Final = ("serving", "draining", "drained", "leaving")

Nodes = list[dict[str, Any]]


@click.command(epilog=EPILOG)
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path), default=COMPANY_FILE)
@click.option("--dry-run", is_flag=True, help="Show what would change, without applying it.")
@click.option("--wait", is_flag=True, help="Wait until each live node applies or refuses it.")
@click.option(
    "--timeout",
    "within_s",
    type=click.FloatRange(0, 3600),
    default=WAIT_S,
    show_default=True,
    metavar="SECONDS",
    help="Time limit of --wait.",
)
@remote_options
def apply(file: Path, dry_run: bool, wait: bool, within_s: float, data: Path, out: Output) -> int:
    """Make a changed company file take effect.

    FILE is company.yaml by default, and `-` is standard input.
    """
    request = {"text": _read(file), "name": str(file)}
    (answer,) = ask(data, "revision.try" if dry_run else "apply", request)
    row: dict[str, Any] = json.loads(answer)
    if not wait or dry_run:
        _print(out, row)
        return OK
    row["nodes"] = nodes = _wait_for_nodes(data, int(row["revision"]), within_s)
    _print(out, row)
    return of_acts(sum(node["state"] == "applied" for node in nodes), len(nodes))


def _read(file: Path) -> str:
    try:
        return decoded(sys.stdin.buffer.read() if str(file) == "-" else file.read_bytes())
    except OSError as error:
        raise Failed(f"{file} can't be read: {error.strerror or error}", USAGE) from None
    except NotText as error:
        raise Failed(f"{file}:{error.line}: {error}", USAGE) from None


def _wait_for_nodes(data: Path, number: int, within_s: float) -> Nodes:
    """Poll until every live node has applied or refused the revision, or the time is up."""
    until = time.monotonic() + within_s
    pause = threading.Event()
    while True:
        rows = [json.loads(row) for row in ask(data, "node.ls")]
        nodes = [_node_state(row, number) for row in rows if row["state"] in LIVE]
        if all(node["state"] != "waiting" for node in nodes) or time.monotonic() >= until:
            return nodes
        pause.wait(POLL_S)


def _node_state(row: Mapping[str, Any], number: int) -> dict[str, Any]:
    """Return a node's state for revision `number`. A later revision also counts as applied."""
    behind = str(row.get("behind") or "")  # why the node could not apply the active revision
    if (row.get("revision") or 0) >= number:
        state = "applied"
    else:
        state = "refused" if behind else "waiting"
    return {"node": row["id"], "revision": row.get("revision"), "state": state, "note": behind}


def _print(out: Output, row: Mapping[str, Any]) -> None:
    """Print the result: the non-empty fields as a table, or the whole object as JSON."""
    if out.format != "table":
        out.one(encode(row))
        return
    for warning in row.get("file_warnings", ()):
        click.echo(visible(warning), err=True)
    if "restart_warning" in row:
        click.echo(visible(row["restart_warning"]), err=True)
    apart = ("nodes", "file_warnings", "restart_warning")
    filled = {key: row[key] for key in row if row[key] not in ([], "") and key not in apart}
    sink.write_text(pairs(filled))
    sink.write_text("".join(_lines(row.get("nodes", ()))))


def _lines(nodes: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    for node in nodes:
        words = (node["node"], node["state"], node["note"])
        yield "  ".join(visible(cell(word)) for word in words if word) + "\n"
