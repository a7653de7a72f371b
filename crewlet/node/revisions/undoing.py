"""Detects a start with an outdated company file, so that the user can be warned. No I/O.

For example, a node starts with its file, a person adds a seat with `crewlet apply` from another
copy, and the node restarts with the first file. That start removes the seat again.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise

from crewlet.common.wording import argument
from crewlet.node.revisions.revision import Revision


def undoes(text: str, kept: Sequence[Revision], node_id: str, *, is_read_only: bool) -> bool:
    """Whether starting with the file's `text` undoes a change that another user or node applied.

    `kept` has the stored revisions, oldest first. The last one is active, and differs from `text`.
    Only changes after the last revision that `node_id` applied count.

    A text that equals an earlier revision undoes those changes. A new text in a writable file is
    taken for an edit of the active revision, because applied changes are written back to that file.
    A read-only file may never have received them, so its lines are compared with each change.
    """
    last_own_index = max((at for at, one in enumerate(kept) if one.by == node_id), default=0)
    texts = [one.source_text for one in kept[last_own_index:]]
    if len(texts) == 1 or texts[-1].splitlines() == text.splitlines():
        return False
    if any(one.source_text == text for one in kept):
        return True
    if not is_read_only:
        return False
    file = _lines(text)
    active = _lines(texts[-1])
    return any(_lacks(file, *change, active) for change in pairwise(map(_lines, texts)))


def _lacks(
    file: Counter[str], before: Counter[str], after: Counter[str], active: Counter[str]
) -> bool:
    """Whether the file lacks the change from `before` to `after`. `active` is today's revision.

    Each argument counts how often each line occurs in a text. A line that occurs both before and
    after the change, such as `kind: human`, says little about it. Such lines are compared only if
    the change has no others.
    """

    def is_changed_and_not_touched_since(line: str) -> bool:
        return before[line] != after[line] and after[line] == active[line]

    changed = [line for line in before | after if is_changed_and_not_touched_since(line)]
    compared = [line for line in changed if not (before[line] and after[line])] or changed
    return bool(compared) and all(file[line] == before[line] for line in compared)


def _lines(text: str) -> Counter[str]:
    """Count each line of the text, ignoring indentation and blank lines."""
    return Counter(filter(None, map(str.strip, text.splitlines())))


def undone_notice(lost: int) -> str:
    """Return the warning for a start that has undone changes of the revision numbered `lost`."""
    return (
        f"the company file lacks changes of revision {lost}, so this start has undone them; "
        f"`crewlet revision diff` shows them, and "
        f"`crewlet revision show {argument(str(lost))} | crewlet apply -` "
        "brings that revision back"
    )
