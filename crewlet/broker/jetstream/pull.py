"""Pulls from the durable consumer of a shared mailbox.

A shared mailbox is one that several readers may read, so JetStream keeps its state.

A pull is one request for up to N messages. The server sends them as they come, and a status message
if the pull ends with fewer. Most of this module deals with ending a pull early: a message that is
sent to a reader who has gone stays in flight until the ack window ends. So the client unsubscribes
and then waits for a barrier, a round trip that proves that all sent messages have arrived. If that
is uncertain, it has the lost deliveries requeued (`Pull.requeue_lost`).

Just after a pull is sent, and shortly before it expires, unsubscribing could lose a message in
spite of the barrier (`YOUNG_S`, `BRIEF_EXPIRY_S`).
"""

import asyncio
import contextlib
import random
import re
import time
from collections.abc import Collection, Iterator
from typing import Final, Protocol

import msgspec
import structlog

from actors.delivery import Delivery, Mailbox
from actors.ports import PULL_LIFETIME_S, NoMailbox, NotLive, Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names, receipts
from crewlet.broker.jetstream.pull_budget import BACKLOG_BYTES, PullBudget
from crewlet.broker.jetstream.streams import SECOND
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.subscription import NatsMessage, Subscriber, status

log = structlog.get_logger(__name__)

EXPIRY_S: Final = (400.0, 600.0)
"""How long a pull waits at a server that only this process can reach.

The time is random, so that pulls do not all expire together. It is long because pulling again is
the cost of an idle mailbox, and such a server loses a pull only together with the connection.
"""

EXPIRY_STEP_S: Final = 0.25
"""Pulls expire at multiples of this. A pull that expires alone costs client and server three times
as much, because each wakes up for it."""

SHARED_EXPIRY_S: Final = (0.8 * PULL_LIFETIME_S, PULL_LIFETIME_S - EXPIRY_STEP_S)
"""How long a pull waits at a shared server. There a pull outlives a client that died unnoticed, and
a cluster may lose it while the connection stays up."""

BRIEF_EXPIRY_S: Final = (0.5, 0.75)
"""How long a pull waits at a replicated durable, which sends a message only once a majority has
recorded the delivery. If the reader unsubscribes in between, the message stays in flight for the
ack window. So a reader that stops lets its pull run out."""

MAX_BRIEF_PULLS: Final = 250
"""The most attachments with which a client uses brief pulls: each costs a request every second."""

GRACE_S: Final = 6.0
"""A pull that has not ended this long after its expiry counts as lost."""

MOST_BYTES: Final = BACKLOG_BYTES
"""Most bytes of one pull: a batch of 100 of the largest messages would be 800 MiB."""

BARRIER_TIMEOUT_S: Final = 3.0

LATE_MESSAGE_S: Final = 1.0
"""How long after the final status of its pull a message may arrive. A replicated consumer sends a
message once a majority has recorded it, and the status overtakes it (measured)."""

YOUNG_S: Final = 2.3
"""A server that accepts leaves delivers to a pull during its first 2 s even without a subscriber
(nats-server 2.15.1, measured). The rest is for the request's travel time."""

REFUSED_PAUSE_S: Final = (0.05, 0.15)
"""The bounds of the random pause after a refused pull."""

ID_HEADER: Final = "Nats-Msg-Id"

_LEFT: Final = "Nats-Pending-Messages"
"""Header with the number of requested messages that the server has not delivered."""

_COMPLETED: Final = "409 batch completed"

_EXPIRED: Final = frozenset({"404", "408"})

_TOO_LARGE: Final = "409 message size exceeds maxbytes"

_HARMLESS: Final = _EXPIRED | {"up", "", _COMPLETED}
"""The reasons for an empty pull that are no refusal. `Pull._wait` explains the reasons."""

_BEHIND_OTHERS: Final = "408 requests pending"
"""Earlier pulls want all that is there. While the durable is paused, every pull gets this."""

_BATCH_LIMIT: Final = re.compile(r"409 exceeded maxrequestbatch of ([1-9]\d*)")

WARN_AFTER: Final = 20
"""Refusals in a row, about two seconds of them, after which the reason is logged."""

_DELETED: Final = ("consumer deleted", "stream deleted", "consumer not found", "stream not found")


class Recovery(Protocol):
    """What a pull needs of `ReconnectRecovery`."""

    async def gone(self, pull: Pull) -> bool:
        """Whether the durable was deleted; False if the broker does not answer."""

    async def repair(self, pull: Pull) -> bool:
        """Requeue lost deliveries and repeat lost verdicts. False if this must be tried again."""


