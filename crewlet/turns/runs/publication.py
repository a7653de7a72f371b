"""`Publication` is what a person sees before they approve a push or a merge: commit and files.

It is part of the request's arguments, so a yes holds for exactly this change. No I/O.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.common.wording import counted

MERGE: Final = "workspace.merge"
"""No tool can have this name, because of the dot."""

PUSH: Final = "workspace_push"

MAX_FILES: Final = 1000
FILES_CHARS: Final = 100_000
"""Of all their lines, so that a request stays within its own limit."""


class Publication(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The diff runs from `start` to `commit`, or to `tree` if a push has yet to commit.

    `files` has a line for each file, and `more_files` counts those beyond the limit. A merge has a
    `base`, the verdict of its `check`, and the `items` that it finishes. `earlier` counts the
    requests before it, and `landing` is the id of its row. `words` quotes what people have written.
    """

    branch: str
    start: str
    commit: str
    files: tuple[str, ...]
    more_files: int = 0
    tree: str = ""
    message: str = ""
    force: bool = False
    base: str = ""
    check: str = ""
    items: tuple[str, ...] = ()
    earlier: int = 0
    landing: str = ""
    words: tuple[str, ...] = ()

    def with_files(self, files: Sequence[object]) -> Publication:
        lines = [str(one) for one in files[:MAX_FILES]]
        named = tuple(lines[: bisect(list(accumulate(map(len, lines))), FILES_CHARS)])
        return msgspec.structs.replace(self, files=named, more_files=len(files) - len(named))

    @property
    def action(self) -> str:
        if not self.tree:
            return f"merge {self.commit[:7]} into {self.base}"
        return f"{'force-push' if self.force else 'push'} to {self.branch}"

    def lines(self) -> list[str]:
        """The agent's message comes last, so that it cannot push the files out of a notice."""
        more = f"and {counted(self.more_files, 'more file')}" if self.more_files else ""
        message = f"Message: {self.message!r}" if self.message else ""
        return list(filter(None, [self.check, *self.words, *self.files, more, message]))


def publication_of(tool: str, arguments: str) -> Publication | None:
    """None for another request, also for a push whose request was stored without these facts."""
    if tool not in (MERGE, PUSH):
        return None
    try:
        return msgspec.json.decode(arguments, type=Publication)
    except msgspec.DecodeError:
        return None
