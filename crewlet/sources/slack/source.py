"""The Slack source: Events API, slash commands and interactivity, signed with a timestamp."""

import re
from collections.abc import Mapping
from typing import Any, Final

from crewlet.sources import fields
from crewlet.sources.body import RECEIVED, decode, decode_form, header, is_form
from crewlet.sources.event_facts import with_facts
from crewlet.sources.fields import Payload
from crewlet.sources.notification import Notification, Parsed, Reply, Skip, Verdict
from crewlet.sources.signatures import signed, without_tokens
from crewlet.sources.skip_reasons import PARSER_REFUSED
from crewlet.sources.slack import actions, events
from crewlet.sources.slack.events import SlackReading
from crewlet.sources.source import Source, Unverified

WINDOW_S: Final = 300
"""Maximum age of a delivery, as Slack recommends against replays."""

SKEW_S: Final = WINDOW_S
"""How far a timestamp may lie in the future. Slack's own rule is the same in both directions."""

_SENT: Final = re.compile(r"[0-9]{1,12}", re.ASCII)
_SECONDS: Final = re.compile(r"[0-9]{1,12}(\.[0-9]{1,9})?", re.ASCII)
_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,63}")
_TIME: Final = "X-Slack-Request-Timestamp"
_CALLBACK: Final = "event_callback"
_CHALLENGE: Final = "url_verification"
_LIMITED: Final = "app_rate_limited"


class Untimely(Unverified):
    """The signature is valid, but its time is too far from the node's clock."""

    def __str__(self) -> str:
        return (
            f"the signed time is more than {WINDOW_S} s from the node's clock: "
            "the clock is wrong, or the delivery is a replay"
        )


