"""Watches a bucket through one ordered consumer, which is replaced if it may have a gap.

The consumer pushes the last value of each key and then every write, without acks. Deliveries are
numbered and heartbeats repeat the last number, so a loss is noticed. The new consumer delivers all
values again."""

import asyncio
import contextlib
import random
import secrets
from collections.abc import Awaitable, Callable
from typing import Any, Final

import structlog

from actors.ports import NotLive, Unavailable
from actors.retry import level_of
from actors.tasks import cancel_and_wait
from crewlet.broker.coordination.reported import ReportedRevisions
from crewlet.broker.coordination.store import Bucket, Entry, Heard
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.wire.api import Api, ApiError
from crewlet.broker.jetstream.wire.subscription import NatsMessage, Subscriber, status
from crewlet.errors import StoreUnavailable

log = structlog.get_logger(__name__)

SECOND: Final = 1_000_000_000

HEARTBEAT_S: Final = 2.0
SILENCE_S: Final = 5.0
"""Two missed heartbeats: well within the 20 s that a session outlives its last renewal."""

HEARTBEAT: Final = "100"
"""The status code of a heartbeat message."""

BEGIN_TIMEOUT_S: Final = 5.0
CLOSE_TIMEOUT_S: Final = 1.0
RETRY_S: Final = (0.05, 0.3)
"""The range of the random pause before another attempt to create the consumer."""

CONSUMER_INACTIVE_S: Final = 30
"""The server deletes a consumer that has had no subscriber for this long."""

Log = Callable[[Bucket], Awaitable[tuple[str, str]]]
"""Returns a bucket's stream and its creation time. A stream that is created again restarts at 1."""


class _WatchConsumer:
    """One consumer, from its creation until it may have missed something."""

    def __init__(self, stream: str) -> None:
        self.stream = stream
        self.name = f"watch_{secrets.token_hex(8)}"
        self.subscriber: Subscriber | None = None
        self.seen = 0
        """The number of the last delivery. Deliveries count from 1."""
        self.initial_count: int | None = None
        """Number of deliveries that make up the initial values; None until it is known."""
        self.initial: list[Entry] | None = []
        """The initial values, collected so that they are passed on together. None after that."""


