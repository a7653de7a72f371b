"""Rules for GitLab events: the conversation an event belongs to, and the users it addresses.

The kind of an event is read from the body. The header names only the hook, and a system hook also
sends merge requests and pushes. Numbers are the `iid` that users see, not the installation-wide
`id`.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from crewlet.sources import fields
from crewlet.sources.fields import Payload
from crewlet.sources.mentions import added, mentions

_SEGMENT: Final = r"[A-Za-z0-9_.-]{1,255}"
_PROJECT: Final = re.compile(rf"{_SEGMENT}(?:/{_SEGMENT}){{1,20}}", re.ASCII)
_GROUP: Final = re.compile(rf"{_SEGMENT}(?:/{_SEGMENT}){{0,20}}", re.ASCII)
_GROUP_URL: Final = re.compile(rf"/groups/({_SEGMENT}(?:/{_SEGMENT}){{0,20}}?)/-/", re.ASCII)
_SHA: Final = re.compile(r"[0-9a-fA-F]{7,64}")
_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")
_MENTION: Final = re.compile(
    r"""
    (?<![A-Za-z0-9_@])@
    (?P<path>[A-Za-z0-9_](?:[A-Za-z0-9_-]|\.(?=[A-Za-z0-9_]))*+
      (?:/[A-Za-z0-9_](?:[A-Za-z0-9_-]|\.(?=[A-Za-z0-9_]))*+)*+)
    (?!@)
    """,
    re.VERBOSE | re.ASCII,
)
_MAX_PATH: Final = 255
_EVERYBODY: Final = "all"

_IN_URL: Final[Mapping[str, re.Pattern[str]]] = {
    "#": re.compile(r"/(?:issues|work_items)/(\d{1,15})(?![\w-])"),
    "!": re.compile(r"/merge_requests/(\d{1,15})(?![\w-])"),
    "&": re.compile(r"/(?:epics|work_items)/(\d{1,15})(?![\w-])"),
}
"""Finds an object's number in its URL, by its sign: `#` issue, `!` merge request, `&` epic."""

ITEMS: Final[Mapping[str, str]] = {"issue": "#", "work_item": "#", "merge_request": "!"}
"""Object kinds that are conversations, mapped to the sign before their number."""

_NOTEABLES: Final[Mapping[str, str]] = {
    "merge_request": "!",
    "issue": "#",
    "work_item": "#",
    "epic": "&",
}
_COMMENT_TARGETS: Final = (*_NOTEABLES, "snippet", "commit")

FOLLOWED: Final[Mapping[str, frozenset[str]]] = {
    "issue": frozenset({"", "open", "update", "close", "reopen"}),
    "work_item": frozenset({"", "open", "update", "close", "reopen"}),
    "merge_request": frozenset({"", "open", "update", "close", "reopen", "merge"})
    | {"approved", "approval", "unapproved", "unapproval"},
    "note": frozenset({"", "create", "update"}),
    "wiki_page": frozenset({"create", "update"}),
    "pipeline": frozenset({""}),
}
"""Actions that wake followers. '' stands for a payload without an action."""

_ENDED: Final = frozenset({"success", "failed", "canceled", "skipped"})
_APPROVED: Final = frozenset({"approved", "approval"})
_REVIEWED: Final = frozenset({"requested_changes", "reviewed"})

BY_ID: Final = "id:"
"""The prefix of a user that is named by number. User names cannot contain a colon."""


def kind(payload: Payload) -> str:
    """Return `object_kind`, else `event_name`, which is all that group and system hooks send."""
    name = fields.text(payload, "object_kind") or fields.text(payload, "event_name")
    return name if _NAME.fullmatch(name) else ""


def action(payload: Payload) -> str:
    """Return the payload's action, or ''."""
    name = fields.text(payload, "object_attributes", "action")
    return name if _NAME.fullmatch(name) else ""


def project(payload: Payload) -> str:
    """Return `GROUP/PROJECT`, including subgroups, or ''."""
    path = fields.text(payload, "project", "path_with_namespace")
    return path if _PROJECT.fullmatch(path) else ""