class Slack(Source):
    """The `slack` source. Stateless, so one instance serves all deliveries."""

    name = "slack"
    contact = "slack_user_id"
    kept = ("x-slack-retry-num", "x-slack-retry-reason", *events.CONTEXT)

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Check the signature of `v0:TIME:BODY`, and that TIME is within five minutes.

        The age is measured from `:received`. Without that pseudo-header, verification fails. Each
        app has its own signing secret, so `secret` may list several, separated by commas.
        """
        return _signed(headers, body, secret) and _fresh(headers)

    def authenticate(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> Any:
        """Like `verify`, but tell a wrong clock from a wrong secret. Return the decoded body."""
        if not _signed(headers, body, secret):
            raise Unverified
        if not _fresh(headers):
            raise Untimely
        return self.decode(headers, body)

    def payload_key(self, headers: Mapping[str, str], payload: object) -> str:
        """Return the event id, which is the same across retries, or a form's trigger id."""
        return fields.name(payload, "event_id") or fields.name(payload, "trigger_id")

    def decode(self, headers: Mapping[str, str], body: bytes) -> Any:
        """Decode JSON, a form's JSON `payload`, or a form's fields. Raises Unreadable."""
        if not is_form(headers):
            return decode(headers, body)
        form = decode_form(body)
        return decode(headers, body) if "payload" in form else form

    def reply(self, payload: object) -> Reply | None:
        """Echo a challenge, and answer a form with an empty 200.

        Slack would show any body of that answer to the user.
        """
        if not isinstance(payload, dict):
            return None
        challenge = fields.text(payload, "challenge")
        if payload.get("type") == _CHALLENGE and challenge:
            return Reply({"challenge": challenge}, publish=False)
        if payload.get("type") in (_CALLBACK, _CHALLENGE, _LIMITED):
            return None
        return Reply()

    def published(self, body: bytes) -> bytes:
        """Return the body with Slack's legacy verification token masked."""
        return without_tokens(body)

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return one notification or skip.

        A person's message that does not name its channel and time gives both.
        """
        if not isinstance(payload, dict) or not payload:
            return [_refused("", "the payload is not a non-empty object")]
        kind = fields.text(payload, "type") or actions.form_type(payload)
        event = fields.obj(payload, "event")
        named = (fields.text(event, "type"), fields.text(event, "subtype")) if event else (kind, "")
        if kind == _CALLBACK and not event:
            return [_refused(kind, "the event_callback has no event")]
        if not _NAME.fullmatch(kind) or not _NAME.fullmatch(named[0]):
            return [_refused("", "the payload does not name its type")]
        event_type = ".".join(part for part in named if _NAME.fullmatch(part))
        if kind == _CALLBACK:
            return _event(event_type, events.read(event, payload, headers), event)
        return [_form(kind, payload)]


def _event(event_type: str, reading: SlackReading, event: Payload) -> list[Parsed]:
    subject, body = events.said_in(reading)
    notification = _notification(event_type, reading, subject, body)
    if reading.from_human and not reading.address.partition:
        return [
            notification,
            _refused(event_type, "the message does not name its channel and time"),
        ]
    is_about_post = reading.content or event_type.startswith(("message", "reaction_"))
    return [
        notification if is_about_post else with_facts(notification, event, ("type", "event_ts"))
    ]


def _form(kind: str, payload: Payload) -> Notification:
    """Parse a payload that is not an event: a form, or a Slack notice about the connection."""
    if kind == actions.SLASH_COMMAND:
        text = actions.command_text(payload)
        return _notification(kind, actions.command(payload), text[: fields.MAX_TEXT], text)
    if kind in (_CHALLENGE, _LIMITED, actions.SSL_CHECK):
        return Notification(
            source=Slack.name,
            event_type=kind,
            verdict="nothing",
            sender=events.UNKNOWN,
            subject=kind.replace("_", " "),
            body=kind.replace("_", " "),
            metadata={"event": kind},
        )
    text = actions.action_text(payload)
    reading = actions.action(payload)
    notification = _notification(kind, reading, events.subject(reading), text)
    entries = fields.obj(fields.obj(payload, "view") or payload, "state", "values")
    return with_facts(notification, entries)


def _notification(event_type: str, reading: SlackReading, subject: str, body: str) -> Notification:
    address = reading.address
    partition = f"slack:{address.partition}" if address.partition else ""
    return Notification(
        source=Slack.name,
        event_type=event_type,
        verdict=_verdict(reading, event_type, partition),
        partition_key=partition,
        conversation_identity=f"slack:{address.identity}" if partition else "",
        sender=reading.sender,
        addressed=reading.addressed,
        subject=subject,
        body=body,
        occurrence=f"slack:{reading.occurrence}" if reading.occurrence else "",
        metadata=reading.facts,
        involved=reading.involved,
        sender_follows=reading.sender_follows,
    )


def _verdict(reading: SlackReading, event_type: str, partition: str) -> Verdict:
    """Return `wake` if a user is addressed, `follow` to tell only followers, or `nothing`."""
    if event_type == actions.SLASH_COMMAND:
        return "wake" if reading.addressed else "nothing"
    if not reading.from_human or not partition:
        return "nothing"
    return "wake" if reading.addressed else "follow"


def _signed(headers: Mapping[str, str], body: bytes, configured: bytes) -> bool:
    """Whether the signature fits `configured` or one of its comma-separated secrets."""
    content = b"v0:" + header(headers, _TIME).encode("utf-8", "replace") + b":" + body
    signature = header(headers, "X-Slack-Signature")
    candidates = dict.fromkeys((configured, *(secret.strip() for secret in configured.split(b","))))
    # All are compared, so that the timing does not reveal which secret fits.
    matches = [signed(signature, content, secret, prefix="v0=") for secret in candidates]
    return any(matches)


def _fresh(headers: Mapping[str, str]) -> bool:
    """Whether the signed time is close enough to the time at which the delivery was received."""
    sent = header(headers, _TIME)
    received = header(headers, RECEIVED)
    if not _SENT.fullmatch(sent) or not _SECONDS.fullmatch(received):
        return False
    return -SKEW_S <= float(received) - int(sent) <= WINDOW_S


def _refused(event_type: str, detail: str) -> Skip:
    return Skip(source=Slack.name, event_type=event_type, reason=PARSER_REFUSED, detail=detail)
