"""Rules for Jira events: the issue an event belongs to, and the users it addresses.

Jira delivers each comment twice: as `comment_created` (without its issue, on a self-hosted server)
and as `jira:issue_updated`.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from crewlet.sources import adf, fields
from crewlet.sources.atlassian.shared import person
from crewlet.sources.fields import Payload
from crewlet.sources.mentions import MAX_MENTIONS, MAX_SCANNED, without_between

_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")
_KEY: Final = re.compile(r"[A-Z][A-Z0-9_]{0,254}-[1-9][0-9]{0,14}", re.ASCII)
"""An issue key, such as `OPS-12`."""
_IN_SELF: Final = re.compile(r"/issue/([0-9]{1,18})/(?:comment|worklog)/", re.ASCII)
"""Finds the issue's id in the `self` URL of a comment or a work log entry."""
_MENTION: Final = re.compile(r"\[~(?:accountid:)?([^\[\]|\r\n]{1,255})\]")
_CODE: Final = tuple(
    (re.compile(rf"\{{{word}(?::[^}}\n]{{0,200}})?\}}"), re.compile(rf"\{{{word}\}}"))
    for word in ("code", "noformat")
)
"""The opening and closing patterns of `{code}` and `{noformat}` blocks."""
_COMMENTED: Final[Mapping[str, str]] = {
    "issue_commented": "created",
    "issue_comment_edited": "updated",
    "issue_comment_deleted": "deleted",
}
"""What was done to the comment, for each `issue_event_type_name` that is about one."""
_NOISE: Final = frozenset({"rank"})
"""Fields whose changes are ignored. `rank` is the position on a board."""

ISSUE_EVENTS: Final = frozenset({"issue_created", "issue_updated", "issue_deleted"})
COMMENT_EVENTS: Final = frozenset({"comment_created", "comment_updated", "comment_deleted"})


def event(payload: Payload) -> str:
    """Return `webhookEvent` without the `jira:` prefix, or ''."""
    name = fields.text(payload, "webhookEvent").removeprefix("jira:")
    return name if _NAME.fullmatch(name) else ""


def issue_event(payload: Payload) -> str:
    """Return the specific name of an update, like `issue_assigned`. Older servers send none."""
    name = fields.text(payload, "issue_event_type_name")
    return name if _NAME.fullmatch(name) else ""


def finer_event(payload: Payload) -> str:
    """Return the specific name of an `issue_updated` event, such as `issue_commented`, or ''.

    If the server sent none, the name is derived from what happened to the payload's comment.
    """
    if event(payload) != "issue_updated":
        return ""
    action = comment_deed(payload)
    derived = (name for name, done in _COMMENTED.items() if done == action)
    return issue_event(payload) or next(derived, "")


def identity(payload: Payload) -> str:
    """Return the issue key, or ''."""
    key = fields.text(payload, "issue", "key")
    return key if _KEY.fullmatch(key) else ""


def previous_identity(payload: Payload) -> str:
    """Return the key that the issue had before this move to another project, or ''."""
    moves = (one for one in changes(payload) if fields.text(one, "field").casefold() == "key")
    key = fields.first(fields.text(one, "fromString") for one in moves)
    return key if _KEY.fullmatch(key) else ""


def involved(payload: Payload) -> list[tuple[str, ...]]:
    """Return all names of the issue's assignee, reporter and creator."""
    roles = ("assignee", "reporter", "creator")
    return [names for role in roles if (names := person(payload, "issue", "fields", role))]


def issue_id(payload: Payload) -> str:
    """Return Jira's internal issue id, which a lookup uses for a comment without an issue."""
    stated = fields.name(payload, "issue", "id") or fields.name(payload, "worklog", "issueId")
    stated = stated or fields.name(payload, "attachment", "issueId")
    urls = (fields.short(payload, name, "self") for name in ("comment", "worklog"))
    in_urls = (match[1] for url in urls if (match := _IN_SELF.search(url)))
    return stated or next(in_urls, "")


