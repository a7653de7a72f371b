"""Keeps `host.disabled` current: the human seats whose person has lost their rights.

Such a seat is not asked for approvals. The set is read again after each change of the identity log.
"""

import asyncio
from typing import TYPE_CHECKING, Final

from actors.admin import Refused
from actors.tasks import cancel_and_wait
from crewlet.common.chores import Chore
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.features.people.identity.directory import STREAM, Directory
from crewlet.features.people.identity.leaving import disabled_seats
from crewlet.framework.feature import Host

if TYPE_CHECKING:
    from crewlet.storage.statelog.copy.replica import Replica

POLL_S: Final = 5.0
"""How often the set is read on a node that has no copy of the log, or whose last read failed."""


class DisabledWatch:
    def __init__(self, host: Host, directory: Directory) -> None:
        self._host = host
        self._directory = directory
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._is_read = False  # whether the last refresh has succeeded
        host.state_logs.add_companion(self._listen)

    async def follow(self, company: Company) -> None:
        """Start the watch once a revision has `iam: true`, and have the set read again."""
        disabled = self._host.disabled
        disabled.read_from(self._read_disabled_seats if company.iam else None)
        if company.iam and self._task is None:
            await disabled.refresh(exact=False)  # before the first notice
            chore = Chore(
                "disabled-people", self._refresh, self._poll_interval_s, wake=self._changed
            )
            self._task = self._host.chores.create_task(chore)
        self._changed.set()

    async def stop(self) -> None:
        await cancel_and_wait(self._task)

    def _listen(self, replica: Replica) -> None:
        if replica.domain.stream == STREAM:
            replica.add_listener(self._changed.set)

    async def _refresh(self) -> None:
        self._is_read = await self._host.disabled.refresh(exact=False)

    def _poll_interval_s(self) -> float | None:
        hears_of_changes = self._is_read and self._host.state_logs.has_data
        return None if hears_of_changes else POLL_S

    async def _read_disabled_seats(self, exact: bool) -> frozenset[str]:
        """Read the set. With `exact`, the read sees every confirmed write, and not a stale copy."""
        try:
            held = await self._directory.held_seats(fresh=exact)
        except Refused as error:
            raise StoreUnavailable(error.failure.message) from None
        return disabled_seats(held, self._host.company())
