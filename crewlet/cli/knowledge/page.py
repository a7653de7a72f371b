"""`crewlet page`: the group, and its commands that read the knowledge base."""

import sys
from collections.abc import Iterator
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.groups import OrderedGroup
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.state import Json, StateCall, read_options
from crewlet.cli.common.table import Column, columns_of
from crewlet.cli.common.terminal import visible, visible_lines
from crewlet.cli.common.web import open_page, web_option
from crewlet.cli.knowledge import page_edit, page_folder, page_write
from crewlet.cli.knowledge.page_options import examples, given, page_argument
from crewlet.common.wording import counted

ROWS_PER_CALL: Final = 500

PAGES: Final = columns_of(
    "id space title version edited by owner review_by",
    free="title",
    spare="edited version by review_by owner",
)
HITS: Final = columns_of("id page snippet", free="snippet", spare="id")
REVISIONS: Final = columns_of(
    "version at by turn changes page note", free="note", spare="turn page"
)
AUTHORS: Final = columns_of("line version by turn at begins", free="begins", spare="turn at")
SPACES: Final = columns_of("key:space pages unit lead")


def _all(call: StateCall, verb: str, args: Json, key: str, cursor: str) -> Iterator[Json]:
    """Yield the rows under `key` of all pages of a reply. `cursor` names the paging argument."""
    reply = call(verb, {**args, "limit": ROWS_PER_CALL})
    yield from reply[key]
    while reply["next"] is not None:
        reply = call(verb, {**args, "limit": ROWS_PER_CALL, cursor: reply["next"]})
        yield from reply[key]


def _print_rows(out: Output, rows: Any, columns: tuple[Column, ...]) -> None:
    """Print the rows. In a table, times are cut to whole seconds."""
    if out.format == "table":
        rows = ({**r, **{k: f"{r[k][:19]}Z" for k in ("at", "edited") if k in r}} for r in rows)
    out.rows(map(encode, rows), columns)


def print_text(text: str) -> None:
    """A pipe gets the exact text; a terminal gets it without control characters."""
    if not sys.stdout.isatty():
        sink.write(text.encode())
    elif text:
        sink.write_text(visible_lines(text.replace("\r\n", "\n")).removesuffix("\n") + "\n")


@click.command("ls", epilog=examples("ls", "ls eng --recent", "ls --links-to eng/Runbook"))
@click.argument("space", required=False)
@click.option("--parent", metavar="PAGE", help="Only the pages directly below PAGE.")
@click.option("--links-to", metavar="PAGE", help="Only the pages that link to PAGE.")
@click.option("--owner", metavar="HANDLE", help="Only the pages that this seat owns.")
@click.option("--due", metavar="DATE", help="Only the pages to review by DATE (YYYY-MM-DD).")
@click.option("--trashed", is_flag=True, help="List the trash instead.")
@click.option(
    "--unreviewed", flag_value=True, default=None, help="Only those with changes of seats to read."
)
@click.option("--recent", is_flag=True, help="Most recently changed first.")
@web_option
@read_options
def ls(call: StateCall, out: Output, web: bool, **filters: Any) -> None:
    """List the pages of all spaces, or of one."""
    if web:
        open_page(call.data, out, "pages")
        return
    _print_rows(out, _all(call, "page.ls", given(filters), "pages", "after"), PAGES)


@click.command("show", epilog=examples("show eng/Runbook", "show eng/Runbook --version 2"))
@page_argument
@click.option("--version", type=int, metavar="N", help="Show this earlier version.")
@click.option("--authors", is_flag=True, help="List who wrote each paragraph, in which turn.")
@web_option
@read_options
def show(call: StateCall, out: Output, web: bool, **args: Any) -> None:
    """Print a page, or an earlier version of it.

    The text goes to standard output; its version, links and backlinks go to standard error."""
    page = call("page.show", given(args))
    if web:
        open_page(call.data, out, "pages", page["id"])
        return
    if out.format != "table":
        out.one(encode(page))
        return
    click.echo("\n".join(map(visible, _heading(page))) + "\n", err=True)
    if args["authors"]:
        _print_rows(out, page["paragraphs"], AUTHORS)
    else:
        print_text(page["body"])


