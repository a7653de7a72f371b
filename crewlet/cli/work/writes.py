"""The commands of `crewlet work` that change the tracker."""

import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common.automerge import wants_to_keep
from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.options import automerge_option
from crewlet.cli.common.output import Output, note
from crewlet.cli.common.state import Callback, Json, StateCall, write_options
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.common.web import link_to
from crewlet.cli.knowledge.artifact import attached
from crewlet.common.text_files import NotText, decoded

# Repeated from the tracker, which the command line does not import; a test keeps them equal.
STATES: Final = ("todo", "doing", "review", "done", "dropped")
PRIORITIES: Final = ("urgent", "high", "normal", "low")

MAX_FILE_BYTES: Final = 512 * 1024
"""Stops the reading of an endless file. The node has the exact, lower limit."""

WRITTEN: Final = columns_of("key state assignee outcome")
COMMENTED: Final = columns_of("key comment outcome")
PURGED: Final = columns_of("key outcome")

_LISTS: Final = {
    "labels": ("label", "LABEL"),
    "blocked_by": ("blocker", "KEY"),
    "followers": ("follower", "HANDLE"),
    "references": ("reference", "TEXT"),
}
"""For each list of an item, the noun in its `--add-` and `--remove-` options, and their metavar."""
_CLEARABLE: Final = ("assignee", "body", "budget", "due", "parent", "plan", "priority", *_LISTS)

_KEEP_AUTOMERGE: Final = frozenset(
    {"priority", "due", "budget", "assignee", "followers", "blocked_by", "take", "if_match"}
)
"""The changes that end no `automerge`. A test keeps them equal to the tracker's harmless fields."""


def examples(*lines: str) -> str:
    return "\b\nExamples:\n" + "".join(f"  crewlet work {line}\n" for line in lines)


def given(options: Mapping[str, Any]) -> Json:
    """Return the options that were given.

    Raises UsageError for an empty one, which usually comes from an unset shell variable.
    """
    for name, value in options.items():
        if value == "":
            raise click.UsageError(f"the value for {name.replace('_', '-')} is empty")
    is_unset = {name for name in ("automerge", "plan") if options.get(name) is False}
    return {
        name: value
        for name, value in options.items()
        if value not in (None, ()) and name not in is_unset
    }


def _with_unit(args: Json) -> Json:
    """Rename the option `budget` to the verb's argument `budget_usd`."""
    return {"budget_usd" if name == "budget" else name: value for name, value in args.items()}


def _ends_automerge(changes: Json) -> bool:
    """Whether the changes would end an `automerge` on an item that stays open."""
    is_decided = "automerge" in changes or changes.get("state") in ("done", "dropped")
    return not is_decided and not changes.keys() <= _KEEP_AUTOMERGE


def _kept(call: StateCall, key: str, comment: str) -> Json:
    """Return the argument `automerge` if the item has it, and the person wants to keep it."""
    is_kept = wants_to_keep(call.data, f"tracker:{key.upper()}", comment=comment)
    return {"automerge": True} if is_kept else {}


def _options(*options: Callable[[Callback], Callback]) -> Callable[[Callback], Callback]:
    def decorate(function: Callback) -> Callback:
        for option in reversed(options):
            function = option(function)
        return function

    return decorate


def _file_option(what: str) -> Callable[[Callback], Callback]:
    about = f"Read the {what} from FILE; `-` is standard input."
    return click.option(
        "-F", "--file", type=click.Path(allow_dash=True), metavar="FILE", help=about
    )


_fields: Final = _options(
    click.option("-b", "--body", metavar="TEXT", help="What is to be done, in Markdown."),
    _file_option("body"),
    click.option("-a", "--assignee", metavar="HANDLE", help="The seat that does it, or `me`."),
    click.option("-s", "--state", type=click.Choice(STATES), help="How far the work is."),
    click.option("--priority", type=click.Choice(PRIORITIES), help="How urgent it is."),
    click.option("--due", metavar="DATE", help="When it is due (YYYY-MM-DD)."),
    click.option(
        "--budget", type=float, metavar="USD", help="The most that it and its parts may cost."
    ),
    click.option("--parent", metavar="KEY", help="The item that it is a part of."),
    click.option("--plan", is_flag=True, help="Work begins only after your yes to its plan."),
)
_question: Final = _options(
    click.option("--ask", metavar="HANDLE", help="Ask this seat; it stays open until answered."),
    click.option("--option", "options", multiple=True, help="With --ask: one of the choices."),
)
_list_edits: Final = _options(
    *(
        click.option(
            f"--{act}-{noun}",
            f"{act}_{name}",
            multiple=True,
            metavar=metavar,
            help=f"{act.capitalize()} a {noun}; repeatable.",
        )
        for name, (noun, metavar) in _LISTS.items()
        for act in ("add", "remove")
    )
)
_attach: Final = click.option(
    "--attach",
    multiple=True,
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Attach a picture or file of up to 16 MiB; repeatable.",
)
_if_match: Final = click.option(
    "--if-match",
    type=int,
    metavar="VERSION",
    help="Refuse unless it has this version, as in `show -o json`.",
)


def _text(text: str | None, file: str | None) -> str | None:
    """Return the text from the command line, a file or standard input."""
    if text is not None and file is not None:
        raise click.UsageError("give the text either directly or with --file")
    if (file := "-" if text == "-" else file) is None:
        return text
    try:
        with click.open_file(file, "rb") as stream:
            data: bytes = stream.read(MAX_FILE_BYTES + 1)
        if len(data) > MAX_FILE_BYTES:
            raise click.UsageError("the text is too long: shorten it, or put it on a page")
        return decoded(data)
    except OSError as error:
        raise click.UsageError(f"cannot read {file}: {error.strerror}") from None
    except NotText as error:
        raise click.UsageError(f"{file}:{error.line}: {error}") from None


