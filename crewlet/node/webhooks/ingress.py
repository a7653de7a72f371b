"""The node's side of ingress: publish verified webhooks and chat messages for the router."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from typing import Any, Final

from actors.ports import Clock, Receipt
from crewlet import sources, topics
from crewlet.broker.coordination.store import Store
from crewlet.broker.health import STORAGE_FULL, Trouble
from crewlet.broker.queue import Publisher
from crewlet.company import Company, GenericIntegration
from crewlet.errors import StorageFull
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import NotificationSkipped, RawWebhook
from crewlet.events.ids import derived_id, new_id
from crewlet.inbound.batch_routing import ParsedDelivery
from crewlet.inbound.direct import DirectRouter
from crewlet.inbound.refusals import Refusals
from crewlet.sources.body import DELIVERY, RECEIVED, RULE
from crewlet.sources.generic.rule import written
from crewlet.sources.skip_reasons import ALREADY_ACCEPTED, SOURCE_DISCONNECTED, accepted_before
from crewlet.web.mattermost_feed import NodeServices
from crewlet.web.mattermost_socket import listening
from crewlet.web.slack_context import SlackContext
from crewlet.web.slack_socket import socket_mode

ACCEPT_WITHIN_S: Final = 8.0
"""Time limit for publishing a webhook. GitHub gives up after 10 s."""


class ChatListener[IntegrationT, StatusT]:
    """Keeps the websockets to one chat vendor connected, as the company file says.

    `configured` picks the vendor's settings from a company, and `connect` opens the websockets. On
    a change it disconnects first and then reconnects. `accounts` has the state of each account's
    websocket.
    """

    def __init__(
        self,
        configured: Callable[[Company], IntegrationT | None],
        connect: Callable[[IntegrationT | None], AbstractAsyncContextManager[Sequence[StatusT]]],
    ) -> None:
        self.accounts: Sequence[StatusT] = ()
        self._configured = configured
        self._connect = connect
        self._integration: IntegrationT | None = None
        self._closers = AsyncExitStack()

    async def follow(self, company: Company) -> None:
        """Connect with this company's accounts, or disconnect if it has none."""
        chat = self._configured(company)
        if chat == self._integration:
            return
        await self.stop()
        self._integration = chat
        self.accounts = await self._closers.enter_async_context(self._connect(chat))

    async def stop(self) -> None:
        """Disconnect. Idempotent."""
        self._integration = None
        self.accounts = ()
        await self._closers.aclose()


