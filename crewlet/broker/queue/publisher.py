"""Publishes events durably, calls listeners and subscribes to broadcasts.

A publish that gets no answer is repeated under the same message id, so the broker stores it once.
Around it, four kinds of callback run:

- preparers before the publish;
- recorders, such as the node's event store, only if this node has stored the event first;
- listeners after each success, also of a duplicate;
- those of `on_unconfirmed` if it is unknown what the broker stored. They can look it up there.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from contextlib import suppress
from typing import Any, Final

import msgspec
import structlog
from msgspec import Raw, Struct

from actors.delivery import Mailbox
from actors.machines.retry_policy import Backoff
from actors.ports import PUBLISH_S, BrokerError, Clock, NotLive, Receipt, TooLarge, Unavailable
from crewlet import topics
from crewlet.broker.broadcasting import SupportsBroadcast
from crewlet.broker.port import CompanyBroker, Subscription
from crewlet.broker.subjects import matches
from crewlet.errors import CorruptEvent, CrewletError, PublishUnknown
from crewlet.events import Event, decode, encode
from crewlet.events.envelope import MAX_EVENT_BYTES
from crewlet.events.ids import is_derived

type Preparer = Callable[[str, Event], Awaitable[None] | None]
type Listener = Callable[[str, Event], None]
type Recorder = Callable[[Event, bytes], None]

RETRY_S: Final = 0.2
LONGEST_RETRY_S: Final = 2.0

UNKNOWN_AFTER_S: Final = 60.0
"""How long a publish is retried under its id: longer than any measured broker election (12 s), and
shorter than the broker's duplicate window (2 minutes)."""

MAX_IN_DOUBT: Final = 10_000
"""How many ids of publishes without an answer are remembered."""

log = structlog.get_logger(__name__)


class Published(Struct, frozen=True):
    """The event with its node stamp, and the broker's receipt."""

    event: Event
    receipt: Receipt


