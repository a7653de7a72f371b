"""Tells JetStream the result of each delivery from a shared mailbox: ack, retry or requeue.

The verdict is sent to the delivery's `receipt`, which is JetStream's ack subject. A verdict may be
lost with a connection, so the last ones are kept and sent again after a reconnect.
"""

import time
from collections import deque
from collections.abc import Sequence
from typing import Final, assert_never

import msgspec

from actors.delivery import Dead, Delivery, Done, Requeue, Retry, Verdict
from actors.failpoints import reached
from crewlet.broker.jetstream.dead_letters import DeadLetters
from crewlet.broker.jetstream.receipts import HAND_BACK
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.connection import NatsConnection

CONFIRM_TIMEOUT_S: Final = 5.0

MAX_REMEMBERED_ACKS: Final = 64
"""How many acks are remembered for each mailbox: more than are ever on their way to the server."""

MAX_REMEMBERED_REQUEUES: Final = 1024
"""How many requeued messages are remembered for each mailbox, each until it is redelivered.

The server has its list of requeued messages only in memory, and loses it when it is killed.
"""

_ACK: Final = b"+ACK"
_TERM: Final = b"+TERM"


class Settler:
    """Sends verdicts. Each is idempotent, so one that failed may be sent again."""

    def __init__(self, connection: NatsConnection, dead_letters: DeadLetters) -> None:
        self._connection = connection
        self._dead_letters = dead_letters

    async def settle(self, delivery: Delivery, verdict: Verdict) -> None:
        """Send one verdict, and wait for the server's confirmation where it matters.

        Done and Retry do not wait. Requeue does, because the server redelivers in the order in
        which the naks arrive. Dead first stores the dead letter, and then waits for the removal of
        the message.
        """
        match verdict:
            case Done() | Retry():
                self.say([(delivery, verdict)])
            case Requeue():
                await self._send_and_confirm(delivery, HAND_BACK)
                reached("mid_defer")
            case Dead(reason=reason):
                await self._dead_letters.store(delivery, reason)
                reached("after_dlq_before_term")
                await self._send_and_confirm(delivery, _TERM)
            case _:
                assert_never(verdict)

    def say(self, verdicts: Sequence[tuple[Delivery, Verdict]]) -> None:
        """Send Done and Retry verdicts without waiting."""
        self._connection.send_soon(
            [(delivery.receipt, _payload_of(verdict)) for delivery, verdict in verdicts]
        )

    async def _send_and_confirm(self, delivery: Delivery, payload: bytes) -> None:
        """Send a verdict and wait for the reply. Otherwise the next fetch could overtake a nak."""
        with self._connection.silences.watching(delivery.receipt):
            await self._connection.request(delivery.receipt, payload, wait_s=CONFIRM_TIMEOUT_S)


def _payload_of(verdict: Verdict) -> bytes:
    match verdict:
        case Done():
            return _ACK
        case Retry(delay_s=delay_s):
            return _later(delay_s)
    raise AssertionError("a Requeue or Dead verdict needs settle, not say")


def _later(delay_s: float) -> bytes:
    """The payload of a nak that asks for a redelivery after `delay_s`."""
    nanoseconds = int(delay_s * SECOND)
    if nanoseconds <= 0:
        return HAND_BACK
    return HAND_BACK + b" " + msgspec.json.encode({"delay": nanoseconds})


class DeliveryLog:
    """The deliveries of one mailbox that this client got, and its last verdict on each.

    After a reconnect, the client goes through the messages that the broker has in flight. If the
    log has a verdict for one, that verdict was lost and is sent again. If the log does not know the
    message, its delivery was lost and it is requeued.

    `connection` is the client's number of reconnects when the log was last known to agree with the
    broker.
    """

    def __init__(self) -> None:
        self._in_flight: set[int] = set()
        self._retry_at: dict[int, float] = {}
        self._done: deque[int] = deque(maxlen=MAX_REMEMBERED_ACKS)
        self._requeued: dict[int, None] = {}
        self.connection = 0

    @property
    def empty(self) -> bool:
        """Nothing is in flight, waits for a retry or was requeued."""
        return not self._in_flight and not self._retry_at and not self._requeued

    @property
    def in_flight(self) -> frozenset[int]:
        return frozenset(self._in_flight)

    def record_deliveries(self, deliveries: Sequence[Delivery]) -> None:
        for delivery in deliveries:
            self._in_flight.add(delivery.position)
            self._retry_at.pop(delivery.position, None)
            self._requeued.pop(delivery.position, None)

    def record_verdict(self, position: int, verdict: Verdict) -> None:
        self._in_flight.discard(position)
        self._retry_at.pop(position, None)
        if isinstance(verdict, Done):  # the most common verdict first
            self._done.append(position)
        elif isinstance(verdict, Retry):
            self._retry_at[position] = time.monotonic() + verdict.delay_s
        elif isinstance(verdict, Requeue):
            self._requeued[position] = None
            if len(self._requeued) > MAX_REMEMBERED_REQUEUES:
                self._requeued.pop(next(iter(self._requeued)))

    def has(self, position: int) -> bool:
        """Whether the message was delivered here and has no verdict yet."""
        return position in self._in_flight

    def knows(self, position: int) -> bool:
        """Whether the log remembers a delivery of the message."""
        known = (self._in_flight, self._retry_at, self._done, self._requeued)
        return any(position in positions for positions in known)

    def verdict_for(self, position: int) -> bytes | None:
        """The verdict to send for a message in flight; None if this client still works on it."""
        if position in self._in_flight:
            return None
        if position in self._retry_at:
            return _later(self._retry_at[position] - time.monotonic())
        return _ACK if position in self._done else HAND_BACK