class WebhookEdge:
    """The node's implementation of `crewlet.web.Edge`. /ready reports `ready` and `draining`."""

    def __init__(
        self,
        company: Callable[[], Company],
        queue: Publisher,
        clock: Clock,
        trouble: Callable[[], Trouble | None] = lambda: None,
        store: Store | None = None,
    ) -> None:
        self._trouble = trouble
        self._company = company
        self._queue = queue
        self._clock = clock
        self.ready = False
        self.draining = False
        self.direct: DirectRouter | None = None
        self.refusals = Refusals(clock.now)
        is_slack_agent = self._is_agent("slack_user_id")
        self._slack_context = None if store is None else SlackContext(store, is_slack_agent)
        services = NodeServices(
            store=store, is_agent=self._is_agent("mattermost_user_id"), record_gap=self._record_gap
        )
        self.chats: Mapping[str, ChatListener[Any, Any]] = {
            "slack": ChatListener(
                lambda company: company.integrations.slack, lambda chat: socket_mode(chat, self)
            ),
            "mattermost": ChatListener(
                lambda company: company.integrations.mattermost,
                lambda chat: listening(chat, self, services),
            ),
        }

    def secret(self, vendor: str) -> bytes | None:
        """Return the vendor's webhook secret, or None if the company has none."""
        integration = self._company().integrations.of(vendor)
        secret = None if integration is None else integration.secret
        return secret.reveal().encode() if secret else None

    def extra_secrets(self, vendor: str) -> Sequence[bytes]:
        """Return the secrets that are accepted beside `secret`."""
        return [secret.encode() for secret in self._company().integrations.extra_secrets(vendor)]

    async def context(self, vendor: str, payload: object) -> Mapping[str, str]:
        """Return headers to add to a delivery, with facts that its verified payload leaves out."""
        return (
            await self._slack_context.of(payload)
            if self._slack_context and vendor == "slack"
            else {}
        )

    def facts(self, vendor: str) -> Mapping[str, str]:
        """Return the arrival time and, for a generic source, its rule, as pseudo-headers.

        The node adds them to a delivery, for the router's parser.
        """
        facts = {RECEIVED: f"{self._clock.now().timestamp():.3f}"}
        integration = self._company().integrations.of(vendor)
        if isinstance(integration, GenericIntegration):
            facts[RULE] = written(integration.rule)
        return facts

    async def accept(
        self, vendor: str, headers: Mapping[str, str], body: bytes, trace: Trace
    ) -> bool:
        """Route or queue a delivery durably. Return False and record a skip if it is a duplicate.

        A duplicate is a vendor's retry or redelivery. It leaves no other event than the skip.
        """
        event, new = await self._publish(vendor, headers, body, trace, self.direct)
        if not new:
            self._record_duplicate(vendor, event.value("delivery", str, ""), event)
        return new

    async def hear(
        self, vendor: str, headers: Mapping[str, str], body: bytes, trace: Trace
    ) -> bool:
        """Like `accept`, for a post that came over a websocket.

        Every node receives each such post, so a duplicate is normal and is not recorded.
        """
        _, new = await self._publish(vendor, headers, body, trace, None)
        return new

    async def _publish(
        self,
        vendor: str,
        headers: Mapping[str, str],
        body: bytes,
        trace: Trace,
        direct: DirectRouter | None,
    ) -> tuple[Event, bool]:
        """Publish a delivery, and return its event and whether it is new.

        With `direct`, it may be routed at once. Otherwise it goes to the router's mailbox.
        """
        check_storage(self._trouble())
        delivery = headers.get(DELIVERY)
        if delivery is None:  # the caller has not decoded the body
            delivery = sources.delivery_key(vendor, headers, body)
        stored_body = sources.published(vendor, body)
        raw = RawWebhook.of(vendor, delivery, _headers_to_store(vendor, headers), stored_body)
        event = Event.new(
            types.RAW_WEBHOOK,
            id=derived_id(vendor, delivery) if delivery else new_id(),
            at=self._clock.now(),
            trace=trace,
            source=vendor,
            body=raw,
        )

        async def enqueue(spent_s: float) -> Receipt:
            left_s = max(1.0, ACCEPT_WITHIN_S - spent_s)
            return (await self._queue.publish(topics.INBOUND, event, within_s=left_s)).receipt

        if direct is None:
            return event, not (await enqueue(0.0)).duplicate
        parsed = ParsedDelivery(event, raw, sources.parse(vendor, raw.headers, stored_body))
        return event, await direct.accept(parsed, enqueue)

    def _is_agent(self, contact: str) -> Callable[[str], bool]:
        """Return a test of whether a chat account is an agent's. `contact` is the kind of id."""

        def is_agent(account: str) -> bool:
            seat = self._company().by_contact(contact, account)
            return seat is not None and seat.kind != "human"

        return is_agent

    def _record_gap(self, detail: str) -> None:
        """Record that Mattermost posts may have been missed while the websocket was down."""
        source = "mattermost"
        self._queue.record_soon(
            Event.new(
                types.NOTIFICATION_SKIPPED,
                at=self._clock.now(),
                trace=Trace.root(),
                source=source,
                body=NotificationSkipped(
                    reason=SOURCE_DISCONNECTED, detail=detail, source_type=source
                ),
            )
        )

    def _record_duplicate(self, vendor: str, delivery: str, event: Event) -> None:
        body = NotificationSkipped(
            reason=ALREADY_ACCEPTED,
            detail=accepted_before(delivery),
            source_type=vendor,
            delivery=delivery,
        )
        self._queue.record_soon(
            Event.new(
                types.NOTIFICATION_SKIPPED,
                at=self._clock.now(),
                trace=event.trace.child(),
                source=vendor,
                body=body,
            )
        )


def check_storage(trouble: Trouble | None) -> None:
    """Raise StorageFull if a new message would use the broker's reserve of space.

    Any other trouble is ignored, because it may end while the publish is being retried.
    """
    if trouble is not None and trouble.code == STORAGE_FULL:
        raise StorageFull(f"the message was not stored, because {trouble}")


def _headers_to_store(vendor: str, headers: Mapping[str, str]) -> dict[str, str]:
    """Return the headers that parsing needs. Signatures, tokens and cookies are never stored."""
    lower = {key.lower(): value for key, value in headers.items()}
    return {key: lower[key] for key in sources.kept_headers(vendor) if key in lower}
