"""The Plane source: verifies the signature and builds a notification."""

import hashlib
import re
from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.body import header
from crewlet.sources.changes import is_bookkeeping, lasting_change, spoken
from crewlet.sources.compose import VendorReading, compose, kind_of, refused
from crewlet.sources.event_facts import with_facts
from crewlet.sources.fields import Payload
from crewlet.sources.notification import Parsed
from crewlet.sources.plane import html as plane_html
from crewlet.sources.plane import rules
from crewlet.sources.quoting import TEACHES_NOTHING
from crewlet.sources.signatures import signed
from crewlet.sources.source import Source

_TAG: Final = re.compile(r"<[^<>]{0,2000}>")
_END: Final = re.compile(r"<br\s{0,9}/?>|</(?:p|div|li|h[1-6]|pre|blockquote|tr)>", re.IGNORECASE)
"""HTML tags that end a line."""

_QUOTE: Final = re.compile(r"</?blockquote[^<>]{0,2000}>", re.IGNORECASE)
"""A quote stays marked, because its words are not the sender's."""

_VERBS: Final[Mapping[str, str]] = {"create": "created", "update": "updated", "delete": "deleted"}
"""Older versions of Plane send actions in the present tense."""

_ITEM_EVENTS: Final = frozenset({"issue", "workitem"})
_CHANGE: Final = ("field", "old_value", "new_value", "old_identifier", "new_identifier")
_DATES: Final = ("updated_at", "last_activity_at", "created_at")


class Plane(Source):
    """The `plane` source. Stateless, so one instance serves all deliveries."""

    name = "plane"
    contact = "plane_user_id"
    kept = ("x-plane-delivery", "x-plane-event")

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether X-Plane-Signature is the hex HMAC-SHA256 of the body."""
        return signed(header(headers, "X-Plane-Signature"), body, secret, prefix="")

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        """Return X-Plane-Delivery, which is new on each retry. The occurrence is not."""
        return header(headers, "X-Plane-Delivery").strip()

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return exactly one notification or skip."""
        if not isinstance(payload, dict) or not payload:
            return [
                refused(self.name, "", f"the payload is {kind_of(payload)}, not a non-empty object")
            ]
        event = rules.event(headers, payload)
        if not event:
            return [refused(self.name, "", "neither the body nor the header names an event")]
        identity = rules.identity(event, payload)
        if not identity and rules.kind(event) in _ITEM_EVENTS:
            return [refused(self.name, event, "the payload does not name its work item")]
        facts = _metadata(event, payload)
        happening = _happening(event, facts)
        description = _description(fields.obj(payload, "data"))
        reading = VendorReading(
            event_type=event,
            identity=identity,
            sender=rules.sender(event, payload),
            addressed=tuple(rules.addressed(event, payload)) if identity else (),
            notify_followers=rules.followed(event),
            superseded=rules.kind(event) in _ITEM_EVENTS and not rules.is_creation(event, payload),
            occurrence=_occurrence(event, identity, payload),
            subject=fields.short(payload, "data", "name"),
            body=_body(event, payload, happening, description),
            happening=happening,
            description=description,
            metadata=facts,
            involved=tuple(rules.involved(event, payload)),
        )
        notification = compose(self.name, reading)
        is_described = identity or rules.comment(payload)
        return [
            notification if is_described else with_facts(notification, fields.obj(payload, "data"))
        ]


def _occurrence(event: str, identity: str, payload: Payload) -> str:
    """Return an id that is the same for all deliveries of one event, or '' if there is none.

    Plane repeats an event in retries and for each hook. It also sends a comment or an assignment
    twice.
    """
    comment = rules.uuid(rules.comment(payload), "id")
    at = fields.short(payload, "data", "updated_at")
    if comment and event.endswith(".created"):
        return f"{identity}:comment:{comment}" if identity else ""
    if identity and at and rules.field(payload) == "assignees":
        return f"{identity}:assignees:{at}"
    if not (event_id := fields.name(payload, "event_id")) and not at:
        return ""
    changed = [_shown(fields.at(payload, "activity", key)) for key in _CHANGE]
    parts = [event, event_id, fields.short(payload, "data", "id"), at, *changed]
    return hashlib.sha256("\n".join(parts).encode()).hexdigest()[:32]


def _shown(value: object) -> str:
    """Return a plain value, or the plain entries of a list, as text."""
    entries = value if isinstance(value, list) else [value]
    return ",".join(str(entry) for entry in entries if isinstance(entry, str | int | float))


def _body(event: str, payload: Payload, happening: str, description: str) -> str:
    """Return the text that the user wrote, or ''."""
    if comment := rules.comment(payload):
        return _comment(comment)
    data = fields.obj(payload, "data")
    if rules.kind(event).endswith(".link"):
        return _link(data, happening)
    if rules.is_creation(event, payload):
        return description
    if rules.field(payload) == "description" and description:
        return f"{happening}\n\n{description}"
    return ""


