"""The Confluence source, for webhooks of servers, Connect apps and Forge apps."""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.atlassian import confluence_rules as rules
from crewlet.sources.atlassian import shared as atlassian
from crewlet.sources.body import PATH_EVENT, header
from crewlet.sources.compose import VendorReading, compose, kind_of, refused
from crewlet.sources.event_facts import with_facts
from crewlet.sources.fields import Payload
from crewlet.sources.notification import Parsed
from crewlet.sources.source import Source

_PAGES: Final = frozenset({"page", "blog"})
_NOUNS: Final = _PAGES | {"comment"}


class Confluence(Source):
    """The `confluence` source. Stateless, so one instance serves all deliveries."""

    name = "confluence"
    contact = "atlassian_account_id"
    kept = ("x-request-id", "x-event-key", PATH_EVENT)

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Check X-Hub-Signature or, if that header is absent, the `token` in the URL."""
        return atlassian.verified(headers, body, secret)

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        """Return a server's X-Request-Id. The cloud sends none, so its retries look new."""
        return header(headers, "X-Request-Id").strip()

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return exactly one notification or skip."""
        if not isinstance(payload, dict) or not payload:
            return [
                refused(self.name, "", f"the payload is {kind_of(payload)}, not a non-empty object")
            ]
        event = rules.event(headers, payload)
        if not event:
            return [refused(self.name, "", "neither the body nor the URL names an event")]
        identity = rules.identity(payload)
        can_look_up = event == "comment_created" and bool(rules.identifier(rules.comment(payload)))
        if not identity and not rules.comment(payload) and rules.noun(event) in _NOUNS:
            return [refused(self.name, event, "the payload does not name its page")]
        facts = _metadata(rules.vendors_name(headers, payload), payload)
        reading = VendorReading(
            event_type=event,
            identity=identity,
            sender=rules.sender(payload),
            addressed=tuple(rules.addressed(event, payload)) if identity else (),
            notify_followers=rules.followed(event, payload),
            lookup=can_look_up,
            subject=fields.short(rules.page(payload), "title"),
            happening=_happening(event, facts),
            metadata=facts,
            involved=(facts.get("author", ""), *facts.get("participants", ())),
        )
        notification = compose(self.name, reading)
        is_described = rules.noun(event) in _NOUNS or rules.comment(payload)
        return [notification if is_described else with_facts(notification, payload, ("timestamp",))]


def _metadata(stated: str, payload: Payload) -> dict[str, Any]:
    """Return the metadata as JSON values, omitting what the payload lacks."""
    page = rules.page(payload)
    comment = rules.comment(payload)
    ancestors = fields.items(comment, "ancestors")
    return fields.stated(
        {
            "event": stated,
            "page_id": rules.identifier(page),
            "title": fields.short(page, "title"),
            "space": _space(page, payload),
            "version": fields.number(page, "version") or fields.number(page, "version", "number"),
            "author": fields.name(page, "creatorAccountId")
            or fields.name(page, "history", "createdBy", "accountId"),
            "comment_id": rules.identifier(comment),
            "in_reply_to": rules.identifier(ancestors[-1]) if ancestors else "",
            "participants": _authors(ancestors),
            "task_status": fields.short(payload, "task", "status"),
            "task_due": fields.moment(payload, "task", "dueDate"),
            "assignee": fields.name(payload, "task", "assignee"),
            "trigger": fields.short(payload, "updateTrigger"),
            "url": fields.first((fields.short(comment, "self"), fields.short(page, "self"))),
            "timestamp": fields.epoch_ms(payload, "timestamp")
            or fields.moment(payload, "eventCreatedDate"),
        }
    )


def _space(page: Payload, payload: Payload) -> str:
    return fields.first(
        (
            fields.short(page, "spaceKey"),
            fields.short(page, "space", "key"),
            fields.short(payload, "content", "space", "key"),
            fields.short(payload, "space", "key"),
        )
    )


def _authors(contents: list[Any]) -> list[str]:
    """Return the authors of the parent comments. They follow but are not addressed."""
    authors = (fields.name(each, "history", "createdBy", "accountId") for each in contents)
    return list(dict.fromkeys(name for name in authors if name))


def _happening(event: str, metadata: Mapping[str, Any]) -> str:
    """Describe the event: `comment 4712 created on page 838205441 in SP: A brand new page`.

    Confluence never sends the text, so a handler must fetch the page or comment by its id.
    """
    noun, _, action = event.rpartition("_")
    is_page = noun in _PAGES
    parts = [noun, metadata.get("page_id" if is_page else "comment_id", ""), action]
    if is_page and action == "updated" and metadata.get("version"):
        parts.append(f"to version {metadata['version']}")
    if noun == "comment" and metadata.get("in_reply_to"):
        parts.append(f"in reply to {metadata['in_reply_to']}")
    if not is_page and metadata.get("page_id"):
        parts.append(f"on page {metadata['page_id']}")
    if space := metadata.get("space"):
        parts.append(f"in {space}")
    summary = " ".join(filter(None, parts)).replace("_", " ")
    if title := metadata.get("title"):
        summary += f": {title}"
    elif metadata.get("page_id"):
        summary += " (title unknown)"
    return f"{summary} ({facts})" if (facts := _task(metadata)) else summary


def _task(metadata: Mapping[str, Any]) -> str:
    """Describe a task as `task: incomplete; assignee: ID; due: TIME`, or return ''."""
    named = (("task", "task_status"), ("assignee", "assignee"), ("due", "task_due"))
    return "; ".join(f"{name}: {metadata[key]}" for name, key in named if metadata.get(key))
