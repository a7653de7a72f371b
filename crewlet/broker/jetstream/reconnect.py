"""Repairs shared mailboxes after a reconnect or a change of their durable's leader.

A broken connection loses deliveries on their way here, and verdicts (acks and naks) on their way to
the server. Either way the message would stay in flight until its ack window ends.
"""

import time
from collections.abc import Iterable, Sequence
from typing import Final

import structlog

from actors.delivery import Delivery, Mailbox, Verdict
from actors.ports import Unavailable
from actors.retry import level_of
from crewlet.broker.jetstream.pull import Pull, Pulls
from crewlet.broker.jetstream.settle import DeliveryLog
from crewlet.broker.jetstream.shared_mailboxes import Mailboxes
from crewlet.broker.jetstream.wire.api import ApiError
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from crewlet.broker.subjects import is_seat_mailbox

ELECTED: Final = "$JS.EVENT.ADVISORY.CONSUMER.LEADER_ELECTED"

MAX_REPAIRABLE_OUTAGE_S: Final = 10.0
"""The longest outage after which a client that shares its server still repairs its mailboxes.

After a longer one, the ack window may have ended (20 s for the router), and another reader may hold
the message now.
"""

log = structlog.get_logger(__name__)


class LeaderChanges:
    """Restarts the pulls of a durable that has elected a new leader."""

    def __init__(self, connection: NatsConnection, pulls: Pulls) -> None:
        self._connection = connection
        self._pulls = pulls

    def listen(self) -> None:
        """Subscribe to the advisories of elections."""
        self._connection.add_subscriber(f"{ELECTED}.*.*", self._on_elected)

    def _on_elected(self, message: NatsMessage) -> None:
        durable = message.subject.rpartition(".")[2]
        for pull in self._pulls.of_durable(durable):
            log.info("broker_mailbox_leader_elected", mailbox=str(pull.mailbox))
            pull.leader_changed()


class ReconnectRecovery:
    """Remembers a client's deliveries and verdicts, and repeats the verdicts after a reconnect.

    With `exclusive`, only this process can reach the server, so a message in flight that the
    client never received was lost on its way and is requeued.
    """

    def __init__(self, mailboxes: Mailboxes, *, exclusive: bool) -> None:
        self._mailboxes = mailboxes
        self._exclusive = exclusive
        self._down_since: float | None = None
        self._connections = 0  # counts the reconnects
        self._logs: dict[Mailbox, DeliveryLog] = {}

    # -- what is remembered ----------------------------------------------------------------

    def record_deliveries(self, mailbox: Mailbox, deliveries: Sequence[Delivery]) -> None:
        delivered = self._logs.setdefault(mailbox, DeliveryLog())
        delivered.connection = self._connections
        delivered.record_deliveries(deliveries)

    def record_verdicts(self, verdicts: Iterable[tuple[Delivery, Verdict]]) -> None:
        mailbox = None
        delivered = None
        for delivery, verdict in verdicts:
            if delivery.mailbox is not mailbox:  # common case: one mailbox, so one lookup
                mailbox = delivery.mailbox
                delivered = self._logs.get(mailbox)
            if delivered is not None:
                delivered.record_verdict(delivery.position, verdict)

    def has(self, mailbox: Mailbox, position: int) -> bool:
        """Whether this client received the message and has sent no verdict yet."""
        delivered = self._logs.get(mailbox)
        return delivered is not None and delivered.has(position)

    def in_flight(self) -> list[tuple[str, int]]:
        """Topic and position of each delivery of a seat's own group that has no verdict yet."""
        seats = filter(is_seat_mailbox, self._logs)
        return [(one.topic, position) for one in seats for position in self._logs[one].in_flight]

    def forget_if_settled(self, mailbox: Mailbox) -> None:
        """Forget a released mailbox, unless a verdict may have to be repeated."""
        delivered = self._logs.get(mailbox)
        if delivered is not None and delivered.empty:
            del self._logs[mailbox]

    def forget(self, mailbox: Mailbox) -> None:
        """Forget an abandoned mailbox, so that no verdict is repeated."""
        self._logs.pop(mailbox, None)

    def reclaimed(self, mailbox: Mailbox) -> None:
        """Note that every message in flight was requeued, which leaves nothing to repair."""
        if delivered := self._logs.get(mailbox):
            delivered.connection = self._connections

    # -- connections -----------------------------------------------------------------------

    def went_down(self, pulls: Iterable[Pull]) -> None:
        self._down_since = self._down_since or time.monotonic()
        for pull in pulls:
            pull.went_down()

    def came_up(self, pulls: Iterable[Pull]) -> None:
        self._connections += 1
        since = self._down_since
        self._down_since = None
        outage_s = time.monotonic() - since if since is not None else 0.0
        for pull in pulls:
            pull.came_up(repair=self._exclusive or outage_s < MAX_REPAIRABLE_OUTAGE_S)

    def attached(self, pull: Pull) -> None:
        """Plan a repair if the connection was lost while the mailbox was detached."""
        delivered = self._logs.get(pull.mailbox)
        if (
            delivered is not None
            and delivered.connection != self._connections
            and not delivered.empty
        ):
            pull.came_up(repair=True)

    # -- called by a pull ------------------------------------------------------------------

    async def gone(self, pull: Pull) -> bool:
        """Whether the durable was deleted; False if the broker does not answer."""
        try:
            return await self._mailboxes.info(pull.mailbox) is None
        except Unavailable, ApiError:
            return False

    async def repair(self, pull: Pull) -> bool:
        """Requeue lost deliveries and repeat lost verdicts. False if this must be tried again."""
        if pull.abandoned:
            return True
        delivered = self._logs.get(pull.mailbox, DeliveryLog())
        arrived = pull.positions

        def verdict_for(position: int) -> bytes | None:
            if pull.abandoned or position in arrived:
                return None
            # With competing readers, any other message in flight may be another reader's work.
            alone = self._exclusive or pull.epoch > 0  # an epoch means that it has the seat's lease
            return delivered.verdict_for(position) if alone or delivered.knows(position) else None

        try:
            count = await self._mailboxes.reclaim(pull.mailbox, verdict_for)
        except (Unavailable, ApiError) as error:
            log.log(
                level_of(error), "broker_repair_failed", mailbox=str(pull.mailbox), error=str(error)
            )
            return False
        delivered.connection = self._connections
        if count:
            log.info("broker_mail_repaired", mailbox=str(pull.mailbox), count=count)
        return True
