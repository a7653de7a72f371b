"""The GitHub source: verifies the signature and builds notifications."""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from crewlet.sources import fields
from crewlet.sources.body import header
from crewlet.sources.compose import UNKNOWN, bounded, each_once, kind_of, refused
from crewlet.sources.event_facts import with_facts
from crewlet.sources.fields import Payload
from crewlet.sources.github import acts, rules, text
from crewlet.sources.mentions import Names
from crewlet.sources.notification import Notification, Parsed, Verdict
from crewlet.sources.signatures import signed
from crewlet.sources.source import Source

_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")
_BOT: Final = "[bot]"

_CONTEXT: Final = ("repository", "organization", "enterprise", "installation", "sender")
"""The parts of every payload that are not described in side fields."""
_THREAD_CONTEXT: Final = (*_CONTEXT, *rules.THREADS.values(), "comment", "review", "label")
"""The parts of a payload that give no side fields: the body and the metadata cover them."""


class GitHub(Source):
    """The `github` source. Stateless, so one instance serves all deliveries."""

    name = "github"
    contact = "github_login"
    kept: tuple[str, ...] = ("x-github-delivery", "x-github-event", "x-github-hook-id")
    event_header = "X-GitHub-Event"
    sends_line_comments = True
    """Whether each line comment of a review has a webhook of its own."""

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether X-Hub-Signature-256 is the HMAC of the body under `secret`.

        An empty secret never matches. The older SHA-1 header is ignored.
        """
        return signed(header(headers, "X-Hub-Signature-256"), body, secret)

    def accounts(self, name: str) -> Sequence[tuple[str, str]]:
        """Return the contacts that a login may stand for, with the exact spelling first.

        An app acts as `NAME[bot]` but is mentioned as `@NAME`, so both spellings are tried.
        """
        folded = name.casefold()
        other = folded.removesuffix(_BOT) if folded.endswith(_BOT) else name + _BOT
        return (self.contact, name), (self.contact, other)

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        """Return X-GitHub-Delivery, which is the same for every redelivery and every hook."""
        return header(headers, "X-GitHub-Delivery").strip()

    def event_of(self, headers: Mapping[str, str]) -> str:
        return header(headers, self.event_header).strip()

    def mention_syntax(self) -> Names | None:
        return None

    def translated(self, event: str, payload: Payload) -> tuple[str, Payload]:
        """Return the event and the payload as GitHub would send them."""
        return event, payload

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return one result, or one per pull request for a check that names several."""
        event = self.event_of(headers)
        if not _NAME.fullmatch(event):
            detail = f"{self.event_header} is {event[:80]!r}, which is not an event name"
            return [refused(self.name, "", detail)]
        if not isinstance(payload, dict) or not payload:
            detail = f"the payload is {kind_of(payload)}, not a non-empty object"
            return [refused(self.name, event, detail)]
        event, payload = self.translated(event, payload)
        action = _action(payload)
        payload = rules.with_subject(event, action, payload)
        identities = rules.identities(event, payload)
        if not identities and event in (*rules.THREADS, rules.COMMIT_COMMENT):
            detail = "the payload does not name its conversation"
            return [refused(self.name, _type(event, action), detail)]
        return [_notification(self, event, action, payload, key) for key in identities or ("",)]


def _notification(
    source: GitHub, event: str, action: str, payload: Payload, identity: str
) -> Notification:
    """Build the notification for the conversation `identity`, such as `OWNER/REPO#7`, or ''."""
    sender = fields.name(payload, "sender", "login") or UNKNOWN
    addressed = rules.addressed(event, action, payload, source.mention_syntax())
    redundant = acts.is_redundant(event, action, payload, wraps=source.sends_line_comments)
    # GitHub sends several webhooks for one act, in any order. One that only repeats another must
    # not make the other assignees followers, or it would wake them as such if it came first.
    repeats = redundant or acts.repeats_opening(event, action, payload)
    others = tuple(login for login in addressed if login.casefold() != sender.casefold())
    key = f"{source.name}:{identity}" if identity else ""
    metadata = text.metadata(event, action, payload)
    if event in rules.RUNS and identity:
        metadata["number"] = int(identity.rpartition("#")[2])
    verdict = "nothing" if redundant else _verdict(event, action, others, key)
    notification = Notification(
        source=source.name,
        event_type=_type(event, action),
        verdict=verdict,
        partition_key=key,
        conversation_identity=key,
        sender=sender,
        addressed=() if redundant else others,
        subject=text.subject(event, payload, metadata),
        body=text.body(event, action, payload, metadata),
        lead=text.lead(event, action, metadata),
        occurrence=acts.occurrence(event, action, payload, key),
        metadata=metadata,
        involved=() if repeats else each_once(rules.involved(event, payload)),
        sender_follows=verdict != "nothing",
        previous_identity=metadata.get("moved_from", ""),
        description=bounded(fields.text(payload, rules.THREADS.get(event, ""), "body")),
    )
    if text.says_all(event, action):
        return notification
    return with_facts(
        notification, payload, _THREAD_CONTEXT if event in rules.THREADS else _CONTEXT
    )


def _verdict(event: str, action: str, others: tuple[str, ...], key: str) -> Verdict:
    """Return whom the event wakes: the users in `others`, only followers, or only routes' seats."""
    if others:
        return "wake"
    return "follow" if key and rules.followed(event, action) else "nothing"


def _action(payload: Payload) -> str:
    action = fields.text(payload, "action")
    return action if _NAME.fullmatch(action) else ""


def _type(event: str, action: str) -> str:
    return f"{event}.{action}" if action else event
