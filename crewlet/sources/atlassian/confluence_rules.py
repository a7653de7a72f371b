"""Rules for Confluence events: the page an event belongs to, and the users it addresses.

There are three payload shapes. A server puts the event in `event` and sends only ids. A Connect app
names the event only in the URL. Forge sends `eventType` and puts the object in `content`. Event
names are normalised to the form `page_created`.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from crewlet.sources import fields
from crewlet.sources.body import PATH_EVENT, header
from crewlet.sources.fields import Payload

_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")
_FORGE: Final = re.compile(r"avi:confluence:([a-z_]{1,40}):([a-z_]{1,40})(?::[\w:]{1,80})?", re.A)
"""A Forge event name, such as `avi:confluence:created:page`: the action, then the object."""
_ID: Final = re.compile(r"[1-9][0-9]{0,18}", re.ASCII)
_PAGES: Final = frozenset({"page", "blogpost", "blog"})
_MAX_LEVELS_TO_PAGE: Final = 5
"""Maximum number of levels searched from a comment up to its page."""

_LIFECYCLE: Final = frozenset({"created", "updated", "moved", "restored", "archived", "unarchived"})
FOLLOWED: Final[Mapping[str, frozenset[str]]] = {
    "page": _LIFECYCLE | {"published", "copied"},
    "blog": _LIFECYCLE | {"published"},
    "comment": frozenset({"created", "updated"}),
    "task": frozenset({"created", "updated"}),
}
"""Actions that wake followers. Deletions, likes and views do not."""


def event(headers: Mapping[str, str], payload: Payload) -> str:
    """Return the event's name in the form `page_created`, or ''."""
    stated = vendors_name(headers, payload)
    forge = _FORGE.fullmatch(stated)
    if forge is None:
        return stated
    noun = "blog" if forge[2] == "blogpost" else forge[2]
    return f"{noun}_{forge[1]}"


def vendors_name(headers: Mapping[str, str], payload: Payload) -> str:
    """Return the event name as Confluence sent it, or ''."""
    stated = (
        fields.text(payload, "eventType"),
        fields.text(payload, "event"),
        header(headers, "X-Event-Key"),
        header(headers, PATH_EVENT),
    )
    return fields.first(each for each in stated if _NAME.fullmatch(each) or _FORGE.fullmatch(each))


def noun(name: str) -> str:
    """Return the object type of an event: `comment` for `comment_created`."""
    return name.rpartition("_")[0]


def page(payload: Payload) -> Payload:
    """Return the page or blog post of the conversation, or {}."""
    for key in ("page", "blog", "blogpost", "attachedTo"):
        if entry := fields.obj(payload, key):
            return entry
    for key in ("comment", "content"):
        if entry := fields.obj(payload, key):
            return _page_of(entry)
    return payload if fields.text(payload, "type") in _PAGES else {}


def identity(payload: Payload) -> str:
    """Return the page id, or ''. A comment's id is never used."""
    return identifier(page(payload))


def identifier(thing: Payload) -> str:
    """Return the id of a page or comment as text, or ''.

    `idAsString` is preferred, because Cloud ids can exceed the integers that JSON keeps exactly.
    """
    for key in ("idAsString", "id"):
        stated = fields.text(thing, key)
        if _ID.fullmatch(stated):
            return stated
    number = fields.number(thing, "id")
    return str(number) if number else ""


def comment(payload: Payload) -> Payload:
    """Return the payload's comment, or {}."""
    content = fields.obj(payload, "content")
    is_comment = fields.text(content, "type") == "comment"
    return content if is_comment else fields.obj(payload, "comment")


def sender(payload: Payload) -> tuple[str, ...]:
    """Return the acting user: a cloud account id, or a server's opaque user key."""
    stated = (fields.name(payload, key) for key in ("atlassianId", "userAccountId", "userKey"))
    user = fields.first((*stated, fields.name(payload, "history", "createdBy", "accountId")))
    return (user,) if user else ()


def followed(name: str, payload: Payload) -> bool:
    """Return whether followers are woken. They are not if the editor suppressed notifications."""
    if fields.flag(payload, "suppressNotifications"):
        return False
    return name.rpartition("_")[2] in FOLLOWED.get(noun(name), ())


def addressed(name: str, payload: Payload) -> Iterator[str]:
    """Yield the addressed users. Payloads contain no text, so there are no mentions."""
    if noun(name) == "task" and name in ("task_created", "task_updated"):
        yield fields.name(payload, "task", "assignee")


def _page_of(thing: Payload) -> Payload:
    """Walk from a comment up to its page, through `container` or `parent`."""
    for _ in range(_MAX_LEVELS_TO_PAGE):
        kind = fields.text(thing, "contentType") or fields.text(thing, "type")
        if kind in _PAGES:
            return thing
        thing = fields.obj(thing, "container") or fields.obj(thing, "parent")
    return {}
