"""The Jira source, for webhooks of the cloud, of servers and of Forge apps."""

from collections.abc import Mapping
from typing import Final

from crewlet.sources.atlassian import jira_forge, jira_text
from crewlet.sources.atlassian import jira_rules as rules
from crewlet.sources.atlassian import shared as atlassian
from crewlet.sources.body import header
from crewlet.sources.compose import VendorReading, compose, kind_of, refused
from crewlet.sources.event_facts import with_facts
from crewlet.sources.notification import Parsed
from crewlet.sources.source import Source

_CONTEXT: Final = ("webhookEvent", "timestamp", "user", "issue")


class Jira(Source):
    """The `jira` source. Stateless, so one instance serves all deliveries."""

    name = "jira"
    contact = "atlassian_account_id"
    kept = ("x-atlassian-webhook-identifier",)

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        """Check X-Hub-Signature or, if that header is absent, the `token` in the URL."""
        return atlassian.verified(headers, body, secret)

    def delivery_key(self, headers: Mapping[str, str]) -> str:
        """Return X-Atlassian-Webhook-Identifier (stable across retries). Servers send none."""
        return header(headers, "X-Atlassian-Webhook-Identifier").strip()

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        """Return exactly one notification or skip."""
        if not isinstance(payload, dict) or not payload:
            return [
                refused(self.name, "", f"the payload is {kind_of(payload)}, not a non-empty object")
            ]
        payload = jira_forge.as_webhook(payload)
        event = rules.event(payload)
        if not event:
            return [refused(self.name, "", "webhookEvent does not name an event")]
        identity = rules.identity(payload)
        if not identity and event in rules.ISSUE_EVENTS:
            return [refused(self.name, event, "the payload does not name its issue")]
        facts = jira_text.metadata(payload)
        people = rules.involved(payload)
        reading = VendorReading(
            event_type=event,
            identity=identity,
            sender=rules.sender(payload),
            addressed=tuple(rules.addressed(payload)),
            notify_followers=rules.followed(payload),
            lookup=event == "comment_created",
            superseded=jira_text.superseded(payload),
            occurrence=jira_text.occurrence(payload),
            subject=jira_text.subject(payload),
            body=jira_text.body(payload, facts),
            happening=jira_text.lead(payload, facts)
            if jira_text.superseded(payload)
            else jira_text.happening(facts),
            description=jira_text.description(payload),
            metadata=facts,
            involved=tuple(names[0] for names in people),
            aliases={names[0]: names[1:] for names in people if names[1:]},
            previous_identity=rules.previous_identity(payload),
        )
        notification = compose(self.name, reading)
        is_described = event in rules.ISSUE_EVENTS or "comment" in payload
        return [notification if is_described else with_facts(notification, payload, _CONTEXT)]
