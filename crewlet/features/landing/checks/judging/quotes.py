"""Quotes the changed lines of protected files in a request to merge.

A change of such a file, as of the `Makefile`, could weaken the check, so a person must approve it.
With the quotes, they need not open the diff.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.diff import FileDiff, diff_of
from crewlet.features.landing.checks.judging.protect import is_lock_file
from crewlet.features.landing.checks.machine.verdict import Quote

QUOTED_FILES: Final = 10
QUOTED_LINES: Final = 20
"""Of each file."""
LINE_CHARS: Final = 200


async def quotes_of(
    repository: Repository, base: str, commit: str, paths: Sequence[str]
) -> tuple[Quote, ...]:
    """Quote these files, except lock files and binary ones. Raises GitFailed and OSError."""
    readable = [path for path in paths if not is_lock_file(path)][:QUOTED_FILES]
    if not readable:
        return ()
    start = base or await repository.fork_point(base, commit)
    found = await diff_of(repository, start, commit, binary=False, only=readable)
    return tuple(quote for quote in map(quote_of, found.files[:QUOTED_FILES]) if quote.lines)


def quote_of(file: FileDiff) -> Quote:
    changed = list(_changed_lines(file.patch.decode(errors="replace")))
    lines = tuple(map(_shortened, changed[:QUOTED_LINES]))
    return Quote(file.path, lines, more=len(changed) - len(lines))


def _changed_lines(patch: str) -> Iterator[str]:
    """The header also has lines that begin with `+` and `-`, and may come twice."""
    is_in_hunk = False
    for line in patch.split("\n"):
        if line.startswith(("@@", "diff --git ")):
            is_in_hunk = line.startswith("@@")
        elif is_in_hunk and line.startswith(("+", "-")):
            yield line.removesuffix("\r")


def _shortened(line: str) -> str:
    """Cut a long line, and say so: blanks could push a command out of the quote unseen."""
    rest = len(line) - LINE_CHARS
    return f"{line[:LINE_CHARS]} [and {rest} more characters]" if rest > 0 else line
