"""Lets a node without a copy of a state log read and write it through a node that has one.

Such a node, which has the role `data`, is called a holder. This module is imported only once the
company uses a log.
"""

from typing import Final

from actors.tasks import cancel_and_wait
from crewlet.broker.port import CompanyBroker, Subscription
from crewlet.common.chores import Chore
from crewlet.storage.statelog.holder_server import HolderServer
from crewlet.storage.statelog.holders.client import Holders
from crewlet.storage.statelog.holders.wire import subject_of
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.service import StateLogService

SERVE_RETRY_S: Final = 1.0


class HolderLink:
    """Lets the node's service ask holders. On a data node, it also answers other nodes."""

    def __init__(
        self, service: StateLogService, broker: CompanyBroker, node_id: str, mode: str = "normal"
    ) -> None:
        positions = RetentionRows(broker.store).positions
        service.holders = Holders(
            broker, positions, node_id=node_id, clock=service.clock, mode=mode
        )
        self._broker = broker
        self._subject = subject_of(node_id)
        self._server = HolderServer(service.replica_of, service.clock)
        self._served: Subscription | None = None
        serve = Chore("holder", self._serve, SERVE_RETRY_S, ends_on_success=True)
        self._task = service.chores.create_task(serve) if service.has_data else None

    async def stop(self) -> None:
        """Take no more requests, and finish those under way while the replicas still run."""
        await cancel_and_wait(self._task)
        if self._served is not None:
            await self._served.close()

    async def _serve(self) -> None:
        """Start answering other nodes. It is retried, because the broker may be unavailable."""
        self._served = await self._broker.serve(self._subject, self._server.answer)
