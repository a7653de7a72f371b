"""Applies replacements to a text, and finds the part in which two texts differ."""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import pairwise
from typing import Annotated

from msgspec import Meta, Struct

from crewlet.storage.statelog.domain import Rejected


class Edit(Struct, frozen=True, forbid_unknown_fields=True):
    old: Annotated[str, Meta(min_length=1, description="Text that occurs exactly once.")]
    new: Annotated[str, Meta(description="What replaces it; empty deletes it.")]


def replaced(body: str, edits: Sequence[Edit], version: int) -> str:
    """Apply all edits or none. Each `old` must occur exactly once in `body`. Raises Rejected."""
    spans = sorted(
        (_offset_of(body, edit.old, number, version), number, edit)
        for number, edit in enumerate(edits, 1)
    )
    for (start, first, edit), (following, second, _) in pairwise(spans):
        if start + len(edit.old) > following:
            raise Rejected("edits_overlap", f"edits {first} and {second} overlap; make them one")
    parts = []
    at = 0
    for start, _, edit in spans:
        parts += [body[at:start], edit.new]
        at = start + len(edit.old)
    return "".join([*parts, body[at:]])


def _offset_of(body: str, old: str, number: int, version: int) -> int:
    """Return the index of the only occurrence of `old`. Raises Rejected, naming edit `number`."""
    start = body.find(old)
    if start >= 0 and body.find(old, start + 1) < 0:
        return start
    what = f"the old text of edit {number} ({old[:60]!r})"
    if start >= 0:
        reason = "old_ambiguous"
        problem = "occurs more than once; add the text around it"
    elif " ".join(old.split()) in " ".join(body.split()):
        reason = "old_not_found"
        problem = "differs from the page in spaces or line ends; copy it exactly"
    else:
        reason = "old_not_found"
        problem = f"is not in version {version}; read the page again and copy the text exactly"
    raise Rejected(reason, f"{what} {problem}. Nothing was changed", edit=number, version=version)


def appended(body: str, text: str) -> str:
    """Add `text` as a new paragraph at the end."""
    if not body or not text or body.endswith(("\n\n", "\n\r\n")):
        return body + text
    newline = "\r\n" if "\r\n" in body else "\n"
    return body + newline * (1 if body.endswith("\n") else 2) + text


def difference(before: str, after: str) -> tuple[int, int, str]:
    """Return `start`, `end` and `new`, such that `before[:start] + new + before[end:]` is after."""
    start = _common_prefix_length(before, after)
    tail = _common_prefix_length(before[start:][::-1], after[start:][::-1])
    return start, len(before) - tail, after[start : len(after) - tail]


def merged(base: str, mine: str, theirs: str) -> str | None:
    """Combine two changes of `base`. Return None for a conflict.

    Each change is taken as one replaced range. They conflict unless a whole unchanged line lies
    between the two ranges.
    """
    if mine == theirs or base in (mine, theirs):
        return theirs if mine == base else mine
    changes = sorted(difference(base, one) for one in (mine, theirs))
    (start1, end1, new1), (start2, end2, new2) = changes
    if base.count("\n", end1, start2) < 2:
        return None
    return base[:start1] + new1 + base[end1:start2] + new2 + base[end2:]


def _common_prefix_length(one: str, other: str) -> int:
    """Return the length of the common prefix. Bisecting compares 1 MiB without a Python loop."""
    lengths = range(1, min(len(one), len(other)) + 1)
    return bisect_left(lengths, True, key=lambda length: one[:length] != other[:length])