def sender(payload: Payload) -> tuple[str, ...]:
    """Return all names of the acting user. Without `user`, use the object's author."""
    for path in (
        ("user",),
        ("comment", "updateAuthor"),
        ("comment", "author"),
        ("worklog", "updateAuthor"),
        ("worklog", "author"),
        ("attachment", "author"),
    ):
        if names := person(payload, *path):
            return names
    return ()


def comment_deed(payload: Payload) -> str:
    """Return what was done to the payload's comment: created, updated, deleted or ''."""
    event_name = event(payload)
    if event_name in COMMENT_EVENTS:
        return event_name.removeprefix("comment_")
    comment = fields.obj(payload, "comment")
    if event_name != "issue_updated":
        return ""
    if action := _COMMENTED.get(issue_event(payload)):
        return action
    created_at = fields.text(comment, "created")
    if not created_at:
        return ""
    return "created" if created_at == fields.text(comment, "updated") else "updated"


def changes(payload: Payload) -> list[Payload]:
    """Return the changelog entries, except those of ignored fields."""
    entries = fields.items(payload, "changelog", "items")
    objects = [entry for entry in entries if isinstance(entry, dict)]
    return [entry for entry in objects if fields.text(entry, "field").casefold() not in _NOISE]


def followed(payload: Payload) -> bool:
    """Return whether this event wakes the issue's followers."""
    event_name = event(payload)
    if event_name in COMMENT_EVENTS:
        return event_name != "comment_deleted"
    if event_name == "issue_updated":
        return comment_deed(payload) in ("created", "updated") or bool(changes(payload))
    return event_name in ISSUE_EVENTS


def addressed(payload: Payload) -> Iterator[str]:
    """Yield the users whom the event assigns or newly mentions. The sender may be among them."""
    event_name = event(payload)
    if event_name == "issue_created":
        yield from person(payload, "issue", "fields", "assignee")[:1]
        yield from _mentioned(fields.at(payload, "issue", "fields", "description"))
    if event_name == "issue_updated":
        for entry in changes(payload):
            yield from _addressed_by_change(entry, payload)
    if comment_deed(payload) == "created":
        yield from _mentioned(fields.at(payload, "comment", "body"))
    for who in fields.items(payload, "mentionedAccountIds"):  # only Forge sends it
        yield fields.name(who)


def _mentioned(text: object) -> tuple[str, ...]:
    """Return the mentions in wiki markup or in an Atlassian document."""
    if isinstance(text, str):
        return mentions(text)
    return tuple(dict.fromkeys(adf.mentions(text)))[:MAX_MENTIONS]


def mentions(text: str) -> tuple[str, ...]:
    """Return the mentions outside code: `[~accountid:ID]`, or `[~name]` on a server."""
    if "[~" not in text:
        return ()
    visible = text[:MAX_SCANNED]
    for opening, closing in _CODE:
        visible = without_between(visible, opening, closing)
    by_folded: dict[str, str] = {}
    for match in _MENTION.finditer(visible):
        name = match[1]
        if name.isprintable() and name.strip() == name:
            by_folded.setdefault(name.casefold(), name)
        if len(by_folded) == MAX_MENTIONS:
            break
    return tuple(by_folded.values())


def _addressed_by_change(entry: Payload, payload: Payload) -> Iterator[str]:
    """Yield the users that a changelog entry addresses: a new assignee or new mentions."""
    field = fields.text(entry, "field").casefold()
    if field == "assignee":
        yield _assignee(entry, payload)
    elif field == "description":
        mentioned_before = {name.casefold() for name in mentions(fields.text(entry, "fromString"))}
        for name in mentions(fields.text(entry, "toString")):
            if name.casefold() not in mentioned_before:
                yield name


def _assignee(entry: Payload, payload: Payload) -> str:
    """Return the new assignee's account id. The changelog may give the user name instead."""
    stated = fields.name(entry, "to")
    names = person(payload, "issue", "fields", "assignee")
    if stated and stated.casefold() in {name.casefold() for name in names}:
        return names[0]
    return fields.name(entry, "tmpToAccountId") or stated
