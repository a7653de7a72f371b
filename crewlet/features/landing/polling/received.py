"""Finds out whether a polled change has already arrived as a webhook, so that it counts only once.

It looks at the recorded webhooks, which share no id with polled changes. A comment or an opening
happens only once, so it is matched by what it is. Any other change is matched with a webhook of its
kind at about the same time.
"""

import asyncio
from collections import defaultdict
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgspec

from actors.admin import Refused
from crewlet import topics
from crewlet.broker.retained import RetainsEvents
from crewlet.events import types
from crewlet.features.landing.polling.deliveries import Delivery, seconds
from crewlet.features.landing.polling.poller import OVERLAP_S
from crewlet.framework.feature import Host
from crewlet.sources import fields, registry
from crewlet.sources.body import Unreadable, field_of, is_form
from crewlet.sources.fields import Payload
from crewlet.sources.github import rules as github_rules
from crewlet.sources.github.source import GitHub
from crewlet.storage.event_store.rows import KEEP_DAYS
from crewlet.storage.history.arguments import EventsArgs

WAIT_FOR_WEBHOOK_S: Final = 10.0
"""How long a new change's webhook is waited for."""

MIN_WAIT_S: Final = 2.0
"""The least wait, for a webhook that was accepted before a stop and is only routed now."""

EARLY_S: Final = 2.0
LATE_S: Final = 60.0
"""A webhook may be recorded from EARLY_S before its change until LATE_S after it.

It can seem early, because a vendor states its time in whole seconds.
"""

MAX_WEBHOOKS: Final = 2000
"""The most recorded webhooks that are read from each source."""

RECORDED_S: Final = KEEP_DAYS * 86_400.0
"""How long the record of a webhook is kept."""


class Fingerprint(NamedTuple):
    """What a webhook and a polled change are matched by.

    `what` is the kind of event, followed by the comment's id or else by the sender's login.
    """

    conversations: tuple[str, ...]
    what: str
    happens_once: bool


class ReceivedWebhooks:
    """The recorded webhooks of one vendor, for one poll.

    `_times` has the times of each fingerprint, and `_covered` the span of change times for
    which that is complete. `_without_body` has the kind and time of webhooks whose body is not
    available. Each of those can match one change.
    """

    def __init__(self, host: Host, vendor: str) -> None:
        source = registry.find(vendor)
        assert isinstance(source, GitHub)
        self._host = host
        self._source = source
        self._times: dict[Fingerprint, list[float]] = {}
        self._without_body: list[tuple[str, float]] = []
        self._covered = (0.0, 0.0)

    async def has(self, change: Delivery, skew_s: float, since: float) -> bool:
        """Whether the change has arrived as a webhook. Raises BrokerError.

        `skew_s` is how far the vendor's clock is ahead, and `since` is where the poll begins.
        """
        at = change.at - skew_s
        now = self._host.clock.now().timestamp()
        if at < now - RECORDED_S and change.at <= since + OVERLAP_S:
            # The change is too old to be looked up. It is from about the time of the last poll, so
            # the node was running then and is taken to have received its webhook.
            return True
        if not self._covered[0] <= at <= self._covered[1]:
            await asyncio.sleep(
                min(WAIT_FOR_WEBHOOK_S, max(MIN_WAIT_S, at + WAIT_FOR_WEBHOOK_S - now))
            )
            await self._read(at)
        kind = f"{change.event}.{change.payload['action']}"
        for webhook_kind, webhook_at in self._without_body:
            if webhook_kind == kind and abs(webhook_at - at) <= EARLY_S:
                self._without_body.remove((webhook_kind, webhook_at))
                return True
        fingerprint = _fingerprint(change.event, change.payload)
        times = self._times.get(fingerprint, ())
        return any(fingerprint.happens_once or -EARLY_S <= one - at <= LATE_S for one in times)

    async def _read(self, start: float) -> None:
        """Load the webhooks that could belong to changes since `start`, except polled ones."""
        end = self._host.clock.now().timestamp() - WAIT_FOR_WEBHOOK_S
        since = datetime.fromtimestamp(start - LATE_S, UTC)
        deliveries = await self._deliveries(since)
        self._covered = (start, end)
        self._times = defaultdict(list)
        self._without_body = []
        for stored in deliveries:
            if fields.text(stored, "delivery").startswith("poll-"):
                continue
            at = seconds(stored, "timestamp")
            headers = fields.obj(stored, "headers")
            body = fields.text(stored, "text").encode()
            if not body:
                self._without_body.append((fields.text(stored, "event"), at))
            with suppress(msgspec.MsgspecError, Unreadable):
                body = field_of(body, "payload") if is_form(headers) else body
                payload = msgspec.json.decode(body, type=dict)
                fingerprint = _fingerprint(
                    *self._source.translated(self._source.event_of(headers), payload)
                )
                self._times[fingerprint].append(at)

    async def _deliveries(self, since: datetime) -> list[Payload]:
        """Return the vendor's recorded webhooks since then, from two sources.

        Only the event stores have the bodies. The broker also has those that a dead node received.
        """
        host = self._host
        events: list[bytes] = []
        if isinstance(host.broker, RetainsEvents):
            async for page in host.broker.retained(topics.event(types.INBOUND_DELIVERY), since):
                events = [*events, *page][-MAX_WEBHOOKS:]
        wanted = EventsArgs(type=types.INBOUND_DELIVERY, source=self._source.name, since=since)
        with suppress(Refused):  # no node has an event store
            stored = await host.vitals.history.details(wanted, MAX_WEBHOOKS)
            events += [bytes(row.event) for row in stored.rows]
        by_id = {fields.text(one, "id"): one for one in map(msgspec.json.decode, events)}
        return [one for one in by_id.values() if fields.text(one, "vendor") == self._source.name]


def _fingerprint(event: str, payload: Payload) -> Fingerprint:
    conversations = github_rules.identities(event, payload)
    if (comment := fields.at(payload, "comment", "id")) is not None:
        return Fingerprint(conversations, f"{event} {comment}", happens_once=True)
    # Some versions of Gitea send one action for an added label and for a removed one.
    action = fields.text(payload, "action").replace("unlabeled", "labeled")
    by = fields.name(payload, "sender", "login")
    return Fingerprint(conversations, f"{event}.{action} {by}", happens_once=action == "opened")