class JetStreamWatch:
    """Calls `listener` with each value and each change of the keys under `prefix`.

    Implements crewlet.broker.coordination.store.Watch.
    """

    def __init__(self, api: Api, log_of: Log, bucket: Bucket, prefix: str, listener: Heard) -> None:
        self._connection = api.connection
        self._api = api
        self._log_of = log_of
        self._bucket = bucket
        self._prefix = prefix
        self._listener = listener
        self._head = len(names.keys_of(bucket, ""))  # the length of a subject before its key
        self._open = True
        self._stream_created_at = ""  # when the bucket's stream was created
        self._reported = ReportedRevisions()
        self._current: _WatchConsumer | None = None
        self._replaced: list[_WatchConsumer] = []  # replaced consumers that are not deleted yet
        self._task: asyncio.Task[None] | None = None
        self._last_error = ""  # the last error in creating a consumer
        self._caught_up = asyncio.Event()
        self._heard_at = 0.0  # the loop's time of the last delivery or heartbeat
        self._timer: asyncio.TimerHandle | None = None

    async def begin(self) -> None:
        """Return when the initial values were passed on; else close and raise StoreUnavailable."""
        try:
            self._connection.check_live()
        except NotLive as error:
            raise StoreUnavailable("this client of the store was stopped") from error
        self._connection.on_up.append(self._replace_consumer)
        self._replace_consumer()
        try:
            async with asyncio.timeout(BEGIN_TIMEOUT_S):
                await self._caught_up.wait()
        except TimeoutError:
            await self.close()
            raise StoreUnavailable(
                f"{self._bucket.name} could not be watched within {BEGIN_TIMEOUT_S:.0f} s: "
                f"{self._last_error or 'not everything was heard'}"
            ) from None
        except BaseException:
            await self.close()
            raise
        self._check_heartbeats()

    async def close(self) -> None:
        if not self._open:
            return
        self._open = False
        self._drop_consumer()
        with contextlib.suppress(ValueError):
            self._connection.on_up.remove(self._replace_consumer)
        if self._timer is not None:
            self._timer.cancel()
        await cancel_and_wait(self._task)
        if self._connection.connected:
            with contextlib.suppress(
                ApiError, NotLive, StoreUnavailable, Unavailable, TimeoutError
            ):
                async with asyncio.timeout(CLOSE_TIMEOUT_S):
                    await self._delete_replaced()

    # -- consumers -------------------------------------------------------------------------

    def _replace_consumer(self) -> None:
        """Replace the consumer, which may have missed something."""
        if not self._open:
            return
        if self._current is not None:
            self._api.on_gap(self._current.stream)
        self._drop_consumer()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._establish())

    def _drop_consumer(self) -> None:
        """Stop listening to the current consumer, and list it for deletion."""
        if self._current is not None:
            self._replaced.append(self._current)
            self._current = None
        for consumer in self._replaced:
            if consumer.subscriber is not None:
                self._connection.drop(consumer.subscriber)

    async def _establish(self) -> None:
        """Create a consumer, and retry until there is one or the watch is closed."""
        while self._open and self._current is None and self._live():
            try:
                await self._create_consumer()
                await self._delete_replaced()
            except (ApiError, NotLive, StoreUnavailable, Unavailable) as error:
                self._last_error = str(error)
                log.log(
                    level_of(error),
                    "store_watch_failed",
                    bucket=self._bucket.name,
                    error=str(error),
                )
                await asyncio.sleep(random.uniform(*RETRY_S))  # noqa: S311

    async def _create_consumer(self) -> None:
        """Create one consumer, and note how many initial values it will deliver."""
        stream, created_at = await self._log_of(self._bucket)
        if created_at != self._stream_created_at:
            self._stream_created_at = created_at
            self._report_all_deleted()
        consumer = self._current = _WatchConsumer(stream)
        inbox = self._connection.new_inbox()
        consumer.subscriber = self._connection.add_subscriber(
            inbox, lambda message: self._deliver(consumer, message)
        )
        self._heard_at = asyncio.get_running_loop().time()
        pattern = names.keys_beginning(self._bucket, self._prefix)
        request = {
            "stream_name": stream,
            "action": "create",
            "config": _consumer_config(consumer.name, pattern, inbox),
        }
        try:
            info = await self._api.call(
                f"CONSUMER.CREATE.{stream}.{consumer.name}.{pattern}", request
            )
        except BaseException:
            if self._current is consumer:
                self._drop_consumer()
            raise
        consumer.initial_count = info["delivered"]["consumer_seq"] + info["num_pending"]
        self._check_caught_up(consumer)

    async def _delete_replaced(self) -> None:
        """Delete the replaced consumers. The server expires those that are left."""
        while self._replaced:
            consumer = self._replaced[-1]
            with contextlib.suppress(ApiError, Unavailable):  # it is gone with its server
                await self._api.call(
                    f"CONSUMER.DELETE.{consumer.stream}.{consumer.name}", wait_s=CLOSE_TIMEOUT_S
                )
            self._replaced.remove(consumer)

    def _check_heartbeats(self) -> None:
        """Replace the consumer if its heartbeats have stopped."""
        loop = asyncio.get_running_loop()
        left_s = self._heard_at + SILENCE_S - loop.time()
        if self._current is not None and left_s <= 0:
            if not self._live():
                return
            log.info("store_watch_silent", bucket=self._bucket.name)  # as when its server restarts
            self._replace_consumer()
        self._timer = loop.call_later(left_s if left_s > 0 else HEARTBEAT_S, self._check_heartbeats)

    def _live(self) -> bool:
        """Whether the watch is open. It closes when the client stops."""
        try:
            self._connection.check_live()
        except NotLive:
            self._open = False
        return self._open

    # -- what is heard ---------------------------------------------------------------------

    def _deliver(self, consumer: _WatchConsumer, message: NatsMessage) -> None:
        """Handle a message of a consumer. A gap in the numbers replaces the consumer."""
        if self._current is not consumer:
            return
        self._heard_at = asyncio.get_running_loop().time()
        receipt = receipts.read(message.reply) if receipts.is_receipt(message.reply) else None
        if receipt is None:
            self._heartbeat(consumer, message)
        elif receipt.turn != consumer.seen + 1:  # `turn` is the delivery's number
            log.info("store_watch_gap", bucket=self._bucket.name)
            self._replace_consumer()
        else:
            consumer.seen = receipt.turn
            self._api.on_delivery(consumer.stream, receipt.sequence, message.reply)
            self._on_delivery(consumer, message, receipt.sequence)
            self._check_caught_up(consumer)

    def _heartbeat(self, consumer: _WatchConsumer, message: NatsMessage) -> None:
        """A heartbeat comes when there is nothing to deliver, with the last delivery's number."""
        last = message.headers.get("Nats-Last-Consumer", "0")
        if status(message) != HEARTBEAT or last != str(consumer.seen):
            log.info("store_watch_gap", bucket=self._bucket.name)
            self._replace_consumer()
        elif consumer.initial_count is not None:
            self._report_initial(consumer)

    def _check_caught_up(self, consumer: _WatchConsumer) -> None:
        if consumer.initial_count is not None and consumer.seen >= consumer.initial_count:
            self._report_initial(consumer)

    def _report_initial(self, consumer: _WatchConsumer) -> None:
        """Pass on the initial values that were held back, and let `begin` return."""
        initial = consumer.initial
        consumer.initial = None
        for entry in initial or ():
            self._report_if_new(entry)
        self._caught_up.set()

    def _report_all_deleted(self) -> None:
        """The stream was deleted and created again: report every known key as deleted."""
        reported = self._reported.revisions
        self._reported = ReportedRevisions()
        for key, revision in reported.items():
            self._call_listener(Entry(key, b"", revision, gone=True))

    def _on_delivery(self, consumer: _WatchConsumer, message: NatsMessage, revision: int) -> None:
        """Turn a delivery into an entry. Hold it back while the initial values are incomplete."""
        key = message.subject[self._head :]
        if not key.startswith(self._prefix):
            return
        gone = names.is_marker(message.headers)
        entry = Entry(key, b"" if gone else message.data, revision, gone)
        if consumer.initial is None:
            self._report_if_new(entry)
        else:
            consumer.initial.append(entry)

    def _report_if_new(self, entry: Entry) -> None:
        """Pass an entry to the listener, unless it would tell the listener nothing new."""
        if not self._open or self._reported.is_outdated(entry):
            return  # closed by its listener, or an old value from a replica that lags
        if entry.gone and entry.key not in self._reported.revisions:
            return  # the listener never knew this key
        self._reported.add(entry)
        self._call_listener(entry)

    def _call_listener(self, entry: Entry) -> None:
        try:
            self._listener(entry)
        except Exception:
            log.exception("store_watch_listener_failed", key=entry.key)


def _consumer_config(name: str, pattern: str, inbox: str) -> dict[str, Any]:
    return {
        "name": name,
        "deliver_subject": inbox,
        "deliver_policy": "last_per_subject",
        "ack_policy": "none",
        "max_deliver": 1,
        "filter_subject": pattern,
        "replay_policy": "instant",
        "idle_heartbeat": int(HEARTBEAT_S * SECOND),
        "inactive_threshold": CONSUMER_INACTIVE_S * SECOND,
        "mem_storage": True,
        "num_replicas": 1,
    }
