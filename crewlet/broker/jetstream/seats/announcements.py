"""Tells a node of every message that the seats' stream stores, without fetching the message.

An announcement is the subject of a stored message. Each client gets them through one pull consumer,
which is ephemeral, delivers headers only and takes no acks. Its deliveries are numbered and its
heartbeats repeat the last number, so a loss is noticed. After a loss, a reconnect or the death of
the consumer's server, a new consumer continues from the last sequence seen.
"""

import asyncio
import contextlib
import random
import secrets
from collections.abc import Awaitable, Callable
from typing import Final

import msgspec
import structlog

from actors.ports import NotLive, Unavailable
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.api import Api, ApiError
from crewlet.broker.jetstream.wire.parser import LARGE_BYTES
from crewlet.broker.jetstream.wire.silences import ELECTION_S
from crewlet.broker.jetstream.wire.subscription import NatsMessage, Subscriber, status

PULL_SIZE: Final = 1024
"""Announcements of one pull. This bounds what is on its way to a slow node: about 250 KiB."""

HEARTBEAT_S: Final = 1.0
SILENT_BEATS: Final = 3
"""Checks in a row without a delivery or heartbeat after which the consumer counts as dead.
Checks are counted instead of seconds, so that a blocked event loop does not look like silence."""

BUSY_BEATS: Final = 30
"""The same while large messages are arriving, behind which the heartbeats may wait."""

EXPIRY_S: Final = 30
INACTIVE_S: Final = 30
"""The server deletes the consumer of a client that has not pulled for this long."""

CREATE_TIMEOUTS_S: Final = (1.0, 5.0)
"""Deadline of the first and of later tries to create a consumer. A cluster may place it on a
server that has just died; the next try is placed anew."""

BACKOFF_S: Final = (0.05, 0.3)

_HEARTBEAT: Final = "100"
_EXPIRED: Final = "408"
_PULL: Final = {"expires": EXPIRY_S * SECOND, "idle_heartbeat": int(HEARTBEAT_S * SECOND)}

log = structlog.get_logger(__name__)


class _Consumer:
    """One consumer, from its creation until it may have missed something."""

    def __init__(self) -> None:
        self.name = f"{names.ANNOUNCER_PREFIX}{secrets.token_hex(8)}"
        self.subscriber: Subscriber | None = None
        self.delivered = 0  # the number of the last delivery
        self.batch = PULL_SIZE
        self.left = 0  # deliveries that the open pull may still bring
        self.silent = 0  # checks since the last delivery or heartbeat


