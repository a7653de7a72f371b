"""One connection to the broker, with the operations that nats-py lacks.

These use private members of the pinned nats-py (docs/internals/adr/0003):

* sending is synchronous: a call of nats-py may block behind a stalled socket, and it swallows
  the cancellation that a deadline is made of;
* a delivery reaches its receiver inside the read loop, without a queue and a task per message;
* `barrier`, a round trip of PING and PONG, waits for all commands: nats-py writes its PING ahead of
  those in its buffer;
* an abandoned PING does not kill the read loop (a cancelled pong future does, in nats-py).
"""

import asyncio
import contextlib
import copy
import itertools
import math
import random
import secrets
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final

import structlog
from msgspec.structs import replace
from nats.aio.client import Client
from nats.aio.subscription import Subscription
from nats.protocol import command

from actors.ports import NotLive, TooLarge, Unavailable
from crewlet.broker.jetstream.wire.dial import (
    HEADROOM_BYTES,
    RECORD_BYTES,
    Address,
    Hooks,
    dial,
    hang_up,
)
from crewlet.broker.jetstream.wire.nats_client import TOO_MANY_SUBSCRIPTIONS, NatsClient
from crewlet.broker.jetstream.wire.parser import CountingParser
from crewlet.broker.jetstream.wire.silences import NoAnswer, Silences
from crewlet.broker.jetstream.wire.subscription import (
    Deliver,
    NatsMessage,
    Subscriber,
    header_block,
    status,
)
from crewlet.broker.jetstream.wire.write_buffer import (
    queue,
    take_back,
    take_back_all,
    take_back_verdicts,
    write,
    write_or_wait,
)
from crewlet.errors import BrokerRefused

CHECK_GAP_S: Final = 0.01
"""The least time between two searches for late requests, of which thousands may wait."""


class PendingRequest:
    """A request that waits for its reply. `sent` holds the bytes that were queued for it."""

    __slots__ = ("answer", "deadline", "sent", "wait_s")

    def __init__(self, sent: bytes, wait_s: float = math.inf) -> None:
        loop = asyncio.get_running_loop()
        self.answer: asyncio.Future[NatsMessage] = loop.create_future()
        self.sent = sent
        self.wait_s = wait_s
        self.deadline = loop.time() + wait_s


