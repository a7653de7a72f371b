"""Rules for Plane events: the item or page an event belongs to, and the users it addresses.

Webhook version 1 sends `event`, `action` and the change in `activity`. One change may arrive twice,
under two field names. Version 2 sends `workitem.updated` and `previous_attributes`. A parameter
called `name` is the event type that `event` returns.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from crewlet.sources import fields
from crewlet.sources.body import header
from crewlet.sources.fields import Payload
from crewlet.sources.mentions import MAX_MENTIONS, MAX_SCANNED

_WORD: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")
_DOTTED: Final = re.compile(r"[a-z][a-z0-9_]{0,63}(?:\.[a-z][a-z0-9_]{0,63}){0,4}")
_UUID: Final = re.compile(r"[0-9a-fA-F]{8}(?:-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}")
_MENTION: Final = re.compile(r"<mention-component\b([^<>]{0,2000})>", re.IGNORECASE)
_ATTRIBUTE: Final = re.compile(r"""\b(entity_identifier|entity_name)=["']([^"'<>]{1,64})["']""")
_NULL: Final = "None"
"""Version 2 writes a missing value as this text."""

_CREATED: Final = frozenset({"created", "create"})
_FOLLOWED: Final = _CREATED | {"updated", "update"}
"""Actions that wake followers. Older versions of Plane send `update`."""

_VERSION_1_KINDS: Final[Mapping[str, str]] = {
    "issue": "id",
    "issue_comment": "issue",
    "page": "id",
    "page_comment": "page",
}
"""Version 1 events that belong to a conversation, mapped to the field with its id."""

_ITEMS: Final = ("workitem", "page")
_ASSIGNEES: Final = frozenset({"assignees", "assignee_ids"})


def is_version_2(payload: Payload) -> bool:
    """Return whether the payload is of webhook version 2."""
    return fields.text(payload, "version") == "v2"


def event(headers: Mapping[str, str], payload: Payload) -> str:
    """Return the event type, such as `issue_comment.created` or `workitem.updated`.

    Some releases put the name of a constant in the body. The header is used then.
    """
    stated = fields.text(payload, "event")
    name = stated if _DOTTED.fullmatch(stated) else header(headers, "X-Plane-Event").strip()
    if not _DOTTED.fullmatch(name):
        return ""
    action = fields.text(payload, "action")
    return f"{name}.{action}" if _WORD.fullmatch(action) and not is_version_2(payload) else name


def kind(name: str) -> str:
    """Return the object type of an event: `workitem.comment` for `workitem.comment.created`."""
    return name.rpartition(".")[0] or name


def identity(name: str, payload: Payload) -> str:
    """Return the id of the work item or page, or ''."""
    data = fields.obj(payload, "data")
    if not is_version_2(payload):
        key = _VERSION_1_KINDS.get(kind(name), "")
        return uuid(data, key) or uuid(data, key, "id") if key else ""
    what = name.partition(".")[0]
    if what not in _ITEMS:
        return ""
    key = "issue_id" if what == "workitem" else "page_id"
    inner = (uuid(data, "comment", key), uuid(data, key), uuid(payload, "entity_id"))
    return fields.first((*inner, uuid(data, "id") if kind(name) == what else ""))


def uuid(payload: object, *path: str) -> str:
    """Return the UUID at `path`, or ''."""
    value = fields.text(payload, *path)
    return value if _UUID.fullmatch(value) else ""


def comment(payload: Payload) -> Payload:
    """Return the payload's comment, or {}."""
    if is_version_2(payload):
        return fields.obj(payload, "data", "comment")
    is_comment = fields.text(payload, "event").endswith("comment")
    return fields.obj(payload, "data") if is_comment else {}


def sender(name: str, payload: Payload) -> tuple[str, ...]:
    """Return the acting user. The item's creator counts only for a creation."""
    data = fields.obj(payload, "data")
    candidates = [
        uuid(payload, "activity", "actor", "id"),
        uuid(comment(payload), "actor_id"),
        uuid(comment(payload), "actor"),
        uuid(data, "updated_by_id"),
        uuid(data, "updated_by"),
    ]
    if _verb(name) in _CREATED:
        candidates += [uuid(data, "created_by_id"), uuid(data, "created_by")]
    actor = fields.first(candidates)
    return (actor,) if actor else ()


def field(payload: Payload) -> str:
    """Return the changed field of a version 1 payload. Both assignee fields are `assignees`."""
    name = fields.short(payload, "activity", "field")
    return "assignees" if name in _ASSIGNEES else name


def is_creation(name: str, payload: Payload) -> bool:
    """Return whether the item is new. Plane also sends `created` for additions to an item."""
    return _verb(name) in _CREATED and not field(payload)


def followed(name: str) -> bool:
    """Return whether this event wakes the conversation's followers."""
    return _verb(name) in _FOLLOWED


def addressed(name: str, payload: Payload) -> Iterator[str]:
    """Yield the addressed users in payload order, including the sender."""
    what = kind(name)
    data = fields.obj(payload, "data")
    if comment(payload) and _verb(name) in _CREATED:
        yield from mentions(fields.text(comment(payload), "comment_html"))
    elif what == "issue" and is_creation(name, payload):
        yield from _people(fields.items(data, "assignees"))
        yield from mentions(fields.text(data, "description_html"))
    elif what == "issue" and field(payload) == "assignees":
        yield from _assigned(fields.obj(payload, "activity"))
    elif name == "workitem.created":
        yield from _people(fields.items(data, "assignee_ids"))
    elif name == "workitem.updated":
        before = fields.at(payload, "previous_attributes", "assignee_ids")
        if isinstance(before, list):
            yield from _added_users(before, fields.items(data, "assignee_ids"))


def involved(name: str, payload: Payload) -> list[str]:
    """Return the creator and assignees of an item or page. Events of comments name neither."""
    if kind(name) not in ("issue", *_ITEMS):
        return []
    data = fields.obj(payload, "data")
    creators = [fields.at(data, key) for key in ("created_by", "created_by_id")]
    return _people(
        [*creators, *fields.items(data, "assignees"), *fields.items(data, "assignee_ids")]
    )


def mentions(html: str) -> tuple[str, ...]:
    """Return the users in the text's `<mention-component>` elements."""
    user_ids: dict[str, None] = {}
    for match in _MENTION.finditer(html[:MAX_SCANNED]):
        attributes = dict(_ATTRIBUTE.findall(match[1]))
        who = attributes.get("entity_identifier", "")
        if _UUID.fullmatch(who) and attributes.get("entity_name", "user_mention") == "user_mention":
            user_ids.setdefault(who)
        if len(user_ids) == MAX_MENTIONS:
            break
    return tuple(user_ids)


def said(value: object) -> object:
    """Return None for version 2's placeholder string `None`, else the value."""
    return None if value == _NULL else value


def _verb(name: str) -> str:
    return name.rpartition(".")[2]


def _assigned(activity: Payload) -> Iterable[str]:
    """Return new assignees. Plane sends either both lists of ids or only the added id."""
    after = fields.at(activity, "new_value")
    if isinstance(after, list):
        return _added_users(
            fields.items(activity, "old_value"), fields.items(activity, "new_value")
        )
    return (uuid(activity, "new_identifier"),)


def _added_users(before: list[object], after: list[object]) -> list[str]:
    users_before = set(_people(before))
    return [who for who in _people(after) if who not in users_before]


def _people(entries: Iterable[object]) -> list[str]:
    """Return the user ids of entries that are ids or objects with an `id`."""
    plain = (each if isinstance(each, str) else fields.text(each, "id") for each in entries)
    return [who for who in plain if _UUID.fullmatch(who)]
