"""One mailbox of the in-memory broker: its messages, their order and the waiting fetches.

A mailbox is used in one of two ways:

- Shared: any client fetches and settles messages. The order is JetStream's, as measured (ADR 4):
  the redelivery queue, first in first out, precedes new messages.
- Leased: one owner reads with `stored`, keeps the order itself, and deletes with `remove`.

One quirk of JetStream is imitated, because it changes that order. The server still knows a fetch
that its client has ended. It tries the next redelivery on that fetch, fails, and moves the message
to the end of the queue.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import chain, islice
from typing import Final

from msgspec import Struct

from actors.delivery import Delivery, Mailbox
from actors.machines.mailbox_order import Attempts, Removal
from actors.ports import MailboxState
from crewlet import topics
from crewlet.broker.port import Waiting

ACK_WINDOW_S: Final = 1800.0
"""How long a delivered message is hidden from other readers (tests/contract.md 42)."""

ROUTER_ACK_WINDOW_S: Final = 20.0
"""The ack window of the router's mailbox, which several nodes read (contract 278)."""

MAX_DELIVER: Final = 30
"""The broker's own delivery limit. It is above the runtime's and only a safety net."""

SHORTEST_DELAY_S: Final = 0.01
"""JetStream's shortest retry delay, as measured."""

_TICK_S: Final = 1e-6
"""A timer may fire early by the clock's resolution."""


class MailboxMessage(Struct, frozen=True):
    """A stored message."""

    position: int
    message_id: str
    body: bytes
    at: datetime


def _does_not_repeat() -> bool:
    return False


