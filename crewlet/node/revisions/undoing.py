"""Decides whether the file of a start undoes a change that was applied since the last. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise

from crewlet.common.wording import argument
from crewlet.node.revisions.revision import Revision


def undoes(text: str, kept: Sequence[Revision], node_id: str, *, is_read_only: bool) -> bool:
    """The last of `kept` is active, and differs from the file's `text`.

    A new text in a file that the node can write is an edit of the active one. A file that it
    cannot write may have been edited without ever getting the change."""
    start = max((at for at, one in enumerate(kept) if one.by == node_id), default=0)
    since = [one.source_text for one in kept[start:]]
    if len(since) == 1 or since[-1].splitlines() == text.splitlines():
        return False
    if any(one.source_text == text for one in kept):
        return True
    if not is_read_only:
        return False
    file = _lines(text)
    active = _lines(since[-1])
    return any(_lacks(file, *change, active) for change in pairwise(map(_lines, since)))


def _lacks(
    file: Counter[str], before: Counter[str], after: Counter[str], active: Counter[str]
) -> bool:
    """Whether the file is as before a change, in the lines that no later change has touched.

    A line such as `kind: human`, which the text has before and after, tells nothing."""
    changed = [line for line in before | after if before[line] != after[line] == active[line]]
    telling = [line for line in changed if not (before[line] and after[line])] or changed
    return bool(telling) and all(file[line] == before[line] for line in telling)


def _lines(text: str) -> Counter[str]:
    return Counter(filter(None, map(str.strip, text.splitlines())))


def undone_notice(lost: int) -> str:
    return (
        f"the company file lacks changes of revision {lost}, so this start has undone them; "
        f"`crewlet revision diff` shows them, and "
        f"`crewlet revision show {argument(str(lost))} | crewlet apply -` "
        "brings that revision back"
    )
