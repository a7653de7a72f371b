"""Follows a state log through an ephemeral consumer without acks.

Two pull requests for the next records are open at all times, so a new record is delivered at once.
Deliveries are numbered (`Receipt.turn`), and the heartbeats of a pull repeat the last number, so a
lost delivery is noticed.
"""

import asyncio
import contextlib
import contextvars
import itertools
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec
import structlog

from actors.ports import BrokerError
from crewlet.broker.jetstream import receipts
from crewlet.broker.jetstream.pull import ID_HEADER
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.subscription import NatsMessage, status
from crewlet.broker.logs import Heard, LogEntry

log = structlog.get_logger(__name__)

OPEN_PULLS: Final = 2
PULL_RECORDS: Final = 2000
PULL_BYTES: Final = 14 * 2**20
"""Each pull has room for the largest message, and both stay below a server's `max_pending`."""

EXPIRY_S: Final = 30
HEARTBEAT_S: Final = 1
SILENT_CHECKS: Final = 3
"""Checks in a row without any message, after which the consumer counts as lost. Counting checks
instead of seconds keeps a blocked event loop from looking like a silent server."""

CONSUMER_INACTIVE_S: Final = 30
"""The server deletes a consumer that has had no pull for this long."""

EARLY_PULLS: Final = 40
EARLY_PAUSE_S: Final = 0.05
"""A cluster confirms a new consumer before each server knows the way to it. So before the
consumer's first answer, up to EARLY_PULLS pulls that find no responder are repeated."""

_HEARTBEAT: Final = "100"
_NO_RESPONDER: Final = "503"
_EXPIRED: Final = "408"
_EXHAUSTED: Final = ("batch completed", "message size exceeds maxbytes")
"""The server's words for a pull that has delivered all the records or bytes it asked for."""


def consumer_config(name: str, after: int) -> dict[str, Any]:
    """Return the configuration of a consumer that starts after the sequence `after`."""
    return {
        "name": name,
        "deliver_policy": "by_start_sequence",
        "opt_start_seq": after + 1,
        "ack_policy": "none",
        "replay_policy": "instant",
        "inactive_threshold": CONSUMER_INACTIVE_S * SECOND,
        "mem_storage": True,
        "num_replicas": 1,
    }


