"""Starts and stops a node's copies of the tracker, the pages and the other state logs.

Each copy is an SQLite database that the node builds from a stream of changes in the broker. A node
runs only the copies that the company file uses, and adjusts them after each revision.
"""

import asyncio
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import structlog

from actors.tasks import cancel_and_wait
from crewlet.broker.health import Trouble
from crewlet.broker.logs import HasStateLogs
from crewlet.broker.port import CompanyBroker
from crewlet.broker.settings import StreamSettings
from crewlet.company import Company
from crewlet.errors import ConfigError
from crewlet.framework.domains.parts import DomainParts, LogAccess
from crewlet.framework.domains.register import Domains, StateLog, storage_fault
from crewlet.framework.domains.tools import SeatTools
from crewlet.framework.domains.verbs import state_verbs
from crewlet.framework.feature import Parts
from crewlet.node.core import NodeCore
from crewlet.node.fleet_spec import has_data
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.refusals import HEARTBEAT_S, LogRefusal
from crewlet.storage.statelog.register import DomainSpec, checked_register
from crewlet.storage.statelog.service import StateLogService

if TYPE_CHECKING:
    from crewlet.node.stores.holders import HolderLink
    from crewlet.storage.statelog.copy.replica import Replica

COPIES_FOLDER: Final = "state"
"""The copies' folder inside the data folder."""

log = structlog.get_logger(__name__)


def check_state_logs(
    company: Company, broker: CompanyBroker | None, stream: StreamSettings, logs: Sequence[StateLog]
) -> None:
    """Raise ConfigError if the company uses a domain that this node's broker cannot keep.

    `broker` is the embedding program's own, if it has one."""
    if broker is None and (fault := storage_fault(company, stream, lambda: logs)):
        raise ConfigError(fault)
    used = any(one.areas(company) for one in logs)
    if broker is not None and used and not isinstance(broker, HasStateLogs):
        raise ConfigError(
            "the company has a `project` or a `space`, and the broker given to Node has no state "
            "logs; give it `logs` (crewlet.broker.logs.StateLogs), or remove those keys"
        )


def log_trouble(service: StateLogService) -> Trouble | None:
    """Return why one of this node's copies refuses reads, or None if none does.

    `/ready` shows the code and the summary to any client.
    """
    for copy in service.statuses():
        if copy.refusal:
            return Trouble(copy.refusal, f"this node refuses reads of {copy.domain}", copy.detail)
    return None


class StateLogRunner:
    """Owns the node's `StateLogService`. Without a data folder the copies are kept in memory."""

    def __init__(self, core: NodeCore) -> None:
        folder = None if core.data is None else core.data / COPIES_FOLDER
        self.service = StateLogService(
            (),
            self._replica,
            clock=core.clock,
            folder=folder,
            has_data=has_data(core.settings),
            chores=core.chores,
        )
        self._broker = core.broker
        self._node_id = core.node_id
        self._mode = core.settings.retention.mode
        self.domains = Domains((), self.service, core.current.get)
        self._holders: HolderLink | None = None
        self._declaring: asyncio.Task[None] | None = None

    def serve(self, logs: Sequence[StateLog], provided: Sequence[object] = ()) -> Parts:
        """Take the logs of the features, and return the verbs and tools that reach them.

        Raises NodeRefused if two logs share a name or a stream."""
        derived = (one for one in provided if isinstance(one, DomainSpec))
        self.service.register = checked_register([*(one.spec for one in logs), *derived])
        self.domains = Domains(logs, self.service, self.domains.company, provided)
        return Parts(verbs=state_verbs(self.domains), tools=(SeatTools(self.domains),))

    async def follow(self, company: Company) -> None:
        """Start and stop replicas to match the company."""
        used = [one.parts() for one in self.domains.used_by(company)]
        if used and self._holders is None:
            from crewlet.node.stores.holders import HolderLink

            self._holders = HolderLink(self.service, self._broker, self._node_id, self._mode)
        await self.service.run([one.domain for one in used])
        await cancel_and_wait(self._declaring)
        if any(one.declare for one in used):
            self._declaring = asyncio.create_task(self._declare(company, used), name="declare")

    async def stop(self) -> None:
        await cancel_and_wait(self._declaring)
        if self._holders is not None:
            await self._holders.stop()
        await self.service.stop()

    def _replica(self, domain: Domain) -> Replica:
        from crewlet.storage.statelog.copy.replica import (
            Replica,  # most companies never need SQLite's driver
        )

        assert isinstance(self._broker, HasStateLogs)
        folder = self.service.folder
        path = None
        if folder is not None:
            folder.mkdir(mode=0o700, exist_ok=True)
            path = folder / f"{domain.name}.db"
        return Replica(
            domain,
            self._broker.logs,
            node_id=self._node_id,
            clock=self.service.clock,
            path=path,
            chores=self.service.chores,
        )

    async def _declare(self, company: Company, used: Sequence[DomainParts]) -> None:
        """Write to each log what the company file declares for it, such as the pages' spaces.

        A write that the log refuses is tried again until it succeeds. Any other error is only
        logged.
        """
        by = Author(name=self._node_id, role=SYSTEM)
        access = LogAccess(service=self.service, company=company, by=by)
        waiting = [one.declare for one in used if one.declare]
        while waiting:
            declare = waiting.pop(0)
            try:
                await declare(access)
            except LogRefusal as refused:
                log.warning("declaration_refused", error=str(refused))
                waiting.append(declare)
                await asyncio.sleep(refused.retry_after_s or HEARTBEAT_S)
            except Exception:
                log.exception("declaration_failed")