@dataclass(slots=True)
class UnsettledMessage:
    """A message that was delivered at least once and is not settled for good."""

    mail: MailboxMessage
    count: int = 0
    due: float | None = None
    """When it is redelivered without a verdict; None while it is queued or stuck."""
    stored_due: float = 0.0
    """The last `due`. A requeue clears `due`, and a broker restart restores it from this."""
    queued: bool = False
    timer: asyncio.TimerHandle | None = None
    is_requeue_repeated: Callable[[], bool] = _does_not_repeat
    """Whether the client that requeued it would repeat the requeue after a broker restart."""

    @property
    def stuck(self) -> bool:
        """Whether it has reached the broker's delivery limit and is not delivered again."""
        return self.due is None and not self.queued

    def disarm(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
        self.timer = None
        self.due = None


@dataclass(slots=True, eq=False)
class Waiter:
    """A fetch that waits for its first message. `sent` holds the messages it was given."""

    most: int
    woken: asyncio.Future[None]
    sent: list[Delivery] = field(default_factory=list)

    def wake(self) -> None:
        if not self.woken.done():
            self.woken.set_result(None)


class MemoryMailbox:
    """The messages of one topic and group. No method waits; times are the event loop's."""

    def __init__(self, mailbox: Mailbox, ack_window_s: float | None = None) -> None:
        self.mailbox = mailbox
        self._ack_window_s = ack_window_s
        self.deleted = False
        self.served = True
        """False while the broker is down and delivers nothing."""
        self.last_position = 0
        self.attempts: Sequence[Attempts] = ()
        """What the owner of a leased mailbox recorded last."""
        self.fence_epoch = 0
        """The epoch of the owner that may record attempts."""
        self._undelivered: deque[MailboxMessage] = deque()
        self._redeliveries: deque[int] = deque()  # positions
        self._unsettled: dict[int, UnsettledMessage] = {}  # delivered ones, by position
        self._waiters: deque[Waiter] = deque()
        self._has_ended_fetch = False  # one that JetStream would still know

    @property
    def state(self) -> MailboxState:
        out = sum(not unsettled.stuck for unsettled in self._unsettled.values())
        tried = len(self._tried_positions())
        return MailboxState(
            self.mailbox, waiting=len(self._undelivered) - tried, in_flight=out + tried
        )

    @property
    def size(self) -> int:
        """Number of stored messages, handed out or not."""
        return len(self._unsettled) + len(self._undelivered)

    def stored(self, after: int, most: int) -> list[MailboxMessage]:
        """The first stored messages above `after`, for the owner of a leased mailbox."""
        held = sorted(
            (one.mail for one in self._unsettled.values()), key=lambda mail: mail.position
        )
        return list(
            islice((one for one in chain(held, self._undelivered) if one.position > after), most)
        )

    def remove(self, removal: Removal) -> None:
        """Delete what the owner of a leased mailbox has settled."""
        single = set(removal.single)
        for position in [one for one in self._unsettled if one <= removal.through or one in single]:
            self.settle(position)
        while self._undelivered and self._undelivered[0].position <= removal.through:
            self._undelivered.popleft()
        if single:
            self._undelivered = deque(
                one for one in self._undelivered if one.position not in single
            )

    def _tried_positions(self) -> set[int]:
        """Stored positions that the owner of a leased mailbox recorded as tried."""
        recorded = {one.position for one in self.attempts}
        return (
            recorded.intersection(one.position for one in self._undelivered)
            if recorded
            else recorded
        )

    def put(self, mail: MailboxMessage) -> None:
        """Append a message and serve the waiting fetches."""
        self._undelivered.append(mail)
        self.last_position = mail.position
        self.serve()

    def put_back(self, mail: MailboxMessage) -> None:
        """Undo the removal of a message."""
        self._undelivered = deque(sorted((*self._undelivered, mail), key=lambda one: one.position))

    def take(self, most: int) -> list[Delivery]:
        """Deliver up to `most` messages."""
        taken: list[Delivery] = []
        while self.served and len(taken) < most and (unsettled := self._next()) is not None:
            taken.append(self._hand_out(unsettled))
        self._has_ended_fetch = self._has_ended_fetch and not taken
        return taken

    def line_up(self, waiter: Waiter) -> None:
        """Add a waiting fetch. Fetches are served in the order of arrival."""
        self._waiters.append(waiter)

    def leave(self, waiter: Waiter) -> None:
        if waiter in self._waiters:
            self._waiters.remove(waiter)

    def forsake(self, waiter: Waiter) -> None:
        """Remove a fetch that its client has ended. JetStream notices this only with the next
        delivery attempt or the next request for the mailbox's state."""
        if waiter in self._waiters:
            self._waiters.remove(waiter)
            self._has_ended_fetch = True

    def looked_at(self) -> None:
        """Note a request for the mailbox's state, at which JetStream drops ended fetches."""
        self._has_ended_fetch = False

    def serve(self) -> None:
        """Give the available messages to the waiting fetches."""
        while self._waiters:
            waiter = self._waiters[0]
            if not waiter.woken.done():
                waiter.sent = self.take(waiter.most)
                if not waiter.sent:
                    return
            self._waiters.popleft()
            waiter.wake()
        self._attempt_on_ended_fetch()

    def _attempt_on_ended_fetch(self) -> None:
        """Move a redelivery that was attempted on an ended fetch to the end of its queue."""
        if self._has_ended_fetch and self.served and (self._redeliveries or self._undelivered):
            self._has_ended_fetch = False
            self._redeliveries.rotate(-1)

    def settle(self, position: int) -> bool:
        """Delete a delivered message, whichever client has it now."""
        unsettled = self._unsettled.pop(position, None)
        if unsettled is None:
            return False
        unsettled.disarm()
        if unsettled.queued:
            self._redeliveries.remove(position)
        return True

    def retry(self, position: int, delay_s: float) -> None:
        """Redeliver a message after `delay_s`; without a delay, requeue it. A stuck message stays
        as it is."""
        if delay_s <= 0:
            self.hand_back(position)
            return
        unsettled = self._unsettled.get(position)
        if unsettled is None or unsettled.stuck:
            return
        if unsettled.queued:
            self._redeliveries.remove(position)
            unsettled.queued = False
        self._arm(unsettled, max(delay_s, SHORTEST_DELAY_S))

    def hand_back(self, position: int) -> None:
        """Append a message to the redelivery queue, which precedes new messages."""
        if self._requeue(position):
            self.serve()

    def remember(self, position: int, alive: Callable[[], bool]) -> None:
        """Note that a client repeats this requeue after a broker restart while it is `alive`."""
        if unsettled := self._unsettled.get(position):
            unsettled.is_requeue_repeated = alive

    @property
    def outstanding(self) -> list[int]:
        """Positions that are in flight, waiting for a retry or requeued, oldest first."""
        self.looked_at()
        return sorted(
            position for position, unsettled in self._unsettled.items() if not unsettled.stuck
        )

    def reclaim(self, spared: Container[int] = ()) -> int:
        """Requeue the outstanding messages by position and return their number. A message that is
        already queued keeps its place."""
        out = [position for position in self.outstanding if position not in spared]
        for position in out:
            self._requeue(position)
        self.serve()
        return len(out)

    def restarted(self) -> None:
        """Lose the redelivery queue, which JetStream keeps only in memory.

        A running client repeats its requeues, by position. The other requeued messages are in
        flight again until their ack window ends or they are reclaimed.
        """
        lost = sorted(self._redeliveries)
        self._redeliveries = deque()
        self._has_ended_fetch = False
        for position in lost:
            unsettled = self._unsettled[position]
            if unsettled.is_requeue_repeated():
                self._redeliveries.append(position)
                continue
            unsettled.queued = False
            self._arm_at(unsettled, unsettled.stored_due)
        self._expire()

    @property
    def positions(self) -> set[int]:
        """Positions of all messages that are not settled."""
        return {*self._unsettled, *(mail.position for mail in self._undelivered)}

    def stuck(self) -> list[Delivery]:
        """Messages at the delivery limit, oldest first. Empty while any message is in flight."""
        self.looked_at()
        if not all(unsettled.stuck for unsettled in self._unsettled.values()):
            return []
        return [self._delivery(unsettled) for _, unsettled in sorted(self._unsettled.items())]

    def peek(self, most: int, after: int = 0) -> list[Waiting]:
        """The oldest unsettled messages. Delivers nothing."""
        self.looked_at()
        mail = [*((one.mail, True) for one in self._unsettled.values())]
        tried = self._tried_positions()
        mail += [(one, one.position in tried) for one in self._undelivered]
        mail = [one for one in mail if one[0].position > after]
        mail.sort(key=lambda one: one[0].position)
        return [
            Waiting(one.position, one.at, one.message_id, one.body, out)
            for one, out in mail[: max(0, most)]
        ]

    def close(self) -> None:
        """Delete all messages and wake the waiting fetches."""
        self.deleted = True
        for unsettled in self._unsettled.values():
            unsettled.disarm()
        for waiter in self._waiters:
            waiter.wake()
        self._undelivered.clear()
        self._redeliveries.clear()
        self._unsettled.clear()
        self._waiters.clear()

    def _next(self) -> UnsettledMessage | None:
        """Take the next message to deliver: a requeued one, or else a new one."""
        while self._redeliveries:
            unsettled = self._unsettled[self._redeliveries.popleft()]
            unsettled.queued = False
            if unsettled.count < MAX_DELIVER:
                return unsettled
            # At the limit it stays until it is settled or the mailbox is deleted.
        if not self._undelivered:
            return None
        mail = self._undelivered.popleft()
        unsettled = self._unsettled[mail.position] = UnsettledMessage(mail)
        return unsettled

    def _hand_out(self, unsettled: UnsettledMessage) -> Delivery:
        unsettled.count += 1
        inbound = self.mailbox.topic == topics.INBOUND
        self._arm(unsettled, ROUTER_ACK_WINDOW_S if inbound else self._ack_window_s or ACK_WINDOW_S)
        return self._delivery(unsettled)

    def _delivery(self, unsettled: UnsettledMessage) -> Delivery:
        return Delivery(
            mailbox=self.mailbox,
            body=unsettled.mail.body,
            count=unsettled.count,
            position=unsettled.mail.position,
            receipt=f"{unsettled.mail.position}:{unsettled.count}",
            message_id=unsettled.mail.message_id,
        )

    def _requeue(self, position: int) -> bool:
        unsettled = self._unsettled.get(position)
        if unsettled is None or unsettled.queued or unsettled.stuck:
            return False
        unsettled.disarm()
        unsettled.queued = True
        self._redeliveries.append(position)
        return True

    def _arm(self, unsettled: UnsettledMessage, after_s: float) -> None:
        """Have the message redelivered after `after_s`, unless a verdict comes first."""
        self._arm_at(unsettled, asyncio.get_running_loop().time() + after_s)

    def _arm_at(self, unsettled: UnsettledMessage, due: float) -> None:
        unsettled.disarm()
        unsettled.due = unsettled.stored_due = due
        unsettled.timer = asyncio.get_running_loop().call_at(due, self._expire)

    def _expire(self) -> None:
        """Queue all due messages, oldest first: timers of one instant fire in any order."""
        now = asyncio.get_running_loop().time() + _TICK_S
        due = sorted(
            (unsettled.due, position)
            for position, unsettled in self._unsettled.items()
            if unsettled.due is not None and unsettled.due <= now
        )
        for _, position in due:
            self._requeue(position)
        self.serve()