class JetStreamFollower:
    """Implements `crewlet.broker.logs.Follower`. `info` is the reply to creating the consumer.

    `listener(entries, pending)` gets the records after the sequence `after`, in order, and the
    number still to come. If a record may have been lost, the follower ends and calls `doubt` once.
    """

    def __init__(
        self,
        connection: NatsConnection,
        info: Mapping[str, Any],
        after: int,
        listener: Heard,
        doubt: Callable[[], None],
    ) -> None:
        self.open = True
        self._connection = connection
        self._stream: str = info["stream_name"]
        self._consumer = f"{self._stream}.{info['name']}"
        self._after = after
        self._listener = listener
        self._doubt = doubt
        self._request = _pull_request(info["config"])
        self._loop = asyncio.get_running_loop()
        self._context = contextvars.Context()
        self._paused = False
        self._in_doubt = False
        self._deliveries = 0
        self._entries: list[LogEntry] = []
        self._pending: int = info["num_pending"]
        self._silent_checks = 0
        self._early_pulls = EARLY_PULLS
        self._large_reads = connection.large_reads
        self._pulls: dict[str, float] = {}
        """When each open pull counts as ended, by its reply subject."""
        self._numbers = itertools.count(1)
        self._inbox = connection.new_inbox()
        self._subscriber = connection.add_subscriber(f"{self._inbox}.*", self._on_message)
        self._timer = self._loop.call_later(HEARTBEAT_S, self._check)
        connection.on_up.append(self._on_reconnect)
        self._loop.call_soon(self._report, context=self._context)
        self._pull()

    def pause(self) -> None:
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        self._pull()

    async def close(self) -> None:
        self.end()

    def end(self) -> None:
        """Stop, and delete the consumer without waiting. If that fails, the server expires it."""
        if not self.open:
            return
        self.open = False
        self._timer.cancel()
        self._connection.on_up.remove(self._on_reconnect)
        with contextlib.suppress(BrokerError):
            self._connection.drop(self._subscriber)
            if self._connection.connected:
                self._connection.send(
                    f"$JS.API.CONSUMER.DELETE.{self._consumer}", reply=self._inbox
                )

    def _pull(self) -> None:
        while self.open and not (self._paused or self._in_doubt) and len(self._pulls) < OPEN_PULLS:
            reply = f"{self._inbox}.{next(self._numbers)}"
            self._pulls[reply] = self._loop.time() + EXPIRY_S + SILENT_CHECKS * HEARTBEAT_S
            try:
                self._connection.send(
                    f"$JS.API.CONSUMER.MSG.NEXT.{self._consumer}", self._request, reply
                )
            except BrokerError as error:
                self._give_up(str(error))

    def _on_message(self, message: NatsMessage) -> None:
        if self._in_doubt:
            return
        if self._early_pulls and not message.reply and status(message) == _NO_RESPONDER:
            self._early_pulls -= 1
            self._pulls.pop(message.subject, None)
            self._loop.call_later(EARLY_PAUSE_S, self._pull)
            return
        self._early_pulls = 0
        self._silent_checks = 0
        if not message.reply:
            self._on_status(message)
            return
        receipt = receipts.read(message.reply)
        if receipt is None or receipt.turn != self._deliveries + 1:
            self._give_up("a delivery was lost")
            return
        self._deliveries = receipt.turn
        if receipt.sequence <= self._after:
            return  # a replica that lags starts the consumer at its own end
        self._after = receipt.sequence
        at_us, self._pending = receipts.time_and_pending(message.reply)
        if not self._entries:
            self._loop.call_soon(self._report, context=self._context)
        message_id = message.headers.get(ID_HEADER, "")
        self._entries.append(
            LogEntry(receipt.sequence, message.subject, message.data, at_us, message_id)
        )

    def _on_status(self, message: NatsMessage) -> None:
        """Handle a message without a record: a heartbeat, or the end of a pull."""
        code = status(message)
        words = message.headers.get("Description", "").lower()
        if code == _HEARTBEAT:
            if message.headers.get("Nats-Last-Consumer") != str(self._deliveries):
                self._give_up("the last delivery was lost")
        elif code == _EXPIRED or words in _EXHAUSTED:
            self._pulls.pop(message.subject, None)
            # Pull only after the pull's records are reported: the listener may then call `pause`.
            self._loop.call_soon(self._pull)
        else:
            self._give_up(f"the server ended the pull: {code} {words}".rstrip())

    def _on_reconnect(self) -> None:
        self._give_up("the connection was lost")

    def _check(self) -> None:
        """Notice a consumer that has vanished with its server, and pulls that ended unreported."""
        self._timer = self._loop.call_later(HEARTBEAT_S, self._check)
        # While large messages are arriving, a heartbeat may be waiting behind them.
        before = self._large_reads
        self._large_reads = self._connection.large_reads
        expects_heartbeat = (
            self._pulls and self._connection.connected and before == self._large_reads
        )
        self._silent_checks = self._silent_checks + 1 if expects_heartbeat else 0
        if self._silent_checks >= SILENT_CHECKS:
            self._give_up("the consumer sends no heartbeats")
        elif self._connection.connected:
            now = self._loop.time()
            self._pulls = {reply: end for reply, end in self._pulls.items() if end > now}
            self._pull()

    def _report(self) -> None:
        entries = self._entries
        self._entries = []
        if not self.open:
            return
        try:
            self._listener(entries, self._pending)
        except Exception:
            log.exception("state_log_listener_failed", stream=self._stream)
            self._give_up("its listener failed")

    def _give_up(self, reason: str) -> None:
        """Call `doubt` after the records that came in order have been reported."""
        if not self._in_doubt:
            self._in_doubt = True
            log.info("state_log_follower_interrupted", stream=self._stream, reason=reason)
            self._loop.call_soon(self._report_doubt, context=self._context)

    def _report_doubt(self) -> None:
        if self.open:
            self.end()
            self._doubt()


def _pull_request(config: Mapping[str, Any]) -> bytes:
    """Return the body of a pull. It obeys `max_batch`, which a server with a limit sets."""
    return msgspec.json.encode(
        {
            "batch": min(PULL_RECORDS, config.get("max_batch") or PULL_RECORDS),
            "max_bytes": PULL_BYTES,
            "expires": EXPIRY_S * SECOND,
            "idle_heartbeat": HEARTBEAT_S * SECOND,
        }
    )
