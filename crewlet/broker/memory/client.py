"""One node's client of the in-memory broker.

It imitates the JetStream client, also in an outage. As there, a seat's mailbox that is attached
under a lease (an epoch above 0) goes to `LeasedMailboxes`. Any other is shared, and the server
keeps its state.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Container, Iterable, Sequence
from datetime import datetime

from msgspec.structs import replace

from actors.consumer.leased_mailbox import LeasedAttachment, split_leased
from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.delivery import Dead, Delivery, Done, Mailbox, Requeue, Retry, Verdict
from actors.machines.mailbox_order import Removal
from actors.ports import (
    PUBLISH_S,
    Attachment,
    MailboxState,
    NotLive,
    Receipt,
    StoredMessage,
    Unavailable,
)
from crewlet.broker.coordination.store import Store
from crewlet.broker.jetstream.stream_reader import PEEK_LIMIT
from crewlet.broker.memory.attachment import MemoryAttachment
from crewlet.broker.memory.blobs import MemoryBlobs
from crewlet.broker.memory.broadcast import MemorySubscription
from crewlet.broker.memory.log import MAX_RETAINED
from crewlet.broker.memory.requests import MemoryServed
from crewlet.broker.memory.seat_log import MemorySeatLog
from crewlet.broker.memory.server import MemoryServer
from crewlet.broker.memory.state_logs import MemoryStateLogs
from crewlet.broker.memory.store import MemoryStore
from crewlet.broker.port import Answer, DeadLetter, Listen, Waiting
from crewlet.broker.subjects import is_seat_mailbox, mailbox_of


class MemoryClient:
    """`crewlet.broker.port.CompanyBroker` over a MemoryServer."""

    def __init__(self, broker: MemoryServer, node_id: str) -> None:
        self.node_id = node_id
        self._broker = broker
        self._live = False
        self._attachments: dict[int, MemoryAttachment] = {}
        self._in_flight: dict[Mailbox, set[int]] = {}
        self._abandon_counts: dict[Mailbox, int] = {}
        self._subscriptions: list[MemorySubscription] = []
        self._served: list[MemoryServed] = []
        # One future for each running `ask`. `crash` resolves them, which ends those calls.
        self._requests: dict[asyncio.Future[None], None] = {}
        self._store = MemoryStore(broker.shelves, lambda: self.connected)
        self.logs = MemoryStateLogs(broker.logs, lambda: self.connected)
        self.blobs = MemoryBlobs(broker.blobs, lambda: self.connected)
        self.seat_log = MemorySeatLog(broker, self._reach, lambda: self.connected)
        self._leased = LeasedMailboxes(self.seat_log)

    async def start(self) -> None:
        """Start the client. Raises Unavailable while the broker is down. Idempotent."""
        if self._broker.down:
            raise Unavailable("the broker does not answer")
        if not self._live:
            self._broker.listeners.append(self._leased)
        self._live = True

    async def stop(self) -> None:
        """Release every attachment and stop. Delivered messages stay in flight. Idempotent."""
        if self._live and not self._broker.down:
            for attachment in self._attachments.values():
                attachment.release()
            await self._leased.flush()
        self.crash()

    def crash(self) -> None:
        """Stop without a write, as a process that dies. Messages of shared mailboxes stay in flight
        until the ack window ends or they are reclaimed."""
        if self._live:
            self._broker.listeners.remove(self._leased)
        self._live = False
        self._leased.close()
        for subscription in self._subscriptions:
            subscription.end()
        for attachment in self._attachments.values():
            attachment.abandon()
        for served in self._served:
            served.end()
        self._store.end()
        self.logs.end()
        for request in self._requests:
            request.set_result(None)
        self._served.clear()
        self._requests.clear()
        self._subscriptions.clear()
        self._attachments.clear()

    @property
    def backend(self) -> str:
        return "memory"

    @property
    def connected(self) -> bool:
        return self._live and not self._broker.down

    @property
    def store(self) -> Store:
        return self._store

    async def ensure(self, mailbox: Mailbox) -> bool:
        """Create the mailbox if it is missing. True if it was created."""
        await self._reach()
        return self._broker.ensure(mailbox)

    async def attach(self, mailbox: Mailbox, epoch: int) -> Attachment:
        """Attach to a mailbox. Raises NoMailbox if it does not exist."""
        if epoch > 0 and is_seat_mailbox(mailbox):
            return await self._leased.attach(mailbox, epoch)
        await self._reach()
        box = self._broker.mailbox(mailbox)
        attachment = MemoryAttachment(mailbox, epoch, box, self._broker.find)
        self._attachments[id(attachment)] = attachment
        return attachment

    async def fetch(self, attachment: Attachment, most: int, wait_s: float) -> Sequence[Delivery]:
        """Return up to `most` messages, waiting at most `wait_s` seconds for the first."""
        if most < 1:
            raise ValueError(f"a fetch of {most} messages")
        if isinstance(attachment, LeasedAttachment):
            self._check_live()
            deliveries = await self._leased.fetch(attachment, most, wait_s)
            self._check_live()
            return deliveries
        attached = _own_attachment(attachment)
        with attached.fetching(most) as waiter:
            await self._reach()
            sent = await attached.pull(waiter, wait_s)
            if attached.abandoned:
                self._check_live()
                return []
            if self._broker.down and not sent:
                raise Unavailable("the broker did not answer within the wait")
            self._in_flight.setdefault(attached.mailbox, set()).update(one.position for one in sent)
            return sent

    def unheard(self, mailbox: Mailbox, positions: Iterable[int]) -> None:
        """Note that the result of a fetch was lost before the consumer received it."""
        self._in_flight.get(mailbox, set()).difference_update(positions)

    async def recall(self, attachment: Attachment) -> None:
        """End the outstanding fetch with its messages. Works while the broker is down."""
        self._check_live()
        (
            attachment if isinstance(attachment, LeasedAttachment) else _own_attachment(attachment)
        ).recall()

    async def begin(self, deliveries: Sequence[Delivery]) -> None:
        """Record that a turn starts with these deliveries of a leased mailbox."""
        await self._leased.begin(deliveries)

    async def settle(self, verdicts: Sequence[tuple[Delivery, Verdict]]) -> None:
        """Apply the verdicts in order. Those for a deleted mailbox change no message."""
        await self._reach()
        leased, shared = split_leased(verdicts)
        await self._leased.settle(leased)
        for delivery, verdict in shared:
            self._settle(delivery, verdict)

    def say(self, verdicts: Sequence[tuple[Delivery, Verdict]]) -> None:
        """Apply Done and Retry verdicts without waiting."""
        self._check_live()
        if self._broker.down:
            raise Unavailable("the broker does not answer; settle instead")
        leased, shared = split_leased(verdicts)
        self._leased.say(leased)
        for delivery, verdict in shared:
            assert isinstance(verdict, Done | Retry), "what is confirmed is settled"
            self._settle(delivery, verdict)

    async def release(self, attachment: Attachment) -> None:
        """Stop fetching. Works while the broker is down. Idempotent."""
        self._check_live()
        if isinstance(attachment, LeasedAttachment):
            await self._leased.release(attachment)
            return
        attached = _own_attachment(attachment)
        attached.release()
        self._attachments.pop(id(attached), None)

    async def abandon(self, attachment: Attachment) -> None:
        """Stop fetching and write nothing about the delivered messages. Idempotent."""
        if isinstance(attachment, LeasedAttachment):
            self._leased.abandon(attachment)
            return
        attached = _own_attachment(attachment)
        attached.abandon()
        self._attachments.pop(id(attached), None)
        if not self._attached(attached.mailbox):  # unless this client has attached again
            self._in_flight.pop(attached.mailbox, None)
            self._abandon_counts[attached.mailbox] = (
                self._abandon_counts.get(attached.mailbox, 0) + 1
            )

    async def reclaim(
        self, mailbox: Mailbox, keep: Container[int] = (), only: Collection[int] | None = None
    ) -> int:
        """Requeue the messages in flight, in order and with their counts. Returns how many."""
        await self._reach()
        box = self._broker.find(mailbox)
        if box is None:
            return 0
        left_alone = self._in_open_fetches(mailbox)
        if only is not None:
            left_alone |= self._in_flight.get(mailbox, set()) | (set(box.outstanding) - set(only))
        return box.reclaim({at for at in box.outstanding if at in keep or at in left_alone})

    async def outstanding(self, mailbox: Mailbox) -> frozenset[int]:
        """Positions that were delivered and are not settled, including requeued ones."""
        await self._reach()
        if (leased := self._leased.get(mailbox)) is not None:
            return leased.order.tried
        box = self._broker.find(mailbox)
        if box is None:
            return frozenset()
        return frozenset(box.outstanding) - self._in_open_fetches(mailbox)

    async def sweep(self, mailbox: Mailbox) -> Sequence[Delivery]:
        """Messages at the broker's delivery limit. Empty while any message is in flight."""
        await self._reach()
        box = self._broker.find(mailbox)
        return [] if box is None else box.stuck()

    async def list(self, pattern: str) -> Sequence[MailboxState]:
        """Mailboxes whose topic matches, sorted by topic and group."""
        await self._reach()
        return [
            leased.state(box.size)
            if (leased := self._leased.get(box.mailbox)) is not None and leased.opened
            else box.state
            for box in self._broker.matching(pattern)
        ]

    async def delete(self, mailbox: Mailbox) -> bool:
        """Delete the mailbox and its messages. False if it did not exist."""
        await self._reach()
        return self._broker.delete(mailbox)

    async def publish(
        self, topic: str, body: bytes, *, message_id: str, within_s: float = PUBLISH_S
    ) -> Receipt:
        """Store a message, once for each id within the duplicate window."""
        await self._reach()
        box = (
            None if (seat_mailbox := mailbox_of(topic)) is None else self._broker.find(seat_mailbox)
        )
        previous = 0 if box is None else box.last_position
        receipt = self._broker.publish(topic, bytes(body), message_id)
        if box is not None and not receipt.duplicate:
            message = StoredMessage(receipt.position, message_id, bytes(body))
            self._leased.on_published(topic, message, previous)
        return receipt

    @property
    def reconnects(self) -> int:
        return self._broker.returns

    async def is_only_mailbox(self, mailbox: Mailbox) -> bool:
        """Whether the mailbox exists and no other group has one on its topic."""
        return self.connected and self._broker.groups(mailbox.topic) == [mailbox.group]

    def broadcast(self, topic: str, body: bytes) -> None:
        """Send a message to the topic's subscribers without storing it."""
        if self.connected:
            self._broker.broadcast.tell(topic, bytes(body))

    async def subscribe(self, pattern: str, handler: Listen) -> MemorySubscription:
        """Call the handler for every matching message from now on."""
        await self._reach()
        subscription = self._broker.broadcast.open(pattern, handler)
        self._subscriptions.append(subscription)
        return subscription

    async def serve(self, subject: str, answer: Answer) -> MemoryServed:
        """Answer every request on `subject` from now on."""
        await self._reach()
        served = self._broker.questions.serve(subject, answer)
        self._served = [one for one in self._served if one.server.open] + [served]
        return served

    async def ask(
        self, subject: str, body: bytes, *, wanted: int, within_s: float
    ) -> Sequence[bytes]:
        """The first `wanted` replies, or those that arrive within `within_s` seconds."""
        await self._reach()
        client_stopped: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._requests[client_stopped] = None
        try:
            answers = await self._broker.questions.ask(
                subject, body, wanted, within_s, client_stopped
            )
        finally:
            self._requests.pop(client_stopped, None)
        self._check_live()
        return answers

    async def recent(self, pattern: str, most: int) -> Sequence[tuple[str, bytes]]:
        """The newest `most` retained messages of the pattern, oldest first."""
        await self._reach()
        return self._broker.recent(pattern, most)

    async def retained(self, pattern: str, since: datetime) -> AsyncIterator[Sequence[bytes]]:
        """All retained messages of the pattern: this broker has no wall clock to compare with."""
        await self._reach()
        bodies = [body for _, body in self._broker.recent(pattern, MAX_RETAINED)]
        for start in range(0, len(bodies), 500):
            yield bodies[start : start + 500]

    async def events_after(self, position: int) -> AsyncIterator[Sequence[tuple[int, bytes]]]:
        await self._reach()
        yield [(one.position, one.body) for one in self._broker.events() if one.position > position]

    async def events_at(self, positions: Sequence[int]) -> dict[int, bytes]:
        await self._reach()
        wanted = set(positions)
        return {one.position: one.body for one in self._broker.events() if one.position in wanted}

    async def erase_events(self, positions: Sequence[int]) -> None:
        await self._reach()
        self._broker.erase_events(set(positions))

    async def erase_mail(self, mailbox: Mailbox, is_erased: Callable[[bytes], bool]) -> None:
        await self._reach()
        if (box := self._broker.find(mailbox)) is not None:
            erased = (one.position for one in box.stored(0, box.size) if is_erased(one.body))
            box.remove(Removal(0, tuple(erased)))

    async def peek(self, mailbox: Mailbox, most: int) -> Sequence[Waiting]:
        """The oldest `most` messages that the mailbox has not settled."""
        return await self.peek_after(mailbox, 0, most)

    async def peek_after(self, mailbox: Mailbox, position: int, most: int) -> Sequence[Waiting]:
        """Like `peek`, for the messages after a position."""
        await self._reach()
        box = self._broker.find(mailbox)
        most = max(0, min(most, PEEK_LIMIT))
        if box is None:
            return []
        if (leased := self._leased.get(mailbox)) is None or not leased.opened:
            return box.peek(most, position)
        tried = leased.order.tried
        settled = leased.order.settled
        stored = box.peek(most + len(settled), position)
        found = (one for one in stored if one.position not in settled)
        return [replace(one, handed_out=one.position in tried) for one in found][:most]

    async def dead_letters(self, limit: int) -> Sequence[DeadLetter]:
        """The newest `limit` dead letters, newest first."""
        await self._reach()
        return self._broker.letters()[::-1][: max(0, limit)]

    async def dead_letter(self, id: str) -> DeadLetter | None:
        """The dead letter with this id, or None."""
        await self._reach()
        return self._broker.letter(id)

    async def drop_dead_letter(self, id: str) -> bool:
        """Remove a dead letter. False if there was none."""
        await self._reach()
        return self._broker.drop_letter(id)

    def _settle(self, delivery: Delivery, verdict: Verdict) -> None:
        """Apply the verdict on a delivery from a shared mailbox."""
        match verdict:
            case Dead(reason):  # the dead letter is stored even if the mailbox is gone
                self._broker.bury(delivery, reason)
        self._in_flight.get(delivery.mailbox, set()).discard(delivery.position)
        box = self._broker.find(delivery.mailbox)
        if box is None:
            return
        match verdict:
            case Done() | Dead():
                box.settle(delivery.position)
            case Retry(delay_s):
                box.retry(delivery.position, delay_s)
            case Requeue():
                box.hand_back(delivery.position)
                # A broker forgets a requeue when it restarts. The JetStream client then repeats
                # it, unless that client has stopped, or has abandoned the mailbox since.
                abandon_count = self._abandon_counts.get(delivery.mailbox, 0)
                box.remember(
                    delivery.position,
                    lambda: self._repeats_requeues(delivery.mailbox, abandon_count),
                )

    def _repeats_requeues(self, mailbox: Mailbox, abandon_count: int) -> bool:
        """Whether this client would repeat its requeues after a restart of the broker."""
        return self._live and self._abandon_counts.get(mailbox, 0) == abandon_count

    def _attached(self, mailbox: Mailbox) -> Sequence[MemoryAttachment]:
        return [one for one in self._attachments.values() if one.mailbox == mailbox]

    def _in_open_fetches(self, mailbox: Mailbox) -> set[int]:
        """Positions that were given to an outstanding fetch of this client."""
        return set[int]().union(*(one.positions for one in self._attached(mailbox)))

    async def _reach(self) -> None:
        """Stand in for a request: yield once, and raise if the client or the broker is down."""
        self._check_live()
        await asyncio.sleep(0)
        self._check_live()
        if self._broker.down:
            raise Unavailable("the broker does not answer; try again")

    def _check_live(self) -> None:
        if not self._live:
            raise NotLive(f"the client of {self.node_id} is not started, or was stopped")


def _own_attachment(attachment: Attachment) -> MemoryAttachment:
    if not isinstance(attachment, MemoryAttachment):
        raise TypeError(f"{attachment!r} was attached by another broker")
    return attachment
