"""Build the subject, body and metadata of a Jira notification."""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import adf, fields
from crewlet.sources.atlassian import jira_rules as rules
from crewlet.sources.atlassian.shared import person
from crewlet.sources.changes import NOTHING, change, lasting_change
from crewlet.sources.fields import Payload
from crewlet.sources.jira_fields import SIDE_FIELDS, side_fields

_REST: Final = "/rest/"
_MAX_LABEL: Final = 255  # Jira's own limit


def subject(payload: Payload) -> str:
    """Return the issue's summary, or ''."""
    return fields.short(payload, "issue", "fields", "summary")


_SENDERS: Final = (
    ("user",),
    ("comment", "updateAuthor"),
    ("comment", "author"),
    ("worklog", "author"),
)
"""Where a payload may describe the acting user, the preferred place first."""


def body(payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Return the text that the user wrote, followed by the changes, or ''."""
    text = ""
    if rules.comment_deed(payload) in ("created", "updated"):
        text = adf.text(fields.at(payload, "comment", "body"))
    elif rules.event(payload) == "issue_created":
        return description(payload)
    if rules.event(payload) != "issue_updated":
        return text
    lines = [_change(entry) for entry in rules.changes(payload)]
    changed = "\n".join([happening(metadata), *lines]).rstrip("\n") if lines else ""
    return "\n\n".join(part for part in (text, changed) if part)


def description(payload: Payload) -> str:
    """Return the issue's description. Some deliveries have it only in the changelog."""
    if stated := adf.text(fields.at(payload, "issue", "fields", "description")):
        return stated
    entries = rules.changes(payload)
    texts = (fields.text(one, "toString") for one in entries if _field(one) == "description")
    return fields.first(texts)


def lead(payload: Payload, metadata: Mapping[str, Any]) -> str:
    """Return a one-line summary of the changes, for use once a later event supersedes the body.

    A long text is only named, as in `issue updated in POC-7 (description)`.
    """
    details = [lasting_change(_field(one), *_old_and_new(one)) for one in rules.changes(payload)]
    return happening(metadata, "; ".join(details))


def superseded(payload: Payload) -> bool:
    """Return whether a later event makes the text stale: true for updates without a comment."""
    action = rules.comment_deed(payload)
    return rules.event(payload) == "issue_updated" and action not in ("created", "updated")


def occurrence(payload: Payload) -> str:
    """Return an id of the comment, or of one edit of it, or ''.

    Jira delivers each comment twice, under different event names. Both get the same id.
    """
    key = rules.identity(payload)
    action = rules.comment_deed(payload)
    comment = fields.name(payload, "comment", "id")
    if not (key and comment and action):
        return ""
    edit = fields.name(payload, "comment", "updated") if action == "updated" else ""
    return ":".join(part for part in (key, "comment", comment, action, edit) if part)


def metadata(payload: Payload) -> dict[str, Any]:
    """Return the metadata as JSON values, omitting what the payload lacks."""
    issue = fields.obj(payload, "issue", "fields")
    return fields.stated(
        {
            "event": rules.event(payload),
            "issue_event": rules.issue_event(payload),
            "event_type": rules.finer_event(payload),
            "issue_key": rules.identity(payload),
            "issue_id": rules.issue_id(payload),
            "project": rules.identity(payload).rpartition("-")[0],
            "issue_type": fields.short(issue, "issuetype", "name"),
            "status": fields.short(issue, "status", "name"),
            "priority": fields.short(issue, "priority", "name"),
            "labels": [name for name in fields.items(issue, "labels") if _is_label(name)],
            "label": _labels_changed(payload),
            "assignee": next(iter(person(issue, "assignee")), ""),
            "reporter": next(iter(person(issue, "reporter")), ""),
            "restricted": True if fields.at(issue, "security") else None,
            SIDE_FIELDS: side_fields(issue),
            "changed": [fields.short(entry, "field") for entry in rules.changes(payload)],
            "comment_id": fields.name(payload, "comment", "id"),
            "comment": rules.comment_deed(payload),
            "public": fields.flag(payload, "comment", "jsdPublic"),
            "moved_from": f"jira:{old}" if (old := rules.previous_identity(payload)) else "",
            "attachment": fields.short(payload, "attachment", "filename")
            or fields.short(payload, "attachment", "fileName"),
            "link_type": fields.short(payload, "issueLink", "issueLinkType", "name"),
            "source_issue_id": _id(payload, "issueLink", "sourceIssueId"),
            "destination_issue_id": _id(payload, "issueLink", "destinationIssueId"),
            "sender_name": _display_name(payload),
            "bot": True if _is_by_app(payload) else None,
            "sprint": fields.short(payload, "sprint", "name"),
            "url": _url(payload),
            "timestamp": fields.epoch_ms(payload, "timestamp"),
        }
    )


def happening(metadata: Mapping[str, Any], details: str = "") -> str:
    """Describe the event as `issue updated in POC-7`, with any details in parentheses."""
    words = str(metadata.get("event", "")).replace("_", " ")
    where = metadata.get("issue_key", "")
    text = f"{words} in {where}" if where else words
    details = details or metadata.get("attachment") or metadata.get("link_type") or ""
    return f"{text} ({details})" if details else text


def _id(payload: Payload, *path: str) -> str:
    """Return an id as text. Webhooks send it as a number, and Forge as text."""
    return str(fields.number(payload, *path) or fields.name(payload, *path))


def _field(entry: Payload) -> str:
    return fields.short(entry, "field")


def _old_and_new(entry: Payload) -> tuple[str, str]:
    """Return the old and the new value, by name, else by account id."""
    return (
        fields.text(entry, "fromString") or fields.name(entry, "tmpFromAccountId"),
        fields.text(entry, "toString") or fields.name(entry, "tmpToAccountId"),
    )


def _change(entry: Payload) -> str:
    """Format a change as `- status: To Do → Done`. A long text follows in full on its own lines."""
    before, after = _old_and_new(entry)
    details = change(_field(entry), before, after)
    # If a value is long, has several lines or is unchanged, `change` gives only the field's name.
    if details != _field(entry):
        return f"- {details}"
    return f"- {details} is now:\n\n{after}\n" if after.strip() else f"- {details}: {NOTHING} now"


def _is_label(value: object) -> bool:
    return isinstance(value, str) and 0 < len(value) <= _MAX_LABEL


def _labels_changed(payload: Payload) -> list[str]:
    """Return the labels added or removed. The changelog lists labels in one string."""
    for entry in rules.changes(payload):
        if fields.text(entry, "field") == "labels":
            before = fields.short(entry, "fromString").split()
            after = fields.short(entry, "toString").split()
            return [name for name in (*after, *before) if (name in after) != (name in before)]
    return []


def _display_name(payload: Payload) -> str:
    return fields.first(fields.short(payload, *path, "displayName") for path in _SENDERS)


def _is_by_app(payload: Payload) -> bool:
    kinds = (fields.text(payload, *path, "accountType") for path in _SENDERS)
    return fields.first(kinds) == "app"


def _url(payload: Payload) -> str:
    """Return the issue's web URL, derived from the REST URL in the payload."""
    root, rest, _ = fields.short(payload, "issue", "self").partition(_REST)
    key = rules.identity(payload)
    return f"{root}/browse/{key}" if root and rest and key else ""
