"""`Publication` is what a person sees before they approve a push or a merge: commit and files.

It is part of the request's arguments, so a yes holds for exactly this change. No I/O.
"""

from bisect import bisect
from collections.abc import Sequence
from itertools import accumulate
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.common.wording import counted

MERGE: Final = "workspace.merge"
"""The tool name in a request to merge. No real tool can have it, because of the dot."""

PUSH: Final = "workspace_push"

MAX_FILES: Final = 1000
FILES_CHARS: Final = 100_000
"""The most characters of all lines in `files`, so that a request stays within its size limit."""


class Publication(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A push or a merge that waits for approval.

    The diff runs from `start` to `commit`, or to `tree` if a push has yet to commit. `files` has a
    line for each file, and `more_files` counts those beyond the limit. A merge also has:

    - `base`: the branch that it goes into.
    - `check`: the verdict of its check.
    - `items`: the items that it finishes.
    - `earlier`: how many requests came before this one.
    - `landing`: the id of the stored row that tracks the merge.
    - `words`: quotations of what people have written about the work.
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
        """Return the lines that a person is shown.

        The agent's message comes last, so that a long one cannot push the files out of a notice.
        """
        more = f"and {counted(self.more_files, 'more file')}" if self.more_files else ""
        message = f"Message: {self.message!r}" if self.message else ""
        return list(filter(None, [self.check, *self.words, *self.files, more, message]))


def publication_of(tool: str, arguments: str) -> Publication | None:
    """Decode the arguments of a request to push or merge.

    Returns None for another request, and for a push whose request was stored without these facts.
    """
    if tool not in (MERGE, PUSH):
        return None
    try:
        return msgspec.json.decode(arguments, type=Publication)
    except msgspec.DecodeError:
        return None
