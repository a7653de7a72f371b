"""Describe the fields that Jira shows beside an issue's text, and name those that are left out."""

from collections.abc import Mapping
from typing import Final

from crewlet.sources import adf, fields
from crewlet.sources.compose import bounded
from crewlet.sources.fields import Payload

SIDE_FIELDS: Final = "side_fields"
"""The metadata key. The fields stay out of the body, which is read as its sender's words."""

MAX_FIELD_CHARS: Final = 2000

_SHOWN: Final[Mapping[str, str]] = {
    "attachment": "files",
    "components": "components",
    "versions": "affects versions",
    "fixVersions": "fix versions",
    "environment": "environment",
    "duedate": "due",
    "resolution": "resolution",
    "parent": "parent",
}
_ELSEWHERE: Final = frozenset(
    {"summary", "description", "issuetype", "project", "status", "priority", "labels"}
    | {"assignee", "reporter", "security", "comment"}
)
"""The fields that other parts of the notification cover."""

_BOOKKEEPING: Final = frozenset(
    {"created", "creator", "updated", "lastViewed", "statuscategorychangedate", "workratio"}
    | {"watches", "votes", "progress", "aggregateprogress"}
)
_KNOWN: Final = _ELSEWHERE | _BOOKKEEPING | _SHOWN.keys()


def side_fields(issue: Payload) -> str:
    """Return one line, such as `components: API; left out: customfield_10020`."""
    texts = {label: _text(issue.get(key)) for key, label in _SHOWN.items()}
    others = (key for key, value in fields.stated(issue).items() if value != {})
    texts["left out"] = ", ".join(key for key in others if key not in _KNOWN)
    return "; ".join(
        f"{label}: {' '.join(bounded(text, MAX_FIELD_CHARS).split())}"
        for label, text in texts.items()
        if text
    )


def _text(value: object) -> str:
    entries = value if isinstance(value, list) else [value]
    names = [name for entry in entries[: fields.MAX_ITEMS] if (name := _name(entry))]
    if (more := len(entries) - fields.MAX_ITEMS) > 0:
        names.append(f"and {more} more")
    return ", ".join(names)


def _name(entry: object) -> str:
    if file := fields.text(entry, "filename"):
        return f"{file} {fields.text(entry, 'content')}".strip()
    return fields.text(entry, "name") or fields.text(entry, "key") or adf.text(entry)
