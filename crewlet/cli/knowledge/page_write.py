"""The commands of `crewlet page` that change a page's place or state."""

import sys
from typing import Any

import click

from crewlet.cli.common.exits import REFUSED, USAGE, Failed
from crewlet.cli.common.output import Output
from crewlet.cli.common.state import StateCall, write_options
from crewlet.cli.common.terminal import visible
from crewlet.cli.knowledge.page_options import (
    examples,
    given,
    note_option,
    page_argument,
    print_written,
)


@click.command(
    "set",
    epilog=examples(
        "set eng/Runbook --owner dev --review-by 2027-03-01",
        "set eng/Runbook --follow qa",
        "set eng/Runbook --reviewed --version 4",
    ),
)
@page_argument
@click.option("--owner", metavar="HANDLE", help="The seat that keeps it correct; '' clears it.")
@click.option("--review-by", metavar="DATE", help="Wake the owner on DATE; '' clears it.")
@click.option("--follow", metavar="HANDLE", multiple=True, help="Let changes wake this seat.")
@click.option("--unfollow", metavar="HANDLE", multiple=True, help="Stop that.")
@click.option("--reviewed", flag_value=True, default=None, help="Accept what seats have changed.")
@click.option("--version", "if_match", type=int, metavar="N", help="Only if it is at version N.")
@note_option
@write_options
def set_fields(
    call: StateCall, out: Output, follow: tuple[str, ...], unfollow: tuple[str, ...], **args: Any
) -> None:
    """Mark a page as reviewed, or change its fields.

    The fields are its owner, its review date and its followers.
    """
    if (args["owner"], args["review_by"]) == (None, None) and not (
        follow or unfollow or args["reviewed"]
    ):
        raise Failed("give --owner, --review-by, --follow, --unfollow or --reviewed", USAGE)
    change = given(args) | {name: None for name in ("owner", "review_by") if args[name] == ""}
    followers = {"add": follow, "remove": unfollow}
    print_written(out, call("page.set", {**change, "followers": followers}))


@click.command(
    "move",
    epilog=examples("move eng/Runbook --title 'On call'", "move eng/Rollback --parent Releases"),
)
@page_argument
@click.option("--title", metavar="TITLE", help="Rename the page.")
@click.option("--parent", metavar="PAGE", help="Put it below PAGE; '' moves it to the top.")
@click.option("--space", metavar="SPACE", help="Move it to another space.")
@note_option
@write_options
def move(call: StateCall, out: Output, **args: Any) -> None:
    """Rename a page or move it; links to it follow."""
    if all(args[name] is None for name in ("title", "parent", "space")):
        raise Failed("give --title, --parent or --space", USAGE)
    print_written(out, call("page.set", given(args)))


@click.command("restore", epilog=examples("restore eng/Runbook", "restore eng/Runbook --version 2"))
@page_argument
@click.option("--version", "revert_to", type=int, metavar="N", help="Bring back this text.")
@click.option("--title", metavar="TITLE", help="A new title, if another page has taken its own.")
@note_option
@write_options
def restore(call: StateCall, out: Output, **args: Any) -> None:
    """Take a page out of the trash, or bring back an earlier text."""
    reply = call("page.set", {**given(args), "trashed": False})
    if reply["outcome"] == "unchanged" and args["revert_to"] is None:
        hint = "the page is not in the trash; --version N brings back an earlier text"
        click.echo(f"crewlet: {hint}", err=True)
    print_written(out, reply)


@click.command("trash", epilog=examples("trash eng/Runbook"))
@page_argument
@note_option
@write_options
def trash(call: StateCall, out: Output, **args: Any) -> None:
    """Move a page to the trash, which frees its title."""
    print_written(out, call("page.set", {**given(args), "trashed": True}))


@click.command("purge", epilog=examples("purge eng/Runbook --yes"))
@page_argument
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@write_options
def purge(call: StateCall, out: Output, page: str, yes: bool) -> None:
    """Delete a page in the trash with all its versions, for good."""
    if not yes:
        if not sys.stdin.isatty():
            raise Failed("a purge cannot be undone; confirm it with --yes", REFUSED)
        if not click.confirm(f"Delete {visible(page)} with all its versions?", err=True):
            raise Failed("nothing was purged", REFUSED)
    print_written(out, call("page.purge", {"page": page}))
