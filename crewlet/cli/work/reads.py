"""`crewlet work`: the group, and its commands that read the tracker."""

import json
import sys
from collections.abc import Iterator
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.node_client import ask, if_readable
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.remote_command import group
from crewlet.cli.common.state import Json, StateCall, read_options
from crewlet.cli.common.table import Column, columns_of
from crewlet.cli.common.web import open_page, web_option
from crewlet.cli.work import writes
from crewlet.cli.work.code import branches_of, diff, drop_ended_commands, verdict_on
from crewlet.cli.work.text import change_text, item_text, merge_text
from crewlet.cli.work.writes import STATES, examples, given

ROWS_PER_CALL: Final = 500

MERGE_CHARS: Final = 38
"""The most that the column MERGE takes from the titles in a terminal."""

*_FIELDS, _TITLE = columns_of(
    "key state priority assignee due waits_for:waits labels title",
    free="title",
    spare="priority waits_for due labels",
)
ITEMS: Final = (*_FIELDS, Column("merge", usual=("",)), _TITLE)
CHANGES: Final = columns_of(
    "at key by turn position change", free="change", spare="at position turn"
)
LOAD: Final = columns_of("assignee todo doing review blocked asked")
PROJECTS: Final = columns_of("key:project open closed unit lead archived")


@click.command(
    "ls",
    epilog=examples("ls", "ls --assignee dev --state all", 'ls "blank page"', "ls -n 0 -o jsonl"),
)
@click.argument("text", required=False)
@click.option("-p", "--project", metavar="KEY", help="Only this project.")
@click.option(
    "-s",
    "--state",
    type=click.Choice(("open", "closed", "all", *STATES)),
    metavar="STATE",
    help=f"open (the default), closed, all, {', '.join(STATES)}.",
)
@click.option("-a", "--assignee", metavar="HANDLE", help="Only the items of this seat, or `me`.")
@click.option("--unassigned", is_flag=True, help="Only items without an assignee.")
@click.option("--asked-of", metavar="HANDLE", help="Only items with an open question to this seat.")
@click.option("-l", "--label", help="Only items with this label.")
@click.option("--parent", metavar="KEY", help="Only the parts of this item.")
@click.option("--reference", help="Only items with this reference.")
@click.option("--blocked/--unblocked", default=None, help="Only items that wait, or that do not.")
@click.option("--due-by", metavar="DATE", help="Only items due by DATE (YYYY-MM-DD).")
@click.option(
    "--order", type=click.Choice(("priority", "newest", "changed")), help="Default: priority."
)
@click.option(
    "-n", "--limit", type=click.IntRange(0), default=100, help="The most items (100); 0 lists all."
)
@web_option
@read_options
def ls(call: StateCall, out: Output, limit: int, web: bool, **filters: Any) -> None:
    """List open items, the most urgent first, or search for TEXT.

    A search covers titles, bodies and comments, also of closed items. WAITS names open items that
    block one, and the seats that owe it an answer. MERGE says whether its work merges by itself,
    will ask you or is held, and why; `work show` has the whole cause."""
    if web:
        # `given` keeps the flag `unassigned` even if it is False.
        if given(filters).keys() - {"unassigned"} or filters["unassigned"]:
            raise click.UsageError("--web opens the whole board; filter it there")
        open_page(call.data, out, "work")
        return
    items = _items(call, given(filters), limit)
    if out.format == "table":
        items = map(_for_table, items)
    out.rows(map(encode, items), ITEMS)


def _items(call: StateCall, args: Json, limit: int) -> Iterator[Json]:
    """Yield up to `limit` items, or all for 0, page by page. Then note what may be missing."""
    count = 0
    after = ""
    while after is not None and (not limit or count < limit):
        size = min(ROWS_PER_CALL, limit - count) if limit else ROWS_PER_CALL
        reply = call("work.ls", {**args, "after": after, "limit": size})
        count = count + len(reply["items"])
        after = reply["next"]
        yield from reply["items"]
    if reply.get("indexing"):
        note("the search index is behind, so recent items may be missing")
    if reply.get("partial_match"):
        note("no item has all the words; these have some")
    if after is not None:
        note(f"there are more than {limit}; `-n 0` lists all")