class Pull:
    """One attachment to a shared mailbox, which sends one pull after the other.

    It allows one `fetch` at a time, and `recall` beside it. `epoch` is that of the reader's lease,
    or 0 without one. `replicated` says that the durable has replicas, and `leaves` that the server
    accepts leaves.
    """

    def __init__(
        self,
        connection: NatsConnection,
        mailbox: Mailbox,
        epoch: int,
        *,
        stream: str,
        consumer: str,
        recovery: Recovery,
        expiry_s: tuple[float, float] = SHARED_EXPIRY_S,
        replicated: bool = False,
        leaves: bool = False,
        budget: PullBudget | None = None,
    ) -> None:
        self._connection = connection
        self._mailbox = mailbox
        self._epoch = epoch
        self.stream = stream
        self.consumer = consumer
        self._subject = f"$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"
        self._subscriber: Subscriber | None = None
        self._inbox = ""
        self._number = 0  # of the current pull; it ends the pull's reply subject
        # A pull asks for `_most` messages, and is complete with `_wanted`. That is fewer if its
        # final status has overtaken some of them.
        self._wanted = self._most = 0
        self._arrived: list[Delivery] = []
        self._end: asyncio.Future[str] | None = None
        self._unsubscribing: asyncio.Task[None] | None = None
        self._recalled = False
        self._had_messages = False
        """The last fetch brought messages, so the next pull is written at once. Pulls of idle
        mailboxes share one write at the end of the loop iteration."""
        self._budget = budget or PullBudget()
        self._backlog = True  # whether messages are probably waiting in the mailbox
        self._max_bytes = MOST_BYTES
        self._max_batch = 0  # the server's limit for one pull; 0 while none is known
        self._refusals = 0
        self._recovery = recovery
        self._expiry_s = expiry_s
        self._may_have_lost = False  # whether deliveries may have been lost on their way here
        self._accepts_leaves = leaves
        # Whether to use brief pulls. The router's mailbox needs none, as its ack window is short.
        self._uses_brief_pulls = replicated and mailbox.topic != topics.INBOUND
        self._unsafe_until = 0.0  # before this time, unsubscribing may lose a message
        self._ended_at_server = asyncio.Event()  # set when the server has ended the current pull
        # Whether messages come by way of other servers: replicas, or a leaf node. One may then be
        # under way even after the barrier, so each unsubscribe counts as a possible loss.
        self.distant = replicated or leaves
        self.fetching = False
        self.released = False
        self.abandoned = False
        self.cleanup: asyncio.Task[None] | None = None  # requeues what a failed fetch brought
        # For another group on a seat's topic: watches that its messages are copied (copies.py).
        self.watcher: asyncio.Task[None] | None = None

    @property
    def mailbox(self) -> Mailbox:
        return self._mailbox

    @property
    def epoch(self) -> int:
        return self._epoch

    async def fetch(self, most: int, wait_s: float) -> list[Delivery]:
        """See `actors.ports.Broker.fetch`. After a cancellation or failure, the caller ends the
        pull with `end_at_server` and takes what arrived from `leftovers`."""
        if self.released:
            raise NotLive(f"the attachment to {self._mailbox} was released")
        if self.fetching:
            raise RuntimeError(f"a second fetch on {self._mailbox}: one at a time")
        self.fetching = True
        self._recalled = False
        self._wanted = max(1, most)
        self._most = min(self._wanted, self._max_batch or self._wanted)
        try:
            await self._fill(time.monotonic() + wait_s)
            if self._recalled:
                await self.end_at_server()
            # After a release, the releasing call requeues the messages.
            batch = [] if self.released else self._take_batch()
            self._had_messages = bool(batch)
            if batch:
                self._backlog = True
                self._refusals = 0
            return batch
        finally:
            self.fetching = False

    async def recall(self) -> None:
        """End the outstanding fetch, if there is one."""
        if self.fetching:
            self._recalled = True
            await self.end_at_server()
            self._end_wait("recalled")

    async def abandon(self) -> None:
        """End the pull and discard what it brought or still brings, without telling the broker."""
        self.abandoned = self.released = True
        await self.recall()
        await self.end_at_server()
        self.leftovers()  # discards them

    async def requeue_lost(self) -> None:
        """If deliveries may have been lost on their way here, have them requeued."""
        if self._may_have_lost and self._connection.connected:
            await self._wait_until_safe_to_unsubscribe()
            self._may_have_lost = False
            repaired = await self._recovery.repair(self)
            # A new loss may have set it meanwhile.
            self._may_have_lost = not repaired or self._may_have_lost

    async def end_at_server(self) -> None:
        """End the pull at the server. Afterwards `leftovers` has all that was sent, unless the
        connection was lost."""
        if self._unsubscribing is None or self._unsubscribing.done():
            self._unsubscribing = asyncio.create_task(self._unsubscribe())
        # Other callers wait for the same barrier, so a cancellation must not end it.
        await asyncio.wait({self._unsubscribing})

    def _take_batch(self) -> list[Delivery]:
        """Take as many arrived messages as were asked for; the next fetch gets the rest."""
        batch = self._arrived[: self._most]
        self._arrived = self._arrived[self._most :]
        return batch

    def leftovers(self) -> list[Delivery]:
        """Take the messages that no fetch has returned. The caller must settle them."""
        arrived = self._arrived
        self._arrived = []
        return arrived

    @property
    def positions(self) -> set[int]:
        """Positions of the messages that no fetch has returned."""
        return {delivery.position for delivery in self._arrived}

    def went_down(self) -> None:
        """The connection was lost: end the pull with what has arrived."""
        if self._arrived:
            self._end_wait("lost")

    def came_up(self, *, repair: bool) -> None:
        """After a reconnect, end the old pull by dropping its subscription. With `repair`, lost
        deliveries are requeued before the next pull."""
        self._may_have_lost = repair
        if self._subscriber is not None and (
            self._unsubscribing is None or self._unsubscribing.done()
        ):
            self._connection.drop(self._subscriber)
            self._subscriber = None
        self._end_wait("up")

    def leader_changed(self) -> None:
        """After an election, end the pull, because it may have died with the old leader.

        A recent pull may have reached the new leader instead, which is about to send a message.
        Only the owner of a lease can have a lost message requeued, so any other reader keeps the
        pull until `_unsafe_until`.
        """
        unsafe_s = self._unsafe_until - time.monotonic()
        if self._epoch > 0 or unsafe_s <= 0:
            self.came_up(repair=self._epoch > 0)
        else:
            asyncio.get_running_loop().call_later(unsafe_s, self._end_if_silent, self._number)

    # -- inside ----------------------------------------------------------------------------

    def _end_if_silent(self, number: int) -> None:
        """End the pull `number` if it is still the current one and the server has not ended it."""
        if number == self._number and not self._ended_at_server.is_set():
            self._end_wait("")  # as after a timeout, so that a barrier keeps what is on its way

    async def _fill(self, deadline: float) -> None:
        """Pull until a message arrives, the deadline passes or the fetch is recalled."""
        while True:
            await self.requeue_lost()
            if self._recalled or self._arrived:
                return
            left_s = max(0.0, deadline - time.monotonic())
            # Without a connection nothing is sent: a pull in the buffer would come twice.
            reason = await (self._pull_in_budget if self._connection.connected else self._wait)(
                left_s
            )
            if self._arrived or self._recalled:
                return
            await self._after_empty_pull(reason, left_s)
            if deadline - time.monotonic() < 0.001:
                return

    async def _after_empty_pull(self, reason: str, left_s: float) -> None:
        """Handle an empty pull. After an expiry or a reconnect the next pull follows at once, after
        a refusal it follows a pause. Raises NoMailbox if the durable is gone."""
        if reason in _HARMLESS:
            self._refusals = 0
            return
        if limit := _BATCH_LIMIT.fullmatch(reason):
            self._most = self._max_batch = int(limit[1])
            return
        self._refusals += 1
        may_pass_at_once = reason in (_BEHIND_OTHERS, _TOO_LARGE) and self._refusals == 1
        if may_pass_at_once:
            return
        log.debug("broker_pull_ended", mailbox=str(self._mailbox), reason=reason)
        if self._refusals == WARN_AFTER:
            log.warning("broker_pull_refused", mailbox=str(self._mailbox), reason=reason)
        if reason == "deleted" or (reason.startswith("503") and await self._recovery.gone(self)):
            raise NoMailbox(f"the mailbox {self._mailbox} is not there any more")
        await self._wait(min(random.uniform(*REFUSED_PAUSE_S), left_s))  # noqa: S311

    async def _pull_in_budget(self, left_s: float) -> str:
        """Pull for as many bytes as the connection's other pulls leave room for.

        While there are few pulls, each asks for the large amount. Otherwise an idle mailbox asks
        for a small one, and a mailbox with a backlog waits for one of the budget's few large pulls.
        Return the reason for which the pull ended.
        """
        budget = self._budget
        self._max_bytes = budget.backlog_bytes
        if not budget.crowded:
            budget.early += 1
            try:
                return await self._pull(left_s)
            finally:
                budget.early -= 1
        if not self._backlog:
            self._max_bytes = budget.idle_bytes
            reason = await self._pull(left_s)
            self._backlog = reason == _TOO_LARGE
            if not self._backlog or self._arrived or self._recalled:
                return reason
            self._max_bytes = budget.backlog_bytes
        try:
            if not budget.enter(self._admit):
                reason = await self._wait(GRACE_S)
                if reason != "admitted" or self._recalled or not self._connection.connected:
                    return ""
            self._backlog = False
            return await self._pull(0.0)  # a slot is not held while the mailbox is empty
        finally:
            budget.leave(self._admit)

    def _admit(self) -> None:
        self._end_wait("admitted")

    async def _pull(self, left_s: float) -> str:
        """Send one pull and wait for its end; returns the reason."""
        if self._unsubscribing is not None and not self._unsubscribing.done():
            await self.end_at_server()
        if self._subscriber is None:
            self._inbox = self._connection.new_inbox()
            self._subscriber = self._connection.add_subscriber(f"{self._inbox}.*", self._deliver)
        self._number += 1
        self._wanted = self._most
        brief = self._uses_brief_pulls and self._budget.pulls <= MAX_BRIEF_PULLS
        least_s, most_s = BRIEF_EXPIRY_S if brief else self._expiry_s
        # Mailboxes that were attached together would keep expiring together, so the first pull that
        # waits gets any expiry from 0 on. In a crowded budget, that is the second pull.
        if self._number == 1 + self._budget.crowded:
            least_s = 0.0
        expiry_s = min(left_s, _rounded_up(random.uniform(least_s, most_s)))  # noqa: S311
        self._connection.send(
            self._subject, self._request(expiry_s), f"{self._inbox}.{self._number}"
        )
        if self._had_messages:
            self._had_messages = False
            self._connection.flush()
        self._unsafe_until = 0.0
        if self._accepts_leaves or brief:
            self._unsafe_until = time.monotonic() + (
                expiry_s + 2 * LATE_MESSAGE_S if brief else YOUNG_S
            )
            self._ended_at_server.clear()
        reason = await self._wait(expiry_s + GRACE_S)
        if reason in ("", "lost"):
            await self.end_at_server()
        return reason

    def _request(self, expiry_s: float) -> bytes:
        request = {"batch": self._most, "no_wait": True, "max_bytes": self._max_bytes}
        nanoseconds = int(expiry_s * SECOND)
        return msgspec.json.encode(
            request | {"expires": nanoseconds} if nanoseconds > 1_000_000 else request
        )

    async def _wait(self, timeout_s: float) -> str:
        """Wait for the end of the pull, and return the reason.

        That is the server's status (see `_reason`), or one of this client's own:

        - "": `timeout_s` has passed;
        - "full": all requested messages have arrived;
        - "recalled": `recall` has ended the fetch;
        - "lost", "up": the connection was lost; or it is back, or the durable has a new leader;
        - "admitted": the budget has room for this mailbox's large pull.
        """
        loop = asyncio.get_running_loop()
        self._end = loop.create_future()
        timer = loop.call_later(timeout_s, self._end_wait, "")  # cheaper than asyncio.timeout
        try:
            return await self._end
        finally:
            timer.cancel()
            self._end = None

    def _end_wait(self, reason: str) -> None:
        if self._end is not None and not self._end.done():
            self._end.set_result(reason)

    async def _unsubscribe(self) -> None:
        """Unsubscribe from the pulls' inbox, wait for the barrier, and note a possible loss."""
        await self._wait_until_safe_to_unsubscribe()
        subscriber = self._subscriber
        self._subscriber = None
        if subscriber is None:
            return
        try:
            complete = await self._connection.unsubscribe(subscriber, BARRIER_TIMEOUT_S)
        except NotLive, Unavailable:
            self._connection.drop(subscriber)
            complete = False
        # A server that did not answer the barrier may have sent more. With replicas it may have
        # counted a delivery that was never sent (measured), and behind a leaf one may still be on
        # its way.
        self._may_have_lost |= self._connection.connected and (self.distant or not complete)

    async def _wait_until_safe_to_unsubscribe(self) -> None:
        """Wait until the last pull is safe to unsubscribe from: it has ended, or had time to."""
        left_s = self._unsafe_until - time.monotonic()
        # Without leaves, an abandoned or disconnected pull has nothing to gain from waiting.
        needless = not self._accepts_leaves and (self.abandoned or not self._connection.connected)
        if left_s > 0 and not needless and not self._ended_at_server.is_set():
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._ended_at_server.wait(), left_s)

    def _deliver(self, message: NatsMessage) -> None:
        """Inside the read loop: a message of the pull, or the status that ends it."""
        if receipts.is_receipt(message.reply):
            if self.abandoned and self._accepts_leaves:
                self._turn_away(message)
                return
            self._arrived.append(_delivery(self._mailbox, message))
            if len(self._arrived) >= self._wanted:
                self._ended_at_server.set()
                self._end_wait("full")
        elif message.subject.endswith(f".{self._number}"):
            self._on_final_status(message)

    def _turn_away(self, message: NatsMessage) -> None:
        """Requeue a message that reached an abandoned pull, now or never: a verdict that waits for
        a reconnect could hit another reader's delivery."""
        with contextlib.suppress(NotLive, Unavailable):
            if self._connection.connected:
                self._connection.send(message.reply, receipts.HAND_BACK)

    def _on_final_status(self, message: NatsMessage) -> None:
        """Handle the final status: end the pull once all its messages have arrived."""
        if self._ended_at_server.is_set() and (self._end is None or self._end.done()):
            return
        number = self._number
        reason = _reason(message)
        left = message.headers.get(_LEFT, "0" if reason == _COMPLETED else "")
        # How many messages the server has delivered that have not arrived yet (see LATE_MESSAGE_S).
        late = self._most - int(left) - len(self._arrived) if left.isdigit() else 0
        if late <= 0:
            self._note_ended_by_server(number, reason)
            return
        self._wanted = len(self._arrived) + late
        asyncio.get_running_loop().call_later(
            LATE_MESSAGE_S, self._note_ended_by_server, number, reason
        )

    def _note_ended_by_server(self, number: int, reason: str) -> None:
        """Note that the server has ended the pull `number`, unless a later pull has begun."""
        if number == self._number:
            self._ended_at_server.set()
            self._end_wait(reason)