def about(payload: Payload) -> tuple[str, Payload]:
    """Return the kind and the object that the conversation is about, or ('', {})."""
    what = kind(payload)
    if what in ITEMS:
        return what, fields.obj(payload, "object_attributes")
    if what == "pipeline":
        return "merge_request", fields.obj(payload, "merge_request")
    if what in ("note", "emoji"):
        targets = (name for name in _COMMENT_TARGETS if fields.obj(payload, name))
        if name := next(targets, ""):
            return name, fields.obj(payload, name)
    return "", {}


def number(payload: Payload) -> int | None:
    """Return the `iid`. If the object has none, take it from the object's URL."""
    name, thing = about(payload)
    sign = ITEMS.get(name) or _NOTEABLES.get(name, "")
    iid = fields.number(thing, "iid")
    if iid is None and sign:
        match = _IN_URL[sign].search(fields.short(thing, "url"))
        iid = int(match[1]) or None if match else None
    return iid


def identity(payload: Payload) -> str:
    """Return the payload's conversation, or ''.

    It is in GitLab's notation: `group/project#1` for an issue, `!1` for a merge request, `$1` for a
    snippet, `@SHA` for a commit, and `group&1` for an epic. A wiki page is
    `group/project/wiki/SLUG`.
    """
    project_path = project(payload)
    name, thing = about(payload)
    if kind(payload) == "wiki_page":
        slug = fields.name(payload, "object_attributes", "slug")
        return f"{project_path}/wiki/{slug}" if project_path and slug else ""
    if name == "snippet":
        snippet = fields.number(thing, "id")
        return f"{project_path}${snippet}" if project_path and snippet else ""
    if name == "commit":
        sha = fields.text(thing, "id") or fields.text(payload, "object_attributes", "commit_id")
        return f"{project_path}@{sha}" if project_path and _SHA.fullmatch(sha) else ""
    iid = number(payload)
    if name == "epic" or (name == "work_item" and not project_path):
        group_path = group(payload)
        return f"{group_path}&{iid}" if group_path and iid else ""
    sign = ITEMS.get(name, "")
    return f"{project_path}{sign}{iid}" if project_path and sign and iid else ""


def group(payload: Payload) -> str:
    """Return the group of an object without a project: an epic or a similar work item."""
    where = fields.obj(payload, "group")
    paths = (fields.text(where, key) for key in ("full_path", "path_with_namespace", "group_path"))
    path = fields.first(paths)
    if not path:
        match = _GROUP_URL.search(fields.short(about(payload)[1], "url"))
        path = match[1] if match else ""
    return path if _GROUP.fullmatch(path) else ""


def sender(payload: Payload) -> tuple[str, ...]:
    """Return the acting user. In member events `user_*` is the member, and the actor is unknown."""
    name = fields.name(payload, "user", "username") or fields.name(payload, "user", "name")
    if not name and kind(payload) in ("push", "tag_push"):
        name = fields.name(payload, "user_username") or fields.name(payload, "user_name")
    return (name,) if name else ()


def followed(payload: Payload) -> bool:
    """Return whether this event wakes the conversation's followers."""
    what = kind(payload)
    if action(payload) not in FOLLOWED.get(what, ()):
        return False
    if what == "pipeline":
        return fields.text(payload, "object_attributes", "status") in _ENDED
    return not (what == "note" and fields.flag(payload, "object_attributes", "system"))


def opened(payload: Payload) -> bool:
    """Return whether the object is new. Without an action, it must be open and never updated."""
    action_name = action(payload)
    thing = fields.obj(payload, "object_attributes")
    if action_name:
        return action_name in ("open", "create")
    created_at = fields.text(thing, "created_at")
    updated_at = fields.text(thing, "updated_at")
    state = fields.text(thing, "state")
    return bool(created_at) and created_at == updated_at and state in ("", "opened")


