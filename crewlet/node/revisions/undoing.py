"""Decides whether starting with a file undoes a change applied since the last start. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise

from crewlet.common.wording import argument
from crewlet.node.revisions.revision import Revision


def undoes(text: str, kept: Sequence[Revision], node_id: str, *, is_read_only: bool) -> bool:
    """Whether applying the file's `text` undoes a change that others applied since this node did.

    The last of `kept` is the active revision, and differs from `text`. A text that matches an
    earlier revision undoes the change. A new text in a file that the node can write counts as an
    edit of the active revision. A read-only file may never have received the change, so its lines
    are compared.
    """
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
    """Whether the file lacks the change from `before` to `after`.

    Only lines that no later change has touched are compared. A line that occurs both before and
    after, such as `kind: human`, is ignored unless the change has only such lines.
    """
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
