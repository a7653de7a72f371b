"""What a node needs from a broker besides mailboxes: broadcasts, dead letters, the store."""

from collections.abc import Awaitable, Callable, Sequence
from datetime import datetime
from typing import Final, Protocol

from msgspec import Struct

from actors.delivery import Mailbox
from actors.ports import LeasingBroker
from crewlet.broker.coordination.store import Store

type Listen = Callable[[str, bytes], None]
"""Called with the topic and the body of each broadcast message; what it raises is logged."""


type Answer = Callable[[bytes], Awaitable[bytes]]
"""Answers one request. An exception is logged, and the requester gets no reply."""


COUNTED: Final = 1_000
"""How many of the newest dead letters the alarm about them reads, to count them by cause."""


class DeadLetter(Struct, frozen=True):
    """A message that failed for good. `deliveries` is how often it was handed out, `at` (UTC) when
    it became a dead letter, `message_id` the id it was published under."""

    id: str
    mailbox: Mailbox
    reason: str
    deliveries: int
    at: datetime
    message_id: str
    body: bytes


class Waiting(Struct, frozen=True):
    """A message that a mailbox has not settled, as `peek` shows it. `at` (UTC) is when it was
    stored; `handed_out` says that it was delivered at least once."""

    position: int
    at: datetime
    message_id: str
    body: bytes
    handed_out: bool


class Subscription(Protocol):
    """A broadcast subscription of this process."""

    async def close(self) -> None:
        """No call of the handler begins after this returns. Idempotent."""


class CompanyBroker(LeasingBroker, Protocol):
    """One node's client of the broker: the mailboxes of `actors.ports` and the calls below.

    Every call raises NotLive before `start` and after `stop`, and Unavailable while the broker does
    not answer."""

    @property
    def backend(self) -> str:
        """`jetstream` or `memory`, for display only."""

    @property
    def connected(self) -> bool:
        """Started, and the broker answers as far as this client knows."""

    @property
    def store(self) -> Store:
        """The coordination store in the same broker."""

    async def start(self) -> None:
        """Connect and create the missing streams. Idempotent."""

    async def stop(self) -> None:
        """Disconnect. Unsettled deliveries of a shared mailbox wait for their ack window or a
        reclaim; those of a leased mailbox go to its next owner. Idempotent."""

    async def subscribe(self, pattern: str, handler: Listen) -> Subscription:
        """Every message published from now on to a matching topic, on every node.

        The pattern lies in one namespace (`crewlet.events.>`); one that spans them all
        (`>`, `crewlet.>`, `*.x`) is refused with ValueError. The other servers of a cluster and
        their leaves learn of the subscription a moment after this returns.
        """

    async def serve(self, subject: str, answer: Answer) -> Subscription:
        """Answer requests on `subject`, up to 64 at a time. Other nodes may serve it too.

        Nothing is stored, and a slow reply delays no other. Closing the subscription waits for the
        replies under way. The other servers of a cluster learn of it a moment after this returns.
        """

    async def ask(
        self, subject: str, body: bytes, *, wanted: int, within_s: float
    ) -> Sequence[bytes]:
        """Send a request to all nodes that `serve` the subject. Returns the first `wanted` replies,
        or those that came within `within_s` seconds; none if no node serves the subject."""

    async def recent(self, pattern: str, most: int) -> Sequence[tuple[str, bytes]]:
        """The newest `most` retained messages, oldest first. Only crewlet.events.* and
        crewlet.config.* are retained; other namespaces are an empty answer."""

    async def peek(self, mailbox: Mailbox, most: int) -> Sequence[Waiting]:
        """The oldest `most` (100 at the most) messages that the mailbox has not settled, oldest
        first. Nothing is handed out or counted by it. No mailbox is an empty answer."""

    async def dead_letters(self, limit: int) -> Sequence[DeadLetter]:
        """The newest `limit` dead letters, newest first."""

    async def dead_letter(self, id: str) -> DeadLetter | None:
        """One dead letter; None where there is none."""

    async def drop_dead_letter(self, id: str) -> bool:
        """Remove a dead letter. False if there was none."""
