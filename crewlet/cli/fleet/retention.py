"""`crewlet retention`: shows and manages the state logs, which hold the tracker and the pages.

Each node applies a log to its own copy. The trim deletes old records that the copies no longer
need, up to a position called the floor. To evict a node is to stop waiting for its copy. To
re-anchor a log is to make one node's copy its new start, after the broker lost data.
"""

import json
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common import table
from crewlet.cli.common.exits import REFUSED, USAGE, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.remote_command import DONE, RemoteCommand, group, node_id
from crewlet.cli.common.table import Row, columns_of
from crewlet.cli.common.terminal import visible
from crewlet.common.wording import counted

NO_LOGS: Final = "the company has no state log: it has no `project` or `space`"

_UNITS: Final = {"": 1, "b": 1, "kib": 2**10, "mib": 2**20, "gib": 2**30, "tib": 2**40}
_SIZE: Final = re.compile(r"([0-9]{1,15}(?:\.[0-9]{1,6})?) ?([a-z]*)")

_COPY_COLUMNS: Final = columns_of(
    "node state position lag retained size reported_at:reported", spare="reported_at"
)
_RECORD_COLUMNS: Final = columns_of("seq at kind by scope")
_EVICTION_COLUMNS: Final = columns_of("log node outcome position")


def position_text(position: Mapping[str, Any] | None) -> str:
    """Format a position in a log as `STREAM@GENERATION:SEQ`, or None as ''."""
    return "{stream}@{generation}:{seq}".format_map(position) if position else ""


def size_text(size: int) -> str:
    for name in ("TiB", "GiB", "MiB", "KiB"):
        if size >= (unit := _UNITS[name.lower()]):
            return f"{size / unit:.1f} {name}"
    return f"{size} B"


def _size(context: click.Context, parameter: click.Parameter, text: str) -> int:
    match = _SIZE.fullmatch(text.lower())
    if match is None or match[2] not in _UNITS:
        raise click.BadParameter("write a size such as 512MiB or 2GiB")
    return int(float(match[1]) * _UNITS[match[2]])


def _with_position_text(row: Row) -> Row:
    position: Any = row["position"]
    return {**row, "position": position_text(position)}


@click.command(epilog=examples("retention status", "retention status -o json"))
@remote_options
def status(data: Path, out: Output) -> None:
    """Show each log's size, trim floor and copies on the nodes.

    Records below the floor may be gone from the log. LAG and RETAINED count records. Other nodes
    report every 15 s.
    """
    rows = ask(data, "retention.status")
    if out.format != "table":
        out.rows(rows, ())
        return
    logs = [json.loads(row) for row in rows]
    if not logs:
        click.echo(f"crewlet: {NO_LOGS}", err=True)
    vectors = _vectors(data) if logs else {}
    for number, log in enumerate(logs):
        summary = {**_summary(log), **vectors.get(log["log"], {})}
        sink.write_text(("\n" if number else "") + table.pairs(summary))
        copies = [
            {**_with_position_text(copy), "lag": "unknown" if copy["lag"] is None else copy["lag"]}
            | {"size": "" if copy.get("bytes") is None else size_text(copy["bytes"])}
            for copy in log["nodes"]
        ]
        out.rows(map(encode, copies), _COPY_COLUMNS)
        for copy in log["nodes"]:
            if copy["error"]:
                sink.write_text(visible(f"{copy['node']}: {copy['error']}") + "\n")


def _vectors(data: Path) -> dict[str, Row]:
    """Return, by log, the status line that says how many documents have search vectors."""
    lines: dict[str, Row] = {}
    for one in map(json.loads, ask(data, "search.status")):
        text = "unknown"
        if one["unembedded"] is not None:
            done = one["documents"] - one["unembedded"]
            text = f"{done:,} of {one['documents']:,} on this node, by {one['model']}"
        lines[one["log"]] = {"vectors": "; ".join(filter(None, (text, one["problem"])))}
    return lines


