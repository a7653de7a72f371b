"""Requeues the messages that a seat's earlier node left unacked, once this node has the seat.

It is for a broker that does not lease mailboxes, and so keeps a consumer for each.
"""

import structlog

from actors.delivery import Mailbox
from actors.ports import Broker

log = structlog.get_logger(__name__)


class Reclaimer:
    """Requeues what earlier owners left in flight at a mailbox's consumer."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._epochs: dict[Mailbox, int] = {}

    async def reclaim(self, mailbox: Mailbox, epoch: int) -> None:
        """Acts once an epoch: a turn of an earlier attachment under this lease may still run."""
        if epoch > 0 and self._epochs.get(mailbox) != epoch:
            if count := await self._broker.reclaim(mailbox):
                log.info("messages_reclaimed", mailbox=str(mailbox), messages=count)
            self._epochs[mailbox] = epoch