def addressed(payload: Payload) -> Iterator[str]:
    """Yield the addressed users in payload order, including the sender."""
    object_kind = kind(payload)
    action_name = action(payload)
    if object_kind == "note" and opened(payload) and followed(payload):
        yield from mentions(fields.text(payload, "object_attributes", "note"), names)
    elif object_kind in ITEMS and opened(payload):
        yield from fields.names(payload, ["assignees"], "username")
        yield fields.name(payload, "assignee", "username")
        yield from fields.names(payload, ["reviewers"], "username")
        yield from mentions(fields.text(payload, "object_attributes", "description"), names)
    elif object_kind in ITEMS and action_name == "update":
        yield from _added_users(payload, "assignees")
        yield from _added_users(payload, "reviewers")
        yield from _newly_mentioned(payload)
        if review_state(payload):
            yield from _author(payload)
    elif object_kind == "merge_request" and action_name in _APPROVED:
        yield from _author(payload)


def review_state(payload: Payload) -> str:
    """Return `requested_changes` or `reviewed` if a reviewer just finished a review, else ''."""
    change = fields.obj(payload, "changes", "reviewers")
    before = {
        fields.name(each, "username"): fields.text(each, "state")
        for each in fields.items(change, "previous")
    }
    for each in fields.items(change, "current"):
        state = fields.text(each, "state")
        if state in _REVIEWED and before.get(fields.name(each, "username")) != state:
            return state
    return ""


def involved(payload: Payload) -> Iterator[str]:
    """Yield the item's author and assignees, by name if the payload has it and else by number."""
    _, thing = about(payload)
    name_by_id = {number: name for name, (number,) in aliases(payload).items()}
    ids = [fields.at(thing, "author_id"), fields.at(thing, "assignee_id")]
    for each in [*ids, *fields.items(thing, "assignee_ids")]:
        if by_id := _by_id({"id": each}):
            yield name_by_id.get(by_id, by_id)
    yield from fields.names(payload, ["assignees"], "username")
    yield from fields.names(thing, ["assignees"], "username")
    yield fields.name(thing, "assignee", "username")


def aliases(payload: Payload) -> dict[str, tuple[str]]:
    """Return `{"ann": ("id:7",)}` for the users whose name and number the payload both has."""
    _, thing = about(payload)
    people = [fields.at(payload, "user"), fields.at(thing, "assignee")]
    for where, key in ((payload, "assignees"), (payload, "reviewers"), (thing, "assignees")):
        people += fields.items(where, key)
    pairs = ((fields.name(person, "username"), _by_id(person)) for person in people)
    return {name: (by_id,) for name, by_id in pairs if name and by_id}


def _by_id(person: object) -> str:
    user_id = fields.number(person, "id")
    return f"{BY_ID}{user_id}" if user_id else ""


def names(text: str) -> Iterator[str]:
    """Yield the mentions in a text: `@user.name`, and `@group/subgroup` as a team. Skip `@all`."""
    for match in _MENTION.finditer(text):
        path = match["path"]
        if len(path) <= _MAX_PATH and path.casefold() != _EVERYBODY:
            yield f"team:{path}" if "/" in path else path


def _added_users(payload: Payload, who: str) -> Iterable[str]:
    """Yield the users that a change added, and reviewers who were requested again."""
    before = fields.items(payload, "changes", who, "previous")
    was_re_requested = {
        fields.name(each, "username"): fields.flag(each, "re_requested") for each in before
    }
    for each in fields.items(payload, "changes", who, "current"):
        username = fields.name(each, "username")
        again = fields.flag(each, "re_requested") and not was_re_requested.get(username)
        if username not in was_re_requested or again:
            yield username


def _newly_mentioned(payload: Payload) -> tuple[str, ...]:
    """Return the mentions that an edit added. Without the previous text there are none."""
    change = fields.obj(payload, "changes", "description")
    if "previous" not in change:
        return ()
    return added(fields.text(change, "previous"), fields.text(change, "current"), names)


def _author(payload: Payload) -> Iterator[str]:
    """Yield the author's name if a user in the payload has the numeric `author_id`."""
    wanted = fields.number(payload, "object_attributes", "author_id")
    people = [fields.at(payload, "user"), *fields.items(payload, "assignees")]
    for person in [*people, *fields.items(payload, "reviewers")]:
        if wanted and fields.number(person, "id") == wanted:
            yield fields.name(person, "username")