def _for_table(item: Json) -> Json:
    """Put `merge` into words, and add each seat that owes an answer to `waits_for` as `@handle`."""
    asked = dict.fromkeys(f"@{question['ask']}" for question in item["questions"])
    merge = merge_text(item)
    if len(merge) > MERGE_CHARS and sys.stdout.isatty():
        merge = f"{merge[: MERGE_CHARS - 1]}…"
    return {**item, "waits_for": [*item["waits_for"], *asked], "merge": merge}


@click.command("show", epilog=examples("show ENG-7", "show ENG-7 -o json | jq -r .body"))
@click.argument("key")
@web_option
@read_options
def show(call: StateCall, out: Output, key: str, web: bool) -> None:
    """Show an item with its links, cost, branch, check and comments."""
    item = call("work.show", {"key": key, "comments": ROWS_PER_CALL})
    if web:
        open_page(call.data, out, "work", item["key"])
        return
    while item["comments"] and (first := item["comments"][0]["number"]) > 1:
        earlier = call(
            "work.show", {"key": key, "comments": ROWS_PER_CALL, "comments_before": first}
        )
        item["comments"][:0] = earlier["comments"]
    with if_readable(f"all details of {item['key']}"):
        if branches := branches_of(call.data, item["key"]):
            item["branches"] = branches
        if item["state"] not in ("done", "dropped"):
            (consent,) = map(json.loads, ask(call.data, "workspace.consent", {"key": key}))
            item |= {name: consent[name] for name in ("automerge", "refused_by") if consent[name]}
        if out.format == "table":
            drop_ended_commands(call.data, item)
            for part in item["children"]:
                part["verdict"] = verdict_on(call.data, part)
    if out.format == "table":
        sink.write_text(item_text(item))
    else:
        out.one(encode(item))


@click.command(
    "history",
    epilog=examples("history ENG-7", "history -p ENG --since CREWLET_TRACKER_LOG@1:4711 -o jsonl"),
)
@click.argument("key", required=False)
@click.option("-p", "--project", metavar="KEY", help="Without an item: only this project.")
@click.option("--since", metavar="POSITION", help="Only the changes after this position.")
@read_options
def history(call: StateCall, out: Output, **args: Any) -> None:
    """List who changed what, oldest first: of one item, or of all."""
    if args["key"] is not None and args["project"] is not None:
        raise click.UsageError("give either KEY or --project")
    if args["key"] is not None and out.format != "table":
        args["whole"] = True
    changes = _changes(call, "work.changes" if args["key"] is None else "work.history", given(args))
    if out.format == "table":
        changes = ({**change, "change": change_text(change)} for change in changes)
    out.rows(map(encode, changes), CHANGES)


def _changes(call: StateCall, verb: str, args: Json) -> Iterator[Json]:
    while True:
        reply = call(verb, args)
        yield from reply["changes"]
        if not reply["more"]:
            return
        args = {**args, "since": reply["next"]}


@click.command("load", epilog=examples("load", "load -p ENG"))
@click.option("-p", "--project", metavar="KEY", help="Only this project.")
@read_options
def load(call: StateCall, out: Output, **args: Any) -> None:
    """Count the open items and open questions of each seat."""
    seats = call("work.load", given(args))["seats"]
    if out.format == "table":
        seats = [{**seat, "assignee": seat["assignee"] or "(none)"} for seat in seats]
    out.rows(map(encode, seats), LOAD)


@click.command("projects", epilog=examples("projects"))
@read_options
def projects(call: StateCall, out: Output) -> None:
    """List the projects with their numbers of items.

    An archived project has left the company file and keeps its items."""
    out.rows(map(encode, call("work.projects")["projects"]), PROJECTS)


_COMMANDS: Final = (ls, show, diff, *writes.EDITING, history, load, projects, writes.purge)

_ALSO: Final = "`create`, `view` and `edit` are other names of `new`, `show` and `set`."

work = group("work", "The tracker: work items and their comments.", _COMMANDS, _ALSO)