class Publisher:
    """The publishing half of `EventQueue`, which also subscribes to broadcasts."""

    def __init__(self, broker: CompanyBroker, *, node_id: str, clock: Clock) -> None:
        self._broker = broker
        self._broadcasting = broker if isinstance(broker, SupportsBroadcast) else None
        self._node_id = node_id
        self._clock = clock
        self._made_at = clock.now()
        self._listeners: list[Listener] = []
        self._preparers: list[Preparer] = []
        self._recorders: list[Recorder] = []
        self._unconfirmed_listeners: list[Listener] = []
        self._in_doubt: dict[str, None] = {}
        self._background: dict[asyncio.Task[object], None] = {}

    def add_listener(self, listener: Listener) -> None:
        """Call the listener in the publishing task after the broker has stored an event. Its
        exceptions are logged, so that telemetry cannot fail a publish."""
        self._listeners.append(listener)

    def add_preparer(self, preparer: Preparer) -> None:
        """Call it before each publish, and await its result, if any. Its errors fail that."""
        self._preparers.append(preparer)

    def add_recorder(self, recorder: Recorder) -> None:
        """Like `add_listener`, with the event's JSON, and only for the first publish of an event.

        Relays and duplicates are left out, so that a fleet records each event once.
        """
        self._recorders.append(recorder)

    def record_again(self, event: Event) -> None:
        """Give the recorders an event that an earlier process of this node has published.

        A crash loses the last events that a recorder has taken, and a task that was lost so can
        only be found again in its mailbox.
        """
        if event.node == self._node_id and event.timestamp < self._made_at:
            self._tell_recorders(event, encode(event), None)

    def on_unconfirmed(self, listener: Listener) -> None:
        """Call the listener for a publish of which this node cannot tell what the broker stored."""
        self._unconfirmed_listeners.append(listener)

    async def publish(
        self,
        topic: str,
        event: Event,
        *,
        message_id: str = "",
        within_s: float = UNKNOWN_AFTER_S,
        attached: Mapping[str, object] | None = None,
    ) -> Published:
        """Store the event under `message_id`, by default its own id. `event` is not changed.

        Raises TooLarge or NotLive if nothing was sent, and NoMailbox for a seat's topic without a
        mailbox. Raises PublishUnknown if the broker does not answer within `within_s` seconds or
        the client stops meanwhile. Listeners are called only after a success.

        `attached` has body fields that only the recorders get; the broker does not store them.
        """
        stamped = event.stamped(self._node_id)
        body = _encoded(stamped)
        for preparer in self._preparers:
            if preparation := preparer(topic, stamped):
                await preparation
        try:
            receipt = await self._until_known(topic, body, message_id or event.id, within_s)
        except PublishUnknown, asyncio.CancelledError:
            _call_all(self._unconfirmed_listeners, topic, stamped)
            raise
        # A duplicate may be this node's own earlier try, which was stored but not confirmed.
        first = not receipt.duplicate or (message_id or event.id) in self._in_doubt
        self._in_doubt.pop(message_id or event.id, None)
        if (
            first
            and receipt.duplicate
            and not attached
            and self._may_be_another_event(topic, event)
        ):
            _call_all(self._unconfirmed_listeners, topic, stamped)
        elif first and not event.node:  # with a node's stamp it is a relay, and already recorded
            self._tell_recorders(stamped, body, attached)
        self._notify_listeners(topic, stamped)
        return Published(stamped, receipt)

    def _may_be_another_event(self, topic: str, event: Event) -> bool:
        """Whether a duplicate should be recorded from the broker's copy, and not from `event`.

        An id that is derived, not random, may belong to another event that was stored first.
        """
        return (
            bool(self._unconfirmed_listeners)
            and is_derived(event.id)
            and matches(topics.EVENTS, topic)
        )

    async def is_only_mailbox(self, mailbox: Mailbox) -> bool:
        """Whether no other group reads the mailbox's topic, so that `broadcast` may replace a
        publish that the mailbox does not need. False if that is not known."""
        return self._broadcasting is not None and await self._broadcasting.is_only_mailbox(mailbox)

    def broadcast(self, topic: str, event: Event) -> None:
        """`publish` without the write: recorders, listeners and subscribers get the event, and no
        mailbox does. Raises TooLarge."""
        assert self._broadcasting is not None, "`is_only_mailbox` comes first"
        stamped = event.stamped(self._node_id)
        body = _encoded(stamped)
        self._broadcasting.broadcast(topic, body)
        self._tell_recorders(stamped, body, None)
        self._notify_listeners(topic, stamped)

    def announce(self, event: Event) -> None:
        """Send a live-only event to those who follow its type now. It may be lost."""
        if self._broadcasting is not None:
            with suppress(BrokerError, CrewletError):
                body = _encoded(event.stamped(self._node_id))
                self._broadcasting.broadcast(topics.live(event.type), body)

    async def _until_known(
        self, topic: str, body: bytes, message_id: str, within_s: float
    ) -> Receipt:
        """Repeat the publish under the same id until the broker answers or the time is up."""
        loop = asyncio.get_running_loop()
        unknown: Unavailable | None = None
        waits = Backoff(RETRY_S, LONGEST_RETRY_S).waits()
        deadline = loop.time() + within_s
        left_s = within_s
        while True:
            try_s = min(PUBLISH_S, left_s)
            try:
                return await self._broker.publish(
                    topic, body, message_id=message_id, within_s=try_s
                )
            except Unavailable as error:
                unknown = error
                self._note_in_doubt(message_id)
            except asyncio.CancelledError:
                self._note_in_doubt(message_id)
                raise
            except NotLive:
                if unknown is None:
                    raise
                # An earlier try may be stored, and the stopped client cannot find out.
                raise PublishUnknown(message_id, topic, within_s) from None
            await asyncio.sleep(min(next(waits), deadline - loop.time()))
            left_s = deadline - loop.time()
            if left_s <= 0:
                raise PublishUnknown(message_id, topic, within_s) from unknown

    def _note_in_doubt(self, message_id: str) -> None:
        self._in_doubt[message_id] = None
        if len(self._in_doubt) > MAX_IN_DOUBT:
            del self._in_doubt[next(iter(self._in_doubt))]

    async def record(
        self, event: Event, *, within_s: float = 10.0, attached: Mapping[str, object] | None = None
    ) -> Published | None:
        """Publish to the event history. A failure is only logged and returns None, so that
        recording cannot block the work."""
        try:
            topic = topics.event(event.type)
            if attached:
                return await self.publish(topic, event, within_s=within_s, attached=attached)
            # A subclass may override `publish` without that argument.
            return await self.publish(topic, event, within_s=within_s)
        except (BrokerError, CrewletError, ValueError) as error:  # ValueError: bad topic or text
            log.error("event_not_recorded", type=event.type, id=event.id, error=str(error))
            return None

    def record_soon(self, event: Event) -> None:
        """Run `record` in the background. `flush` waits for it."""
        self._run_in_background(self.record(event))

    async def flush(self, timeout_s: float) -> bool:
        """Wait for background records, and cancel those left at the timeout. False if any were."""
        if not self._background:
            return True
        _, pending = await asyncio.wait(list(self._background), timeout=timeout_s)
        for task in pending:
            task.cancel()
        return not pending

    async def subscribe_stream(self, pattern: str, handler: Listener) -> Subscription:
        """Call the handler for every matching event from now on, without acknowledgements. Raises
        Unavailable while disconnected, because events could be missed."""

        def on_message(topic: str, body: bytes) -> None:
            try:
                event = decode(body)
            except CorruptEvent as error:
                log.error("corrupt_broadcast", topic=topic, error=str(error)[:200])
                return
            handler(topic, event)

        subscription = await self._broker.subscribe(pattern, on_message)
        if not self._broker.connected:
            await subscription.close()
            raise Unavailable("cannot subscribe while the broker is disconnected; try again")
        return subscription

    def reconnects(self) -> int | None:
        """Return the number of reconnects. None while disconnected, or if the broker cannot tell.

        While it stays the same, subscribers here miss no event that this node publishes.
        """
        if self._broadcasting is None or not self._broker.connected:
            return None
        return self._broadcasting.reconnects

    def _notify_listeners(self, topic: str, event: Event) -> None:
        _call_all(self._listeners, topic, event)

    def _tell_recorders(
        self, event: Event, body: bytes, attached: Mapping[str, object] | None
    ) -> None:
        if attached and self._recorders:
            fields = {key: Raw(msgspec.json.encode(value)) for key, value in attached.items()}
            event = msgspec.structs.replace(event, body={**event.body, **fields})
            body = encode(event)
        for recorder in self._recorders:
            try:
                recorder(event, body)
            except Exception:
                log.exception("publish_listener_failed", id=event.id)

    def _run_in_background(self, coroutine: Coroutine[Any, Any, object]) -> None:
        task: asyncio.Task[object] = asyncio.ensure_future(coroutine)
        self._background[task] = None
        task.add_done_callback(lambda done: self._background.pop(done, None))


def _encoded(event: Event) -> bytes:
    body = encode(event)
    if len(body) > MAX_EVENT_BYTES:
        raise TooLarge(f"event {event.id} has {len(body)} bytes; a mailbox takes {MAX_EVENT_BYTES}")
    return body


def _call_all(listeners: list[Listener], topic: str, event: Event) -> None:
    for listener in listeners:
        try:
            listener(topic, event)
        except Exception, asyncio.CancelledError:  # it may read a cancelled task
            log.exception("publish_listener_failed", topic=topic, id=event.id)