class PendingRequests:
    """The requests of one connection that wait for replies.

    Nearly all are answered in time, so they share one timer. When a request times out, `withdraw`
    is called with its bytes, so that it is not sent after a reconnect.
    """

    def __init__(self, withdraw: Callable[[bytes], None] = lambda sent: None) -> None:
        self._withdraw = withdraw
        self._timer: asyncio.TimerHandle | None = None
        self._check_at = math.inf
        self._requests: dict[str, PendingRequest] = {}
        self.many: dict[str, tuple[Deliver, Callable[[], None]]] = {}
        """Requests with several answers, by token: their receiver, and what ends them early."""

    def new(self, token: str, sent: bytes, wait_s: float = math.inf) -> PendingRequest:
        """Add a request, which fails with Unavailable after `wait_s`."""
        self._requests[token] = request = PendingRequest(sent, wait_s)
        if request.deadline < self._check_at:
            self._set_timer(request.deadline)
        return request

    def forget(self, token: str) -> None:
        del self._requests[token]

    def answered(self, message: NatsMessage) -> None:
        """Pass a reply to the request that the last token of its subject names."""
        token = message.subject.rpartition(".")[2]
        request = self._requests.get(token)
        if request is None:
            if (callbacks := self.many.get(token)) is not None:
                deliver, _broken = callbacks
                deliver(message)
        elif not request.answer.done():
            request.answer.set_result(message)

    def fail(self, error: Exception, queued: Iterable[bytes] = ()) -> None:
        """Fail every request that was written. Those still `queued` go out after the reconnect."""
        spared = {id(data) for data in queued}
        for request in list(self._requests.values()):
            if not request.answer.done() and id(request.sent) not in spared:
                # A shared exception would show one caller the traceback of another.
                request.answer.set_exception(copy.copy(error))
        if not spared:
            self._set_timer(math.inf)
        for _, broken in list(self.many.values()):
            broken()

    def _set_timer(self, at: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._check_at = at
        if at < math.inf:
            self._timer = asyncio.get_running_loop().call_at(at, self._fail_late)

    def _fail_late(self) -> None:
        now = max(asyncio.get_running_loop().time(), self._check_at)  # a timer may fire early
        earliest = math.inf
        for request in self._requests.values():
            if request.deadline > now:
                earliest = min(earliest, request.deadline)
            elif not request.answer.done():
                self._withdraw(request.sent)
                late = NoAnswer(f"the broker did not answer within {request.wait_s:.1f} s")
                request.answer.set_exception(late)
        self._set_timer(max(earliest, now + CHECK_GAP_S))


DOMAIN: Final = "crewlet"
"""The JetStream domain of embedded members that accept leaves."""

_API_PREFIX: Final = "$JS.API."

_KV_PREFIX: Final = "$KV."


def addressed(subject: str, domain: str) -> str:
    """Rewrite a subject so that it reaches the JetStream of `domain`, unless that is empty."""
    if not domain or subject[0] != "$":
        return subject
    if subject.startswith(_API_PREFIX):
        return f"$JS.{domain}.API.{subject[len(_API_PREFIX) :]}"
    return f"$JS.{domain}.API.{subject}" if subject.startswith(_KV_PREFIX) else subject


log = structlog.get_logger(__name__)

Callback = Callable[[], None]

REDIAL_S: Final = 60.0

_PING: Final = b"PING\r\n"


class NoResponders(NoAnswer):
    """No subscriber serves the subject, so the request had no effect."""


ACK_DELAY_S: Final = 0.002
"""The longest that an ack waits to share a write. Twenty quick turns take this long and end with a
pull, which carries all their acks in one write."""


class NatsConnection:
    """A connection that reconnects until `close`.

    `on_up` is called after each reconnect and `on_down` when the connection is lost. Both run on
    the event loop and must not block."""

    def __init__(self, address: Address, *, has_elections: bool = False) -> None:
        self._address = address
        self._client: NatsClient | None = None
        self._live = False
        self._subscribers: dict[int, Subscriber] = {}
        self._numbers = itertools.count(1)
        self._barriers: set[asyncio.Future[None]] = set()
        self._pending_requests = PendingRequests(self.forget)
        self._linked = True  # False while a leaf's server is cut off from its cluster
        self._inbox = f"_INBOX.{secrets.token_hex(12)}"
        self._lost: asyncio.Future[None] | None = None
        self._redialing: asyncio.Task[None] | None = None
        self._is_write_scheduled = False  # for the loop's next iteration
        self._delayed_write: asyncio.TimerHandle | None = None  # that of `send_soon`
        self.silences = Silences(lambda: has_elections and self.connected)
        self.reconnects = 0
        self.on_up: list[Callback] = []
        self.on_down: list[Callback] = []

    @property
    def connected(self) -> bool:
        client = self._client
        return self._live and self._linked and client is not None and client.is_connected

    @property
    def domain(self) -> str:
        return self._address.domain

    @property
    def large_reads(self) -> int:
        """Changes while a large message is arriving, behind which other answers may wait."""
        parser = self._client._ps if self._client is not None else None
        return parser.large_reads if isinstance(parser, CountingParser) else 0

    @property
    def body_limit(self) -> int:
        """The largest body that fits this server with its headers and a dead letter's."""
        announced = self._client.max_payload if self._client is not None else 2 * RECORD_BYTES
        return min(RECORD_BYTES, announced - HEADROOM_BYTES)

    async def open(self, wait_s: float) -> None:
        """Connect for the first time: the errors are those of `dial`."""
        self._adopt(await dial(self._address, self._hooks(), wait_s))
        self._live = True
        self.add_subscriber(f"{self._inbox}.*", self._pending_requests.answered)

    async def close(self) -> None:
        """Flush and disconnect. Every waiting request fails with NotLive."""
        self._live = False
        self._pending_requests.fail(NotLive("this client of the broker was stopped"))
        if self._redialing is not None:
            self._redialing.cancel()
            await asyncio.wait({self._redialing}, timeout=3)
        client = self._client
        self._client = None
        if client is not None:
            await hang_up(client)
        self._subscribers.clear()
        if self._lost is not None and not self._lost.done():
            self._lost.set_result(None)

    def check_live(self) -> None:
        """NotLive before `open` and after `close`."""
        if not self._live:
            raise NotLive("this client of the broker is not started, or was stopped")

    def set_servers(self, servers: list[str]) -> None:
        """Use these servers from now on: an embedded server restarted on another port."""
        self._address = replace(self._address, servers=tuple(servers))
        if self._client is not None:
            self._client.set_server_pool(servers)

    # -- sending ---------------------------------------------------------------------------

    def send(
        self,
        subject: str,
        body: bytes = b"",
        reply: str = "",
        headers: Mapping[str, str] | None = None,
    ) -> bytes:
        """Queue a message, in order with all others; returns the bytes that `forget` takes.

        While disconnected, the message waits for the reconnect. Raises NotLive, TooLarge (nothing
        was sent) or Unavailable (the buffer is full)."""
        client = self._current()
        if len(body) > self.body_limit:
            raise TooLarge(f"{len(body)} bytes: a message may have {self.body_limit}")
        subject = addressed(subject, self._address.domain)
        if headers:
            block = header_block(headers)
            if len(block) > HEADROOM_BYTES:
                raise TooLarge(f"{len(block)} bytes of headers: there may be {HEADROOM_BYTES}")
            data = command.hpub_cmd(subject, reply, block, body)
        else:
            data = command.pub_cmd(subject, reply, body)
        self._push(client, data)
        return data

    def send_soon(self, messages: Iterable[tuple[str, bytes]]) -> None:
        """`send` for several messages, which leave with the next write or after `ACK_DELAY_S`. A
        write to the socket costs more than an ack, and a batch of twenty conversations has twenty
        acks."""
        client = self._current()
        data = b"".join([command.pub_cmd(subject, "", body) for subject, body in messages])
        queue(client, data)
        if self._delayed_write is None and not self._is_write_scheduled:
            loop = asyncio.get_running_loop()
            self._delayed_write = loop.call_later(ACK_DELAY_S, self.flush)

    def forget(self, data: bytes) -> None:
        """Withdraw a message that still waits for a reconnect."""
        client = self._client
        if client is not None and not client.is_connected:
            take_back(client, data)

    def forget_all(self, subjects: str) -> None:
        """Withdraw all waiting messages whose subject has this prefix."""
        client = self._client
        if client is not None and not client.is_connected:
            take_back_all(client, f"PUB {subjects}".encode())

    def forget_writes(self, subjects: str) -> None:
        """`forget_all` for messages with headers, such as the writes to a bucket."""
        client = self._client
        if client is not None and not client.is_connected:
            take_back_all(client, f"HPUB {addressed(subjects, self.domain)}".encode())

    def forget_verdicts(self, stream: str, consumer: str) -> None:
        """Withdraw all waiting acks and naks for the deliveries of a consumer."""
        client = self._client
        if client is not None and not client.is_connected:
            take_back_verdicts(client, stream, consumer)

    async def request(
        self,
        subject: str,
        body: bytes = b"",
        *,
        wait_s: float,
        headers: Mapping[str, str] | None = None,
    ) -> NatsMessage:
        """The reply. Raises Unavailable after `wait_s` or if the connection is lost (the effect is
        unknown), NoResponders, or the errors of `send`."""
        token = str(next(self._numbers))
        sent = self.send(subject, body, f"{self._inbox}.{token}", headers)
        request = self._pending_requests.new(token, sent, wait_s)
        try:
            answer = await request.answer
        finally:
            self._pending_requests.forget(token)
        if status(answer) == "503":
            raise NoResponders("the broker has no responder for this request")
        return answer

    def start_request(
        self, subject: str, body: bytes, wait_s: float, headers: Mapping[str, str]
    ) -> asyncio.Future[NatsMessage]:
        """`request` for a caller that cannot wait. Without a responder, the reply is empty."""
        token = str(next(self._numbers))
        sent = self.send(subject, body, f"{self._inbox}.{token}", headers)
        request = self._pending_requests.new(token, sent, wait_s)
        request.answer.add_done_callback(lambda _: self._pending_requests.forget(token))
        return request.answer

    @contextlib.contextmanager
    def request_many(
        self, subject: str, body: bytes, deliver: Deliver, broken: Callable[[], None]
    ) -> Iterator[None]:
        """Send a request and pass its answers to `deliver` until the block ends. `broken` is
        called if the connection is lost or closed. Raises the errors of `send`."""
        token = str(next(self._numbers))
        sent = self.send(subject, body, f"{self._inbox}.{token}")
        self._pending_requests.many[token] = deliver, broken
        try:
            yield
        finally:
            del self._pending_requests.many[token]
            self.forget(sent)

    async def barrier(self, wait_s: float) -> bool:
        """True once the server has processed everything sent before and its earlier messages have
        been delivered. False if the connection was lost or `wait_s` has passed."""
        client = self._current()
        if not client.is_connected or client._transport is None:
            return False
        write(client)
        loop = asyncio.get_running_loop()
        pong: asyncio.Future[bool] = loop.create_future()
        client._pongs.append(pong)
        client._transport.write(_PING)
        ended: asyncio.Future[None] = loop.create_future()  # a pong that is cancelled kills nats-py
        pong.add_done_callback(lambda _: _end_barrier(ended))
        self.lost()  # installs the callback that ends all barriers if the connection is lost
        self._barriers.add(ended)
        try:
            async with asyncio.timeout(wait_s):
                await ended
        except TimeoutError:
            pass
        finally:
            self._barriers.discard(ended)
        return pong.done()

    def denied(self, subjects: Iterable[str]) -> list[str]:
        """Those of the subjects to which the server has lately refused a publish, as sent."""
        sent = (addressed(one, self.domain) for one in subjects)
        return [one for one in sent if one.lower() in self._current().denied]

    def lost(self) -> asyncio.Future[None]:
        """A future that is done when the current connection is lost or closed."""
        if self._lost is None or self._lost.done():
            self._lost = asyncio.get_running_loop().create_future()
            self._lost.add_done_callback(self._end_barriers)
        return self._lost

    def _end_barriers(self, _: asyncio.Future[None]) -> None:
        """End all barriers when the connection is lost.

        They share this callback, because removing one of thousands from a future takes linear time.
        """
        for ended in self._barriers:
            _end_barrier(ended)

    # -- subscriptions ---------------------------------------------------------------------

    def new_inbox(self) -> str:
        return f"{self._inbox}-{next(self._numbers)}"

    def add_subscriber(self, subject: str, deliver: Deliver) -> Subscriber:
        """Receive what is sent to `subject` from now on, across reconnects."""
        subscriber = Subscriber(subject, deliver)
        self._attach(self._current(), subscriber)
        return subscriber

    async def confirm(self, wait_s: float) -> bool:
        """`barrier` after new subscriptions. Raises BrokerRefused if the server refuses one."""
        client = self._current()
        before = client.refused_subscriptions
        confirmed = await self.barrier(wait_s)
        if client.refused_subscriptions != before:
            raise BrokerRefused(TOO_MANY_SUBSCRIPTIONS)
        return confirmed

    async def check_subscriptions(self, number: int, wait_s: float) -> None:
        """Raise BrokerRefused unless the connection may have `number` subscriptions in all."""
        # No request reports the limit, so try it out with subscriptions that are dropped again.
        spare = range(number - len(self._subscribers))
        subscribers = [self.add_subscriber(self.new_inbox(), lambda _: None) for _ in spare]
        try:
            await self.confirm(wait_s)
        finally:
            for subscriber in subscribers:
                self.drop(subscriber)

    async def unsubscribe(self, subscriber: Subscriber, wait_s: float) -> bool:
        """Unsubscribe. True if everything that the server sent until then was delivered."""
        if not subscriber.open:
            return True
        subscriber.open = False
        client = self._current()
        if client.is_connected:
            self._push(client, command.unsub_cmd(subscriber.sid, 0))
        try:
            return await self.barrier(wait_s)
        finally:
            self._detach(subscriber)

    def drop(self, subscriber: Subscriber) -> None:
        """Unsubscribe at once and discard what is on its way."""
        if not subscriber.open:
            return
        subscriber.open = False
        self._detach(subscriber)
        client = self._client
        if client is not None and client.is_connected:
            self._push(client, command.unsub_cmd(subscriber.sid, 0))

    # -- inside ----------------------------------------------------------------------------

    def _current(self) -> NatsClient:
        self.check_live()
        if self._client is None:
            raise Unavailable("the broker is being dialed")
        return self._client

    def _push(self, client: Client, data: bytes) -> None:
        queue(client, data)
        if not self._is_write_scheduled:
            self._is_write_scheduled = True
            asyncio.get_running_loop().call_soon(self._write_next)

    def _write_next(self) -> None:
        """Runs in the loop's next iteration, so that one write carries all that was queued."""
        self._is_write_scheduled = False
        self.flush()

    def flush(self) -> None:
        """Write the buffer now, as far as the socket takes it without blocking."""
        if self._delayed_write is not None:
            self._delayed_write.cancel()
            self._delayed_write = None
        if self._client is not None:
            write_or_wait(self._client)

    def _attach(self, client: Client, subscriber: Subscriber) -> None:
        client._sid += 1
        subscriber.sid = client._sid
        # No limit: messages are never queued here, so none may be dropped as a slow consumer's.
        subscription = Subscription(
            client, subscriber.sid, subscriber.subject, pending_bytes_limit=0
        )
        subscription._pending_queue = subscriber  # type: ignore[assignment]
        client._subs[subscriber.sid] = subscription
        self._subscribers[subscriber.sid] = subscriber
        if client.is_connected:  # else the reconnect replays the table
            self._push(client, command.sub_cmd(subscriber.subject, "", subscriber.sid))

    def _detach(self, subscriber: Subscriber) -> None:
        self._subscribers.pop(subscriber.sid, None)
        if self._client is not None:
            self._client._subs.pop(subscriber.sid, None)

    def _adopt(self, client: NatsClient) -> None:
        """Use a newly connected client, and subscribe it to all subscribers."""
        self._client = client
        subscribers = list(self._subscribers.values())
        self._subscribers = {}
        for subscriber in subscribers:
            self._attach(client, subscriber)

    # -- connection events ---------------------------------------------------------------

    def _hooks(self) -> Hooks:
        return Hooks(self._on_disconnected, self._on_reconnected, self._on_closed)

    async def _on_disconnected(self) -> None:
        self._went_down()

    async def _on_reconnected(self) -> None:
        if self._linked:
            self._came_up()

    def set_linked(self, linked: bool) -> None:
        """Treat the loss or return of a leaf's link to the cluster like that of this connection.
        The leaf's server still answers, but no request reaches JetStream."""
        before = self.connected
        self._linked = linked
        if before and not linked:
            self._went_down()
        elif self.connected and not before:
            self._came_up()

    def _went_down(self) -> None:
        if self._lost is not None and not self._lost.done():
            self._lost.set_result(None)
        if not self._live or self._client is None:
            return
        log.warning("broker_disconnected")
        # Requests that were written get no reply; those still queued are sent later.
        queued = self._client._pending
        self._pending_requests.fail(
            Unavailable("the connection broke before the broker answered"), queued
        )
        self._notify(self.on_down)

    def _came_up(self) -> None:
        log.info("broker_reconnected")
        self.reconnects += 1
        self._notify(self.on_up)

    async def _on_closed(self) -> None:
        """Dial again: nats-py closes for good on a server error that it does not expect."""
        if self._live and (self._redialing is None or self._redialing.done()):
            self._client = None
            self._pending_requests.fail(Unavailable("the broker closed the connection"))
            self._redialing = asyncio.create_task(self._redial())

    async def _redial(self) -> None:
        while self._live:
            try:
                self._adopt(await dial(self._address, self._hooks(), REDIAL_S))
            except (BrokerRefused, Unavailable) as error:
                log.warning("broker_redial_failed", error=str(error))
                await asyncio.sleep(random.uniform(1, 2))  # noqa: S311
            else:
                await self._on_reconnected()
                return

    def _notify(self, listeners: list[Callback]) -> None:
        for listener in list(listeners):
            try:
                listener()
            except Exception:
                log.exception("broker_listener_failed")


def _end_barrier(ended: asyncio.Future[None]) -> None:
    if not ended.done():
        ended.set_result(None)
