"""The GitLab source: verifies the token or signature and builds a notification."""

from collections.abc import Mapping, Sequence
from typing import Final

from crewlet.sources import fields
from crewlet.sources.body import RECEIVED, header
from crewlet.sources.compose import VendorReading, compose, kind_of, refused
from crewlet.sources.event_facts import with_facts
from crewlet.sources.fields import MAX_TEXT, first
from crewlet.sources.gitlab import rules, text
from crewlet.sources.notification import Parsed
from crewlet.sources.signatures import is_token, signed_standard
from crewlet.sources.source import Source

TOLERANCE_S: Final = 300
"""Maximum difference between a signed time and the arrival time."""

_DESCRIBED: Final = (*rules.ITEMS, "note", "pipeline", "push", "tag_push")
"""The kinds of event whose content the body and the metadata already cover."""

_CONTEXT: Final = (*rules.ITEMS, "object_kind", "project", "repository", "user")
"""For other kinds of event, the payload's fields are added to the text, except these."""


class GitLab(Source):
    """The `gitlab` source. Stateless, so one instance serves all deliveries."""

    name = "gitlab"
    contact = "gitlab_username"
    kept = ("x-gitlab-event", "x-gitlab-event-uuid", "idempotency-key", "webhook-id")

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Return whether the delivery is signed with a signing token or has the secret token.

        Only a signature protects the body. Its age is measured from the time of arrival, which the
        node adds as the pseudo-header `:received`.
        """
        if is_token(header(headers, "X-Gitlab-Token"), secret):
            return True
        sent = header(headers, "webhook-timestamp")
        content = f"{header(headers, 'webhook-id')}.{sent}.".encode("utf-8", "replace") + body
        stated = header(headers, "webhook-signature")
        return _is_recent(sent, header(headers, RECEIVED)) and signed_standard(
            stated, content, secret
        )

    def accounts(self, name: str) -> Sequence[tuple[str, str]]:
        """Most payloads name an author only by number, which the rules write as `id:31`."""
        if name.startswith(rules.BY_ID):
            return (("gitlab_user_id", name.removeprefix(rules.BY_ID)),)
        return ((self.contact, name),)

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        """Return the id that is stable across retries, or older servers' X-Gitlab-Event-UUID."""
        names = ("webhook-id", "Idempotency-Key", "X-Gitlab-Event-UUID")
        return first(header(headers, name).strip() for name in names)

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return exactly one notification or skip."""
        if not isinstance(payload, dict) or not payload:
            return [
                refused(self.name, "", f"the payload is {kind_of(payload)}, not a non-empty object")
            ]
        kind = rules.kind(payload)
        action = rules.action(payload)
        if not kind:
            return [refused(self.name, "", "neither object_kind nor event_name names an event")]
        event_type = f"{kind}.{action}" if action else kind
        identity = rules.identity(payload)
        if not identity and kind in (*rules.ITEMS, "note"):
            return [refused(self.name, event_type, "the payload does not name its conversation")]
        facts = text.metadata(header(headers, "X-Gitlab-Event")[:MAX_TEXT], payload)
        reading = VendorReading(
            event_type=event_type,
            identity=identity,
            sender=rules.sender(payload),
            addressed=tuple(rules.addressed(payload)),
            notify_followers=rules.followed(payload),
            superseded=text.superseded(payload),
            occurrence=text.occurrence(payload),
            subject=text.subject(payload, facts),
            body=text.body(payload, facts),
            happening=text.happening(facts),
            description=fields.text(rules.about(payload)[1], "description"),
            metadata=facts,
            involved=tuple(rules.involved(payload)),
            aliases=rules.aliases(payload),
        )
        notification = compose(self.name, reading)
        return [notification if kind in _DESCRIBED else with_facts(notification, payload, _CONTEXT)]


def _is_recent(sent: str, received: str) -> bool:
    try:
        return abs(float(received) - float(sent)) <= TOLERANCE_S
    except ValueError:
        return False
