"""`crewlet page import` and `export`."""

import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common.exits import FAILED, OK, PARTIAL, REFUSED, Failed
from crewlet.cli.common.options import encoding_option, remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.state import Json, StateCall
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible
from crewlet.cli.knowledge.page_options import examples
from crewlet.common.wording import counted

COLUMNS: Final = columns_of("action file id note", free="note", spare="id")

space_option = click.option(
    "--space", default="", metavar="SPACE", help="Default: the folder's last one, or the only one."
)
dry_run_option = click.option("-n", "--dry-run", is_flag=True, help="Only show what would be done.")


class Terminal:
    """The node and the progress line of one import or export."""

    def __init__(self, data: Path) -> None:
        self._call = StateCall(data, writes=True, options={})
        self._shown = time.monotonic()
        self._open_line = False

    def read(self, verb: str, args: Mapping[str, object]) -> Json:
        return self._call.read(verb, args)

    def write(self, verb: str, args: Mapping[str, object]) -> Json:
        reply = self._call(verb, args)
        if reply["outcome"] == "pending":
            raise Failed("the node is behind its log", FAILED)
        return reply

    def progress(self, doing: str, done: int, total: int) -> None:
        """Rewrite one line on a terminal; elsewhere print a line every two seconds."""
        is_terminal = sys.stderr.isatty()
        if time.monotonic() - self._shown >= (0.1 if is_terminal else 2.0):
            self._shown = time.monotonic()
            self._open_line = is_terminal
            line = f"crewlet: {doing} {done} of {total}"
            click.echo(f"\r\x1b[K{line}" if is_terminal else line, err=True, nl=not is_terminal)

    def say(self, text: str) -> None:
        click.echo(("\r\x1b[K" if self._open_line else "") + visible(text), err=True)
        self._open_line = False


@contextmanager
def _refusals(terminal: Terminal, what: str) -> Iterator[None]:
    """Print the problems of a folder that cannot be `what` (imported or exported), and fail."""
    from crewlet.features.knowledge.pages.folder.state import FolderRefused

    try:
        yield
    except FolderRefused as refused:
        for problem in refused.problems:
            terminal.say(problem)
        problems = counted(len(refused.problems), "problem")
        raise Failed(f"{problems}; nothing was {what}", REFUSED) from None
    except OSError as error:
        raise Failed(f"{error.filename}: {error.strerror}; nothing was {what}", FAILED) from None


def _finish(
    terminal: Terminal, out: Output, rows: list[Json], run: Callable[[], None] | None
) -> int:
    """Call `run`, print the plan's `rows` and a summary, and return the exit code.

    `run` is None in a dry run. If it fails halfway, only the rows that are `done` are printed.
    """
    code = OK
    try:
        if run is not None:
            run()
    except (Failed, OSError, UnicodeEncodeError) as error:
        rows = [row for row in rows if row["done"]]
        terminal.say(f"crewlet: stopped: {error}. Run the command again to do the rest")
        changed = any(row["action"] not in ("unchanged", "skip") for row in rows)
        code = PARTIAL if changed else FAILED
    shown = [
        row for row in rows if out.format != "table" or row["action"] != "unchanged" or row["note"]
    ]
    counts = sorted(Counter(row["action"] for row in rows).items())
    summary = ", ".join(f"{action} {count}" for action, count in counts) or "nothing to do"
    terminal.say(f"crewlet: {summary}{' (dry run: nothing was changed)' if run is None else ''}")
    if retitled := sum(row.get("retitled", False) for row in rows):
        terminal.say(f"crewlet: {counted(retitled, 'title')} changed to be unique; see the notes")
    if dead := sum(len(row.get("dead_links", ())) for row in rows):
        terminal.say(f"crewlet: {counted(dead, 'link')} without a page; -o json lists all")
    if shown or out.format != "table":
        out.rows(map(encode, shown), COLUMNS)
    return code


@click.command("import", epilog=examples("import . --space eng --dry-run", "import ."))
@click.argument("folder", type=click.Path(exists=True, file_okay=False, path_type=Path))
@space_option
@dry_run_option
@click.option("--force", is_flag=True, help="Overwrite pages that changed since the last export.")
@encoding_option
@click.option(
    "--ignore-key",
    "ignore_keys",
    multiple=True,
    type=click.Choice(["title", "owner", "review_by"]),
    help="Leave this key of the front matter in the text; repeatable.",
)
@remote_options
def import_folder(data: Path, out: Output, folder: Path, dry_run: bool, **options: Any) -> int:
    """Create and update the pages of a space from a folder of Markdown.

    Subfolders become parents. If any file is bad or conflicts with its page, nothing is imported.
    An import never removes a page."""
    from crewlet.features.knowledge.pages.folder.import_export import Import

    terminal = Terminal(data)
    with _refusals(terminal, "imported"):
        job = Import(terminal, folder, **options)
    return _finish(terminal, out, job.rows, None if dry_run else job.run)


@click.command("export", epilog=examples("export wiki --space eng", "export wiki --dry-run"))
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
@space_option
@dry_run_option
@click.option("--force", is_flag=True, help="Overwrite files that changed since the last export.")
@remote_options
def export_folder(data: Path, out: Output, folder: Path, dry_run: bool, **options: Any) -> int:
    """Write the pages of a space to a folder of Markdown.

    A file that you have changed is kept. An unchanged file whose page is gone is removed."""
    from crewlet.features.knowledge.pages.folder.import_export import Export

    terminal = Terminal(data)
    with _refusals(terminal, "exported"):
        job = Export(terminal, folder, **options)
    return _finish(terminal, out, job.rows, None if dry_run else job.run)
