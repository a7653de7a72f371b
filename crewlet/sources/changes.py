"""Format field changes for people to read, such as `state: Todo → Done`."""

from typing import Final

NOTHING: Final = "(none)"

_MAX_SHOWN: Final = 80
"""Longest value that is shown. For a longer value, only the field name appears."""

_PROSE: Final = ("description", "environment", "body", "comment")
"""Fields of free text, by their first word."""


def change(field: str, before: str, after: str) -> str:
    """Format one change as `labels: (none) → urgent`.

    Return only the field name if a value is long, has several lines, or did not change.
    """
    sides = (before.strip() or NOTHING, after.strip() or NOTHING)
    if sides[0] == sides[1] or any(len(side) > _MAX_SHOWN or "\n" in side for side in sides):
        return field
    return f"{field}: {' → '.join(sides)}"


def lasting_change(field: str, before: str, after: str) -> str:
    """Like `change`, but a field of free text is only named.

    This is for a message's lead, which is still shown after later edits.
    """
    is_prose = field.lower().replace("_", " ").partition(" ")[0] in _PROSE
    return field if is_prose else change(field, before, after)


def is_bookkeeping(field: str) -> bool:
    """Return whether a field only records when or by whom a row was changed."""
    return field.endswith(("_at", "_by", "_by_id"))


def spoken(field: str) -> str:
    """Return a readable field name: `assignee_ids` becomes `assignees`."""
    name = field[:_MAX_SHOWN].removesuffix("_id")
    if name.endswith("_ids"):
        name = f"{name.removesuffix('_ids')}s"
    return name.replace("_", " ")