def _rounded_up(expiry_s: float) -> float:
    """Round an expiry up to the next multiple of `EXPIRY_STEP_S` on the clock."""
    return expiry_s - (time.monotonic() + expiry_s) % EXPIRY_STEP_S + EXPIRY_STEP_S


def _delivery(mailbox: Mailbox, message: NatsMessage) -> Delivery:
    known = receipts.read(message.reply)
    return Delivery(
        mailbox=mailbox,
        body=message.data,
        count=known.count if known else None,
        position=known.sequence if known else 0,
        receipt=message.reply,
        message_id=message.headers.get(ID_HEADER, ""),
    )


def _reason(message: NatsMessage) -> str:
    """Return why a status message ends a pull: `deleted`, `404`, `408`, or its code and text."""
    code = status(message)
    text = message.headers.get("Description", "").lower()
    if code == "409" and any(phrase in text for phrase in _DELETED):
        return "deleted"
    reason = f"{code} {text}"
    return code if code in _EXPIRED and reason != _BEHIND_OTHERS else reason


class Pulls:
    """The pulls of one client, by mailbox. A mailbox has several while it is being reattached."""

    def __init__(self) -> None:
        self._by_mailbox: dict[Mailbox, set[Pull]] = {}
        self._mailboxes: dict[str, Mailbox] = {}
        self.budget = PullBudget()

    def __iter__(self) -> Iterator[Pull]:
        return iter([pull for pulls in self._by_mailbox.values() for pull in pulls])

    def add(self, pull: Pull) -> None:
        self._by_mailbox.setdefault(pull.mailbox, set()).add(pull)
        self.budget.pulls += 1
        self._mailboxes[names.consumer(pull.mailbox)] = pull.mailbox

    def discard(self, pull: Pull) -> None:
        if pull.watcher is not None:
            pull.watcher.cancel()
        pulls = self._by_mailbox.get(pull.mailbox, set())
        self.budget.pulls -= pull in pulls
        pulls.discard(pull)
        if not pulls:
            self._by_mailbox.pop(pull.mailbox, None)
            self._mailboxes.pop(names.consumer(pull.mailbox), None)

    def clear(self) -> None:
        for pull in self:
            self.discard(pull)

    def of(self, mailbox: Mailbox) -> Collection[Pull]:
        return self._by_mailbox.get(mailbox, ())

    def of_durable(self, name: str) -> Collection[Pull]:
        """The pulls of the durable with this name."""
        mailbox = self._mailboxes.get(name)
        return () if mailbox is None else tuple(self.of(mailbox))
