"""The broker client of one simulated process: the real `LeasedMailboxes` over a `SimulatedLog`."""

from collections.abc import Collection, Container, Sequence
from functools import partial

from actors.consumer.leased_mailbox import LeasedAttachment, LeasedMailbox, Verdicts
from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.delivery import Delivery, Done, FreeRequeue, Mailbox, Requeue, Retry, Verdict
from actors.ports import PUBLISH_S, Attachment, Broker, MailboxState, Receipt
from actors.simulation.history import FREE
from actors.simulation.host import Host
from actors.simulation.simulated_log import SimulatedLog, timeout_error
from actors.simulation.storage import Storage


class _RecordedMailboxes(LeasedMailboxes):
    """Writes each verdict into the history at the moment when it takes effect."""

    def __init__(self, log: SimulatedLog, host: Host, storage: Storage) -> None:
        super().__init__(log)
        self._note = host.noter()
        self._seat_of = storage.seat_of
        self._settlements = 0
        log.on_message = self.on_message
        log.is_open = self._is_open
        log.on_published = self.on_published

    def _is_open(self, mailbox: Mailbox) -> bool:
        box = self.get(mailbox)
        return box is not None and box.opened

    def is_in_flight(self, delivery: Delivery) -> bool:
        box = self.get(delivery.mailbox)
        return box is not None and bool(box.in_flight([delivery]))

    def _apply(self, verdicts: Verdicts) -> dict[LeasedMailbox, bool]:
        self._settlements += 1
        for one, verdict in verdicts:
            seat = self._seat_of(one.mailbox)
            kind = _kind_of(verdict)
            if seat and kind and self.is_in_flight(one):
                self._note(
                    kind, seat=seat, msg=one.message_id, seq=one.position, dc=one.count or 0,
                    sent=verdict.delay_s if isinstance(verdict, Retry) else 0.0,
                    pos=self._settlements, code=FREE if isinstance(verdict, FreeRequeue) else "",
                )  # fmt: skip
        return super()._apply(verdicts)


class SimulatedBroker:
    """`actors.ports.LeasingBroker` for leased mailboxes; a simulated fleet has no shared ones.

    `client` is at the broker's end, and serves the verbs that need no attachment.
    """

    def __init__(self, host: Host, client: Broker, storage: Storage) -> None:
        self.log = SimulatedLog(host, storage)
        self._leased = _RecordedMailboxes(self.log, host, storage)
        self._host = host
        self._connection = host.connection
        self._note = host.noter()
        self._client = client
        self._storage = storage
        self._fetches = 0

    async def stop(self) -> None:
        """Finish the pending removals, as a client does before its process ends."""
        await self._leased.flush()

    # -- requests -------------------------------------------------------------------------

    async def ensure(self, mailbox: Mailbox) -> bool:
        return await self._connection.ask(partial(self._client.ensure, mailbox), timeout_error)

    async def list(self, pattern: str) -> Sequence[MailboxState]:
        return await self._connection.ask(partial(self._client.list, pattern), timeout_error)

    async def delete(self, mailbox: Mailbox) -> bool:
        return await self._connection.ask(partial(self._client.delete, mailbox), timeout_error)

    async def publish(
        self, topic: str, body: bytes, *, message_id: str, within_s: float = PUBLISH_S
    ) -> Receipt:
        serve = partial(self._client.publish, topic, body, message_id=message_id)
        return await self._connection.ask(serve, timeout_error, within_s)

    # -- attachments ----------------------------------------------------------------------

    async def attach(self, mailbox: Mailbox, epoch: int) -> LeasedAttachment:
        if epoch <= 0:
            raise ValueError(f"{mailbox} has no owner: only leased mailboxes are simulated")
        await self.log.failpoint("before_attach")
        attachment = await self._leased.attach(mailbox, epoch)
        await self.log.failpoint("after_attach")
        return attachment

    async def fetch(self, attachment: Attachment, most: int, wait_s: float) -> Sequence[Delivery]:
        announced = self.log.announced(attachment.mailbox)
        deliveries = await self._leased.fetch(_leased(attachment), most, wait_s)
        if not deliveries:
            return deliveries
        self._fetches += 1
        seat = self._storage.seat_of(attachment.mailbox)
        for one in deliveries if seat else ():
            self._note("deliver", seat=seat, fence=attachment.epoch, msg=one.message_id,
                       seq=one.position, dc=one.count or 0, pos=self._fetches)  # fmt: skip
            self._note("got", seat=seat, seq=one.position, dc=one.count or 0, pos=announced)
        await self.log.failpoint("after_fetch")
        return deliveries

    async def recall(self, attachment: Attachment) -> None:
        _leased(attachment).recall()

    async def release(self, attachment: Attachment) -> None:
        await self.log.failpoint("before_release")
        await self._leased.release(_leased(attachment))
        if seat := self._storage.seat_of(attachment.mailbox):
            self._note("detach", seat=seat, pos=len(self._storage.positions(attachment.mailbox)))
        await self.log.failpoint("after_release")

    async def abandon(self, attachment: Attachment) -> None:
        self._leased.abandon(_leased(attachment))

    # -- turns and verdicts ---------------------------------------------------------------

    async def begin(self, deliveries: Sequence[Delivery]) -> None:
        for one in deliveries:
            if (seat := self._storage.seat_of(one.mailbox)) and self._leased.is_in_flight(one):
                self._note("begin", seat=seat, seq=one.position, dc=one.count or 0)
        await self._leased.begin(deliveries)

    async def settle(self, verdicts: Verdicts) -> None:
        if any(isinstance(verdict, Requeue) for _, verdict in verdicts):
            await self.log.failpoint("mid_defer")
        await self._leased.settle(verdicts)

    def say(self, verdicts: Verdicts) -> None:
        if not self._host.point("before_ack"):
            self._leased.say(verdicts)

    # -- verbs that concern shared mailboxes only -----------------------------------------

    async def reclaim(
        self, mailbox: Mailbox, keep: Container[int] = (), only: Collection[int] | None = None
    ) -> int:
        return 0

    async def outstanding(self, mailbox: Mailbox) -> frozenset[int]:
        return frozenset()

    async def sweep(self, mailbox: Mailbox) -> Sequence[Delivery]:
        return ()


def _kind_of(verdict: Verdict) -> str:
    """Return the kind of record for a verdict, or '' for a dead letter.

    A dead letter is recorded later, when it is stored.
    """
    match verdict:
        case Done():
            return "ack"
        case Retry():
            return "nak"
        case Requeue():
            return "defer"
        case _:
            return ""


def _leased(attachment: Attachment) -> LeasedAttachment:
    if not isinstance(attachment, LeasedAttachment):
        raise TypeError(f"{attachment!r} was attached by another broker")
    return attachment