def _heading(page: Json) -> Iterator[str]:
    trashed = " (in the trash)" if page["trashed"] else ""
    yield f"{page['space']}/{page['title']}{trashed}  id {page['id']}"
    turn = f" in turn {page['turn']}" if page["turn"] else ""
    yield (
        f"version {page['version']} of {page['latest_version']}, "
        f"by {page['by']}{turn} at {page['edited'][:19]}Z"
    )
    yield from (f"{key}: {page[key]}" for key in ("owner", "review_by") if page[key])
    if page.get("unreviewed"):
        yield "unreviewed: a seat has changed it; `crewlet page set --reviewed` accepts that"
    if page["followers"]:
        yield f"followers: {', '.join(page['followers'])}"
    for key in ("above", "children", "links", "backlinks"):
        if pages := [one["page"] or f"{one['text']} (no such page)" for one in page[key]]:
            yield f"{key}: {', '.join(pages)}{', ...' if key in page['shortened'] else ''}"


@click.command("search", epilog=examples("search roll back release", "search '\"on call\"' -n 3"))
@click.argument("text", nargs=-1, required=True)
@click.option("--space", metavar="SPACE", help="Search only this space.")
@click.option("-n", "--limit", type=int, metavar="N", help="Show up to N hits (10; at most 50).")
@click.option(
    "--ranking", type=click.Choice(("hybrid", "words")), help="`words` does not search by meaning."
)
@read_options
def search(call: StateCall, out: Output, text: tuple[str, ...], **args: Any) -> None:
    """Search titles and texts; the best hit comes first."""
    reply = call("page.search", {"query": " ".join(text), **given(args)})
    if reply["indexing"]:
        note("the index is behind the pages, so recent changes may be missing")
    if reply["matched"] == "some":
        like = " or a similar meaning" if reply.get("ranking") == "hybrid" else ""
        note(f"no page has all the words; these have some of them{like}")
    if reply.get("unembedded"):
        note(f"{counted(reply['unembedded'], 'page')} can be found only by words so far")
    _print_rows(out, reply["hits"], HITS)


@click.command("history", epilog=examples("history eng/Runbook"))
@page_argument
@read_options
def history(call: StateCall, out: Output, page: str) -> None:
    """List a page's versions with their authors and turns."""
    _print_rows(out, _all(call, "page.history", {"page": page}, "revisions", "before"), REVISIONS)


@click.command("diff", epilog=examples("diff eng/Runbook", "diff eng/Runbook --from 2 --to 5"))
@page_argument
@click.option("--from", "old", type=int, metavar="N", help="Default: before the last edit.")
@click.option("--to", "new", type=int, metavar="N", help="Default: the latest version.")
@read_options
def diff(call: StateCall, out: Output, **args: Any) -> None:
    """Show how a page's text changed between two versions."""
    reply = call("page.diff", given(args))
    if out.format == "table":
        print_text(reply["diff"])
    else:
        out.one(encode(reply))


@click.command("spaces", epilog=examples("spaces"))
@read_options
def spaces(call: StateCall, out: Output) -> None:
    """List the spaces with their numbers of pages."""
    _print_rows(out, call("page.spaces")["spaces"], SPACES)


page = OrderedGroup(
    "page",
    help="The knowledge base. PAGE is an id or SPACE/Title.",
    short_help="The knowledge base.",
    epilog="`create` and `view` are other names of `new` and `show`.",
    commands=[
        ls,
        show,
        search,
        page_edit.new,
        page_edit.edit,
        page_write.set_fields,
        page_write.move,
        history,
        diff,
        page_write.restore,
        page_write.trash,
        page_write.purge,
        page_folder.import_folder,
        page_folder.export_folder,
        spaces,
    ],
)