def _summary(log: Mapping[str, Any]) -> Row:
    lines = {"log": f"{log['log']} ({log['stream']})", "level": log["level"]}
    if log["note"]:
        lines["level"] += f". {log['note']}"
    if log["bytes"] is not None:
        lines["size"] = f"{size_text(log['bytes'])} of {size_text(log['capacity'])}"
        empty = log["first"] > log["last"]
        lines["records"] = "none" if empty else f"{log['first']} to {log['last']}"
    if log["floor"] is not None:
        held = f"held by {log['held_by']}" if log["held_by"] else "the trim has not run yet"
        lines["floor"] = f"{log['floor']}, {held}" + log["blocked"] * ", which is unreadable"
        lines["backup"] = log["last_backup_at"] or "none"
    return {**lines, "error": log["error"]} if log["error"] else lines


@click.command(
    "re-anchor",
    epilog=examples("retention re-anchor tracker --dry-run", "retention re-anchor tracker --yes"),
)
@click.argument("log")
@click.option("--dry-run", is_flag=True, help="Only list what would be given up.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@remote_options
def re_anchor(log: str, dry_run: bool, yes: bool, data: Path, out: Output) -> None:
    """Make this node's copy the history of a log.

    Use it after the broker was lost or restored, on the node with the newest copy. It lists what is
    given up and asks for confirmation. The other nodes then adopt this node's copy.
    """
    [row] = ask(data, "retention.plan", {"log": log})
    plan = json.loads(row)
    if dry_run and out.format != "table":
        out.one(row)
        return
    click.echo(_plan_text(plan), err=not dry_run, nl=False)
    if dry_run:
        return
    if not yes:
        if not sys.stdin.isatty():
            raise Failed("this needs confirmation, and there is no terminal: add --yes", REFUSED)
        question = "Type the name of the log to confirm"
        if click.prompt(question, err=True, default="", show_default=False) != log:
            raise Failed(f"the confirmation does not match {log}: nothing was done", USAGE)
    agreed = {"log": log, "keeps": plan["keeps"], "records": plan["records"]}
    out.rows(ask(data, "retention.re-anchor", agreed), DONE)


def _plan_text(plan: Mapping[str, Any]) -> str:
    """Describe what a re-anchor would keep, give up and replace."""
    kept = (
        f"the copy of {plan['node']}, up to {position_text(plan['keeps'])} of {plan['keeps_until']}"
    )
    given_up = f"{counted(plan['records'], 'record')} in the log"
    lines = {
        "reason": plan["reason"],
        "kept": kept if plan["keeps_until"] else f"NOTHING: the copy of {plan['node']} is empty",
        "given up": given_up + plan["trimmed"] * ", and all other changes that this copy lacks",
        "replaced": [
            {copy["node"]: f"its copy up to {position_text(copy['position'])}"}
            for copy in plan["copies"]
        ]
        or "no other node has reported a copy",
    }
    text = table.pairs(lines)
    if plan["listed"]:
        text += table.plain(plan["listed"], _RECORD_COLUMNS)
    if more := plan["records"] - len(plan["listed"]):
        text += f"and {more:,} more\n"
    return text


def _op_id() -> click.Option:
    about = "Repeat the call whose unknown outcome named this id."
    return click.Option(["--op-id"], default="", metavar="ID", help=about)


ACTS: Final = (
    RemoteCommand(
        words="retention set-capacity",
        about="Set how many bytes a log may hold.",
        more="A full log refuses writes and linearizable reads; it never drops a record.",
        params=(click.Argument(["log"]), click.Argument(["size"], callback=_size)),
        columns=DONE,
        examples="retention set-capacity tracker 2GiB",
    ),
    RemoteCommand(
        words="retention evict",
        about="Stop waiting for a node that will not come back.",
        more="The trim no longer keeps records for the node, and its later writes have no effect.",
        params=(
            node_id(required=True),
            click.Option(["--force"], is_flag=True, help="Evict the node although it is alive."),
            _op_id(),
        ),
        columns=_EVICTION_COLUMNS,
        shown=_with_position_text,
        examples="retention evict node-2",
    ),
    RemoteCommand(
        words="retention readmit",
        about="Let an evicted node use the logs again.",
        more="If the trim has passed its copy, the node adopts another node's.",
        params=(node_id(required=True), _op_id()),
        columns=_EVICTION_COLUMNS,
        shown=_with_position_text,
        examples="retention readmit node-2",
    ),
)

retention = group("retention", "The logs of the tracker and the pages.", (status, *ACTS, re_anchor))