def _description(item: Payload) -> str:
    """Read the HTML, because Plane's `_stripped` fields glue lines together and have no links."""
    return plane_html.text(fields.text(item, "description_html")) or _plain(item, "description")


def _comment(comment: Payload) -> str:
    """Return the plain text, unless the HTML shows more."""
    plain = _plain(comment, "comment")
    html = fields.text(comment, "comment_html")
    if plain.strip() and _words(plane_html.text(html, mentions=False)) in ([], _words(plain)):
        return plain
    return plane_html.text(html)


def _has_lesson_in_code(comment: Payload) -> bool:
    """Whether the word `remember` occurs in or between the comment's code blocks.

    A comment that says `remember` can teach an agent a lesson, but pasted code must not. The
    comment's text cannot show the difference: Plane's plain text marks no code block, and typed
    backticks can undo the marks of one.
    """
    blocks = fields.text(comment, "comment_html").lower().partition("<pre")[2]
    return "remember" in plane_html.text(blocks.rpartition("</pre")[0] or blocks)


def _words(text: str) -> list[list[str]]:
    return [words for line in text.splitlines() if (words := line.split())]


def _plain(thing: Payload, text: str) -> str:
    """Return the field named `text`, such as `comment`, without HTML.

    Plane's `_stripped` field is used unless it is empty or the HTML has a quotation. It still
    contains character references, which are replaced.
    """
    stripped = fields.text(thing, f"{text}_stripped")
    html = fields.text(thing, f"{text}_html")
    if not stripped.strip() or _QUOTE.search(html):
        lines = _END.sub("\n", _QUOTE.sub("\n>>>\n", html))
        stripped = _TAG.sub("", lines).strip()
    return plane_html.unescaped(stripped)


def _link(data: Payload, happening: str) -> str:
    """Describe the event of a link, as in `workitem link created: The log https://…`."""
    parts = (fields.short(data, "title").strip(), fields.short(data, "url"))
    return ": ".join(filter(None, (happening, " ".join(filter(None, parts)))))


def _metadata(event: str, payload: Payload) -> dict[str, Any]:
    """Return the metadata as JSON values, omitting what the payload lacks."""
    data = fields.obj(payload, "data")
    activity = fields.obj(payload, "activity")
    identity = rules.identity(event, payload)
    stated = {
        "event": rules.kind(event),
        "action": event.rpartition(".")[2],
        "version": "v2" if rules.is_version_2(payload) else "v1",
        "page" if event.startswith("page") else "work_item": identity,
        "project": rules.uuid(data, "project") or rules.uuid(data, "project_id"),
        "workspace": rules.uuid(payload, "workspace_id"),
        "sequence": fields.number(data, "sequence_id"),
        "state": fields.short(data, "state", "name"),
        "priority": fields.short(data, "priority"),
        "labels": fields.names(data, ["labels"], "name"),
        "field": rules.field(payload),
        "old_value": _value(activity, "old_value", data),
        "new_value": _value(activity, "new_value", data),
        "changed": [name[:64] for name in list(fields.obj(payload, "previous_attributes"))[:50]],
        "comment_id": rules.uuid(rules.comment(payload), "id"),
        "access": fields.short(rules.comment(payload), "access"),
        TEACHES_NOTHING: _has_lesson_in_code(rules.comment(payload)) or None,
        "sender_name": fields.short(activity, "actor", "display_name"),
        "timestamp": fields.first(fields.moment(data, key) for key in _DATES),
    }
    return fields.stated({key: rules.said(value) for key, value in stated.items()})


def _value(activity: Payload, key: str, data: Payload) -> str:
    """Return the old or new value of a change if it is a short text or a list of assignees.

    Assignees appear by name if the item lists them. Other lists of ids are omitted.
    """
    people = fields.items(activity, key)
    if people and rules.field({"activity": activity}) == "assignees":
        named = {fields.text(one, "id"): one for one in fields.items(data, "assignees")}
        ids = [who for who in people if isinstance(who, str)]
        return ", ".join(fields.name(named.get(who), "display_name") or who[:64] for who in ids)
    value = fields.text(activity, key)
    return value if len(value) <= fields.MAX_TEXT and "<" not in value else ""


def _happening(event: str, metadata: Mapping[str, Any]) -> str:
    """Describe the event in one line, as in `issue updated (state: Todo → In Progress)`."""
    field = "" if event.startswith("issue_comment") else metadata.get("field", "")
    action = str(metadata.get("action", ""))
    done = "updated" if field else _VERBS.get(action, action)
    words = f"{rules.kind(event)} {done}".replace(".", " ").replace("_", " ")
    if field:
        before, after = (str(metadata.get(key, "")) for key in ("old_value", "new_value"))
        details = lasting_change(field, before, after) if before or after else field
        return f"{words} ({details})"
    changed = [spoken(name) for name in metadata.get("changed", ()) if not is_bookkeeping(name)]
    return f"{words} (changed: {', '.join(changed)})" if changed else words