@click.command(
    "new",
    epilog=examples(
        'new "Sign-up is blank on phones" -a dev -F report.md',
        'new "Export to CSV" -a lead --plan',
        'new "Release 1.2" --blocked-by ENG-3 --blocked-by ENG-4',
        'new "Which database?" --ask cto --option Postgres --option SQLite',
    ),
)
@click.argument("title")
@click.option("-p", "--project", metavar="KEY", help="Default: the parent's, or the company's.")
@_fields
@click.option("--blocked-by", multiple=True, metavar="KEY", help="An item that must end first.")
@click.option("-l", "--label", "labels", multiple=True, help="A label; repeatable.")
@click.option("--follower", "followers", multiple=True, metavar="HANDLE", help="A seat to tell.")
@click.option("--reference", "references", multiple=True, help="A URL or a name elsewhere.")
@_question
@click.option("--question", metavar="TEXT", help="With --ask; default: the title.")
@_attach
@automerge_option
@write_options
def new(call: StateCall, out: Output, body: str | None, file: str | None, **args: Any) -> None:
    """File a new item, and print its key and link.

    It wakes its assignee; without one, the lead of its project or the top agent."""
    parts = [_text(body, file), *attached(call, args.pop("attach", ()))]
    item = {**given(args), "body": "\n\n".join(filter(None, parts))}
    reply = call("work.new", _with_unit(item))
    if "note" in reply:
        note(visible(reply["note"]))
    if out.format == "table" and (key := reply.get("key")):  # a pending write has no key yet
        click.echo(visible(f"{key}  {link_to(call.data, 'work', key)}".rstrip()))
    else:
        out.written(reply, WRITTEN)


@click.command(
    "set",
    epilog=examples(
        'set ENG-7 -s done -m "Fixed in 1.2.1"',
        "set ENG-7 -a qa --add-label bug --clear due",
        "set ENG-7 -F body.md --if-match 4",
    ),
)
@click.argument("key")
@click.option("--take", is_flag=True, help="Assign it to your seat, unless it has an assignee.")
@click.option("--title", help="A new title.")
@_fields
@click.option("-p", "--project", metavar="KEY", help="Move it there; its old key keeps working.")
@_list_edits
@click.option(
    "--clear",
    multiple=True,
    type=click.Choice(_CLEARABLE),
    metavar="FIELD",
    help=f"Empty one of: {', '.join(_CLEARABLE)}.",
)
@click.option("-m", "--comment", metavar="TEXT", help="Add a comment with the change.")
@_if_match
@automerge_option
@write_options
def set_(call: StateCall, out: Output, key: str, clear: tuple[str, ...], **args: Any) -> None:
    """Change the fields of an item. Fields that you do not name stay as they are."""
    args["body"] = _text(args["body"], args.pop("file"))
    args["take"] = args["take"] or None
    for name in _LISTS:
        add = args.pop(f"add_{name}")
        remove = args.pop(f"remove_{name}")
        if name in clear:
            args[name] = {"set": add}
        elif add or remove:
            args[name] = {"add": add, "remove": remove}
    changes = given(args)
    for name in {*clear} - _LISTS.keys():
        if name in changes:
            raise click.UsageError(f"give either --{name} or --clear {name}")
        changes[name] = None
    if not changes.keys() - {"if_match"}:
        raise click.UsageError("name what to change, such as --state done")
    if _ends_automerge(changes):
        is_comment = changes.keys() - _KEEP_AUTOMERGE == {"comment"}
        changes |= _kept(call, key, changes["comment"] if is_comment else "")
    reply = call("work.set", {"key": key, **_with_unit(changes)})
    if "note" in reply:
        note(visible(reply["note"]))
    out.written(reply, WRITTEN)


@click.command(
    "comment",
    epilog=examples(
        'comment ENG-7 "Also on tablets, @dev"',
        'comment ENG-7 "Ship today?" --ask qa --option yes --option no',
        "comment ENG-7 --answers 2 --choice yes",
    ),
)
@click.argument("key")
@click.argument("text", required=False)
@_file_option("text")
@_question
@click.option("--answers", type=int, metavar="N", help="Answer the question in comment N.")
@click.option("--choice", metavar="OPTION", help="With --answers: the option that you choose.")
@_attach
@automerge_option
@write_options
def comment(call: StateCall, out: Output, text: str | None, file: str | None, **args: Any) -> None:
    """Comment on an item, ask a question or answer one.

    A TEXT of `-` is read from standard input."""
    parts = [_text(text, file), *attached(call, args.pop("attach", ()), args["key"])]
    request = {**given(args), "text": "\n\n".join(filter(None, parts))}
    if not args["automerge"]:
        request |= _kept(call, args["key"], "" if args["answers"] else request["text"])
    reply = call("work.comment", request)
    if "note" in reply:
        note(visible(reply["note"]))
    out.written(reply, COMMENTED)


@click.command("purge", epilog=examples("purge ENG-7", "purge ENG-7 --yes"))
@click.argument("key")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@_if_match
@write_options
def purge(call: StateCall, out: Output, yes: bool, **args: Any) -> None:
    """Delete an item with its comments, files, history and costs.

    This cannot be undone. To close an item without doing it, set its state to `dropped`."""
    if not yes:
        if not sys.stdin.isatty():
            raise Failed("purging needs confirmation, and there is no terminal: add --yes", REFUSED)
        item = call.read("work.show", {"key": args["key"], "comments": 1})
        click.confirm(visible(f"Purge {item['key']} ({item['title']})?"), abort=True, err=True)
    out.written(call("work.purge", given(args)), PURGED)


EDITING: Final = (new, set_, comment)
