"""`crewlet page new` and `edit`. Text typed into the editor is kept until the node has it."""

import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, Final

import click

from crewlet.cli.common.exits import FAILED, INTERRUPTED, REFUSED, USAGE, Failed
from crewlet.cli.common.output import Output
from crewlet.cli.common.state import Json, StateCall, write_options
from crewlet.cli.knowledge.page_options import (
    examples,
    given,
    note_option,
    page_argument,
    print_written,
)
from crewlet.common.text_files import NotText, decoded

MAX_MERGES: Final = 3
"""How often `edit` merges with changes that others saved meanwhile."""

file_option = click.option(
    "-F",
    "-f",
    "--file",
    type=click.File("rb"),
    help="Take the text from this file; - is standard input.",
)


def _text_of(data: bytes, name: str) -> str:
    try:
        return decoded(data)
    except NotText as error:
        raise Failed(f"{name}:{error.line}: {error}", USAGE) from None


class _Draft:
    """The text from the editor. `again` is the command that saves it later, given `--file`."""

    def __init__(self, text: str, again: str) -> None:
        self.text = text
        self.again = again


@contextmanager
def _edited(text: str, again: str) -> Iterator[_Draft]:
    """Open the editor on `text`. If anything fails after a change, keep the file and name it."""
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR")
    if not editor and not sys.stdin.isatty():
        raise Failed("no terminal and no $EDITOR; give the text with --file", USAGE)
    descriptor, name = tempfile.mkstemp(prefix="crewlet-page-", suffix=".md")
    path = Path(name)
    before = text.encode()
    draft = _Draft(text, again)
    with os.fdopen(descriptor, "wb") as file:
        file.write(before)
    try:
        _run_editor(editor or "vi", path)
        if (after := path.read_bytes()) != before:
            draft.text = _text_of(after, name)
        yield draft
    except (Failed, OSError, KeyboardInterrupt) as error:
        code = INTERRUPTED if isinstance(error, KeyboardInterrupt) else FAILED
        failed = error if isinstance(error, Failed) else Failed(str(error) or "interrupted", code)
        if not path.exists() or path.read_bytes() == before:
            path.unlink(missing_ok=True)
            raise failed from None
        command = f"crewlet page {draft.again} --file {shlex.quote(name)}"
        kept = f"{failed}. Your text is in {name}; to save it: {command}"
        raise Failed(kept, failed.code) from None
    path.unlink()


def _run_editor(editor: str, path: Path) -> None:
    try:
        code = subprocess.call([*shlex.split(editor), str(path)])
    except (OSError, ValueError) as error:
        raise Failed(f"cannot run the editor {editor!r}: {error}; set $EDITOR", FAILED) from None
    if code:
        raise Failed(f"the editor exited with code {code}, so nothing was saved", FAILED)


def _applied(reply: Json) -> Json:
    """Return the reply of a write, or raise Failed if it is still pending.

    A pending write can still be rejected, so the user's draft must be kept.
    """
    if reply["outcome"] == "pending":
        raise Failed("the node has not confirmed the change yet; look at the page first", FAILED)
    return reply


@click.command(
    "new",
    epilog=examples("new eng/Runbook", "new eng/Rollback --parent Runbook --file -"),
)
@click.argument("address", metavar="SPACE/TITLE")
@file_option
@click.option("--body", metavar="TEXT", help="The text.")
@click.option("--parent", metavar="PAGE", help="Put it below PAGE.")
@click.option("--owner", metavar="HANDLE", help="The seat that keeps it correct.")
@click.option("--review-by", metavar="DATE", help="Wake the owner on DATE (YYYY-MM-DD).")
@note_option
@write_options
def new(call: StateCall, out: Output, address: str, file: IO[bytes] | None, **args: Any) -> None:
    """Create a page, in $EDITOR unless the text is given."""
    space, _, title = address.partition("/") if "/" in address else ("", "", address)
    request = {"space": space, "title": title, **given(args)}
    if file is not None and "body" in request:
        raise Failed("give --file or --body, not both", USAGE)
    if file is not None:
        request["body"] = _text_of(file.read(), file.name)
    if "body" in request:
        print_written(out, call("page.new", request))
        return
    call.read("page.ls", {"space": space, "limit": 1})  # fail before the user types
    with _edited("", f"new {shlex.quote(address)}") as draft:
        if not draft.text.strip():
            raise Failed("the text is empty, so no page was created; --body '' makes one", REFUSED)
        reply = _applied(call("page.new", {**request, "body": draft.text}))
    print_written(out, reply)


@click.command(
    "edit",
    epilog=examples(
        "edit eng/Runbook",
        "edit eng/Runbook --replace 'port 80' 'port 443'",
        "edit eng/Runbook --file - --version 3",
    ),
)
@page_argument
@file_option
@click.option("--version", type=int, metavar="N", help="Refuse unless the page is at version N.")
@click.option(
    "--replace", nargs=2, multiple=True, metavar="OLD NEW", help="OLD must occur exactly once."
)
@click.option("--append", metavar="TEXT", help="Add a paragraph at the end.")
@note_option
@write_options
def edit(
    call: StateCall,
    out: Output,
    file: IO[bytes] | None,
    version: int | None,
    replace: tuple[tuple[str, str], ...],
    **args: Any,
) -> None:
    """Change a page's text, in $EDITOR or as an option says.

    If the page changes while the editor is open, changes in different places are merged. Otherwise
    nothing is overwritten, and your text stays in a file. --file needs --version."""
    request = given({**args, "if_match": version})
    if file is not None:
        request["body"] = _text_of(file.read(), file.name)
    if replace:
        request["edits"] = [{"old": old, "new": new} for old, new in replace]
    if request.keys() & {"body", "edits", "append"}:
        print_written(out, call("page.set", request))
        return
    page = call.read("page.show", {"page": args["page"]})
    if page["trashed"]:
        raise Failed(f"the page is in the trash; see `crewlet page restore {page['id']}`", REFUSED)
    if version not in (None, page["version"]):
        raise Failed(f"the page is at version {page['version']}, not {version}", REFUSED)
    with _edited(page["body"], f"edit {page['id']} --version {page['version']}") as draft:
        reply = _applied(_save(call, page, draft, given({"note": args["note"]})))
    print_written(out, reply)


def _save(call: StateCall, base: Json, draft: _Draft, note: Json) -> Json:
    """Save the draft, merged with what others have saved since the version `base`.

    Raises Failed if they changed the same part, or if the page changes more than MAX_MERGES times.
    """
    from crewlet.features.knowledge.pages.edits import merged

    id = base["id"]
    merges = 0
    latest = call.read("page.show", {"page": id})
    while (text := merged(base["body"], draft.text, latest["body"])) is not None:
        tried = latest["version"]
        try:
            reply = call("page.set", {"page": id, "body": text, "if_match": tried, **note})
        except Failed as error:
            if error.code != REFUSED or merges == MAX_MERGES:
                raise
            latest = call.read("page.show", {"page": id})
            merges = merges + 1
            if latest["version"] == tried:  # so the refusal was not caused by a newer version
                raise
            continue
        if text != draft.text and reply["outcome"] == "applied":
            click.echo(f"crewlet: merged with version {tried} by {latest['by']}", err=True)
        return reply
    draft.again = f"edit {id} --version {latest['version']}"
    raise Failed(
        f"{latest['by']} changed the same part of the page meanwhile, so nothing was saved; add "
        f"what `crewlet page diff {id} --from {base['version']}` shows to your text",
        REFUSED,
    )
