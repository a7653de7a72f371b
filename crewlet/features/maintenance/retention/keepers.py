"""Starts the upkeep of a node's state logs: a keeper for each copy, and the trim.

A state log is a stream of changes in the broker, such as the tracker's. Each data node applies it
to a SQLite copy of its own.

Each copy's `LogKeeper` checks it and reports how far it has come. One node of the fleet, which
holds the lease `worker:trim`, trims the logs. It deletes the old records that no copy needs any
more, and stores the position below which records are gone.
"""

from functools import partial
from typing import TYPE_CHECKING, cast

from actors.admin import Refused
from actors.fleet.lease import SeatLease
from crewlet.broker.logs import HasStateLogs, StateLogs
from crewlet.broker.port import CompanyBroker
from crewlet.common.chores import try_each
from crewlet.company.node_file import RetentionSettings
from crewlet.features.work.wakes.cursor import read_cursor
from crewlet.sources import native
from crewlet.storage.statelog.position import Offset
from crewlet.storage.statelog.reads import Mode
from crewlet.storage.statelog.retention.rows import RetentionRows
from crewlet.storage.statelog.retention.trimmer import Trimmer
from crewlet.storage.statelog.service import StateLogService
from crewlet.storage.statelog.writes import ceiling

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica
    from crewlet.storage.statelog.retention.keeper import LogKeeper


class NodeRetention:
    """The upkeep of one node's state logs. Create it before the service starts any copy."""

    def __init__(
        self, service: StateLogService, broker: CompanyBroker, settings: RetentionSettings
    ) -> None:
        self.service = service
        self.rows = RetentionRows(broker.store)
        self._broker = broker
        self._settings = settings
        self._keepers: dict[str, LogKeeper] = {}
        service.add_companion(self._create_keeper)

    @property
    def logs(self) -> StateLogs:
        """The broker's state logs. Use this only if the company has one, such as the tracker."""
        assert isinstance(self._broker, HasStateLogs)
        return self._broker.logs

    def keeper(self, domain: str) -> LogKeeper | None:
        """Return the keeper of this node's copy of the domain, or None if no copy runs."""
        keeper = self._keepers.get(domain)
        return keeper if keeper and keeper.replica is self.service.replica(domain) else None

    def copy_to_back_up(self, domain: str) -> LogKeeper:
        """Return the keeper of this node's copy.

        Raises Refused if it has no copy worth a backup.
        """
        if (keeper := self.keeper(domain)) is None:
            raise Refused("no_copy", f"this node runs no copy of {domain}; use a data node")
        progress = keeper.position()
        # A `finding` says that the copy does not fit the log. Its records are still worth a backup.
        if keeper.replica.health().closed or (progress.finding and not progress.seq):
            raise Refused(
                "no_copy", f"this node has no copy of {domain} to back up: {progress.error}"
            )
        return keeper

    async def trim(self, lease: SeatLease) -> None:
        """Trim each log once. This is a round of the singleton.

        It need not check its lease, because the position below which records are deleted is written
        by compare-and-set, and never moves back.
        """
        trimmer = Trimmer(
            self.logs,
            self.rows,
            self.service.clock,
            min_age_days=self._settings.min_age_days,
            wait_for_backup=self._settings.wait_for_backup,
            cursor=self._announced_position,
            ceiling=self._usable_bytes,
        )
        domains = self.service.domains()
        await try_each(partial(trimmer.trim, one.name, one.stream) for one in domains)

    def _usable_bytes(self, domain: str, max_bytes: int) -> int:
        sizes = {one.name: one.max_record_bytes for one in self.service.domains()}
        return ceiling(max_bytes, sizes.get(domain, 0))

    async def _announced_position(self, domain: str) -> Offset | None:
        """Return how far the log's changes were announced to seats, for the trim to respect."""
        return await read_cursor(self._broker.store, domain) if domain in native.NAMES else None

    def _create_keeper(self, replica: Replica) -> LogKeeper:
        from crewlet.storage.statelog.retention.keeper import (
            LogKeeper,  # it imports SQLite's driver
        )

        keeper = self._keepers[replica.domain.name] = LogKeeper(
            replica,
            self._broker,
            clock=self.service.clock,
            folder=self.service.folder,
            mode=cast("Mode", self._settings.mode),
        )
        return keeper