class Announcements:
    """Calls `announce(subject)` for each stored message above `cursor`, in the stream's order.

    `prepare(wait_s)` is awaited before each new consumer and may set `cursor`. `on_large(subject)`
    precedes the announcement of a large message. `receipt` is that of the last announcement.
    """

    def __init__(
        self, api: Api, announce: Callable[[str], None], prepare: Callable[[float], Awaitable[None]]
    ) -> None:
        self.cursor = 0
        self.receipt = ""
        self.on_large: Callable[[str], None] = lambda subject: None
        self._large_reads = 0
        self._api = api
        self._connection = api.connection
        self._announce = announce
        self._prepare = prepare
        self._consumer: _Consumer | None = None
        self._replacing: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._connection.on_down.append(self._replace)
        self._connection.on_up.append(self.restart)

    @property
    def live(self) -> bool:
        """Whether announcements are arriving. False while the consumer is being replaced."""
        return self._consumer is not None

    async def start(self) -> None:
        """Create the first consumer. Raises Unavailable, NotLive or ApiError."""
        if self._timer is None:
            await self._create(CREATE_TIMEOUTS_S[1])
            self._timer = asyncio.get_running_loop().call_later(HEARTBEAT_S, self._check)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._cancel_replacing()
        self._drop()

    async def wait_until_live(self, wait_s: float) -> None:
        """Wait up to `wait_s` for the next consumer, unless the client is disconnected."""
        if self._replacing is not None and self._connection.connected:
            await asyncio.wait({self._replacing}, timeout=wait_s)

    def restart(self) -> None:
        """Prepare and create a new consumer at once."""
        # An earlier try is in its backoff, or was prepared for the server as it was before.
        self._cancel_replacing()
        self._replace()

    def _cancel_replacing(self) -> None:
        if self._replacing is not None:
            self._replacing.cancel()
            self._replacing = None

    def _replace(self) -> None:
        """Drop the consumer, and create the next one in the background."""
        if self._timer is None:
            return
        self._drop()
        if self._replacing is None or self._replacing.done():
            self._replacing = asyncio.create_task(self._create_until_done())

    def _drop(self) -> None:
        consumer = self._consumer
        self._consumer = None
        if consumer is None:
            return
        if consumer.subscriber is not None:
            self._connection.drop(consumer.subscriber)
        if self._connection.connected:  # otherwise the server deletes it after INACTIVE_S
            with contextlib.suppress(NotLive, Unavailable):
                subject = f"$JS.API.CONSUMER.DELETE.{names.AGENT}.{consumer.name}"
                self._connection.send(subject, reply=self._connection.new_inbox())

    async def _create_until_done(self) -> None:
        failures = 0
        loop = asyncio.get_running_loop()
        warn_at = loop.time() + ELECTION_S
        while self._consumer is None:
            try:
                if self._connection.connected:
                    await self._create(
                        min(CREATE_TIMEOUTS_S[0] + failures // 3, CREATE_TIMEOUTS_S[1])
                    )
                    continue
            except NotLive:
                return
            except (ApiError, Unavailable) as error:
                if loop.time() >= warn_at:
                    warn_at = float("inf")
                    log.warning("announcements_interrupted", error=str(error))
                failures += 1
            await asyncio.sleep(random.uniform(*BACKOFF_S))  # noqa: S311
        if failures:
            log.info("announcements_resumed", position=self.cursor)

    async def _create(self, wait_s: float) -> None:
        await self._prepare(wait_s)
        consumer = _Consumer()
        config = {
            "name": consumer.name,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": self.cursor + 1,
            "ack_policy": "none",
            "headers_only": True,
            "inactive_threshold": INACTIVE_S * SECOND,
            "mem_storage": True,
            "num_replicas": 1,
        }
        request = {"stream_name": names.AGENT, "action": "create", "config": config}
        verb = f"CONSUMER.CREATE.{names.AGENT}.{consumer.name}"
        accepted = (await self._api.call(verb, request, wait_s))["config"]
        # The server may have a lower limit for one pull.
        consumer.batch = min(PULL_SIZE, accepted.get("max_batch") or PULL_SIZE)
        consumer.subscriber = self._connection.add_subscriber(
            self._connection.new_inbox(), lambda message: self._deliver(consumer, message)
        )
        self._consumer = consumer
        self._pull(consumer)

    def _pull(self, consumer: _Consumer) -> None:
        assert consumer.subscriber is not None
        consumer.left = consumer.batch
        request = msgspec.json.encode(_PULL | {"batch": consumer.batch})
        subject = f"$JS.API.CONSUMER.MSG.NEXT.{names.AGENT}.{consumer.name}"
        with contextlib.suppress(NotLive, Unavailable):  # `_check` notices the silence
            self._connection.send(subject, request, consumer.subscriber.subject)

    def _check(self) -> None:
        """Run each HEARTBEAT_S, and replace a consumer that has been silent for too long."""
        self._timer = asyncio.get_running_loop().call_later(HEARTBEAT_S, self._check)
        before = self._large_reads
        self._large_reads = self._connection.large_reads
        if (consumer := self._consumer) is not None:
            consumer.silent += 1
            if consumer.silent >= (SILENT_BEATS if before == self._large_reads else BUSY_BEATS):
                self._lost("no heartbeat")

    def _lost(self, reason: str) -> None:
        log.info("announcer_replaced", reason=reason, position=self.cursor)
        self._replace()

    def _deliver(self, consumer: _Consumer, message: NatsMessage) -> None:
        if self._consumer is not consumer:
            return
        consumer.silent = 0
        receipt = receipts.read(message.reply) if receipts.is_receipt(message.reply) else None
        if receipt is None:
            self._on_status(consumer, message)
        elif receipt.turn != consumer.delivered + 1:
            self._lost("an announcement is missing")
        else:
            consumer.delivered = receipt.turn
            consumer.left -= 1
            if not consumer.left:
                self._pull(consumer)
            if receipt.sequence > self.cursor:  # a replica that lags starts earlier than asked
                self.cursor = receipt.sequence
                self.receipt = message.reply
                if int(message.headers.get("Nats-Msg-Size", 0)) >= LARGE_BYTES:
                    self.on_large(message.subject)
                self._announce(message.subject)

    def _on_status(self, consumer: _Consumer, message: NatsMessage) -> None:
        code = status(message)
        if code == _EXPIRED:
            self._pull(consumer)
        elif code != _HEARTBEAT:
            self._lost(f"{code} {message.headers.get('Description', '')}".strip())
        elif message.headers.get("Nats-Last-Consumer", "0") != str(consumer.delivered):
            self._lost("the last announcement is missing")
