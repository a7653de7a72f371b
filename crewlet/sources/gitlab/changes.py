"""Format GitLab's `changes` object, which has the previous and current value of each field."""

from typing import Final

from crewlet.sources import fields
from crewlet.sources.changes import change, is_bookkeeping, spoken
from crewlet.sources.fields import Payload

_MAX_CHANGES: Final = 50
_OMITTED: Final = frozenset(
    {"id", "iid", "author_id", "state", "state_id", "total_time_spent", "time_change"}
)
"""Fields to omit: constants, totals, and what the event name already implies."""

_REVIEW_STATES: Final = {"requested_changes": "changes requested", "reviewed": "reviewed"}


def read(changes: Payload) -> list[str]:
    """Format the relevant changes: `reviewers: (none) → octo.qa`.

    For a long text or an unreadable value, only the field name appears.
    """
    named = [name for name in list(changes)[:_MAX_CHANGES] if not is_bookkeeping(name)]
    return [_change(name, changes) for name in named if name not in _OMITTED]


def _change(name: str, changes: Payload) -> str:
    sides = [_as_text(fields.at(changes, name, side)) for side in ("previous", "current")]
    return change(spoken(name), *sides)


def _as_text(value: object) -> str:
    """Format a string, number or boolean, or a list of users or labels by name."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list):
        return ", ".join(filter(None, map(_name_of, value[: fields.MAX_ITEMS])))
    return str(value) if isinstance(value, str | int) else ""


def _name_of(thing: object) -> str:
    """Return the name of a user or label, and the state of a reviewer."""
    name = fields.name(thing, "username") or fields.name(thing, "title")
    state = _REVIEW_STATES.get(fields.text(thing, "state"), "")
    note = state or ("asked again" if fields.flag(thing, "re_requested") else "")
    return f"{name} ({note})" if name and note else name
