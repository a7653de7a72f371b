"""Quotes the changed lines of protected files in a request to merge.

A change of such a file, as of the `Makefile`, could weaken the check, so a person must approve it.
With the quotes, they need not open the diff.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.diff import FileDiff, diff_of
from crewlet.features.landing.checks.judging.protect import is_lock_file
from crewlet.features.landing.checks.machine.verdict import Quote

MAX_QUOTED_FILES: Final = 10
MAX_QUOTED_LINES: Final = 20
"""The most lines that are quoted of one file."""
MAX_LINE_CHARS: Final = 200
"""The most characters that are quoted of one line."""


async def quotes_of(
    repository: Repository, base: str, commit: str, paths: Sequence[str]
) -> tuple[Quote, ...]:
    """Quote how `commit` changes these files. Raises GitFailed and OSError.

    The diff begins at the commit `base`, or with an empty `base` at the start of the history.
    Lock files and binary files are left out, and at most MAX_QUOTED_FILES are quoted.
    """
    readable = [path for path in paths if not is_lock_file(path)][:MAX_QUOTED_FILES]
    if not readable:
        return ()
    start = base or await repository.fork_point(base, commit)
    found = await diff_of(repository, start, commit, binary=False, only=readable)
    return tuple(quote for quote in map(quote_of, found.files[:MAX_QUOTED_FILES]) if quote.lines)


def quote_of(file: FileDiff) -> Quote:
    changed = list(_changed_lines(file.patch.decode(errors="replace")))
    lines = tuple(map(_shortened, changed[:MAX_QUOTED_LINES]))
    return Quote(file.path, lines, more=len(changed) - len(lines))


def _changed_lines(patch: str) -> Iterator[str]:
    """Yield the patch's added and removed lines.

    Only lines in a hunk count. A file's header also has lines that begin with `+` and `-`, and a
    patch can have a second header after its first hunks.
    """
    is_in_hunk = False
    for line in patch.split("\n"):
        if line.startswith(("@@", "diff --git ")):
            is_in_hunk = line.startswith("@@")
        elif is_in_hunk and line.startswith(("+", "-")):
            yield line.removesuffix("\r")


def _shortened(line: str) -> str:
    """Cut a long line, and say how much is missing.

    Otherwise an agent could hide a command behind many spaces, and the quote would look whole.
    """
    rest = len(line) - MAX_LINE_CHARS
    return f"{line[:MAX_LINE_CHARS]} [and {rest} more characters]" if rest > 0 else line
