"""The repositories of the seats with `workspace.forge`, and a node's connections to them."""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from crewlet.company import Company
from crewlet.company.sections.forge import Address, address_of, api_url_for
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.forge.links import LinkStore, repository_key
from crewlet.features.landing.forge.vendors import times
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.poster import Poster
from crewlet.framework.feature import Host

if TYPE_CHECKING:
    from crewlet.features.landing.forge.vendors.api import Memory
    from crewlet.features.landing.forge.vendors.client import Forge


def address_for(company: Company, handle: str) -> Address | None:
    """Return the address of the seat's repository, or None if it has no `workspace.forge`."""
    spec = company.workspaces.get(handle)
    if spec is None or not spec.forge:
        return None
    return address_in(company, spec)


def address_in(company: Company, spec: WorkspaceSpec) -> Address:
    """Return the address of one of the company's workspaces that has a `forge`."""
    repos = {one.repo for one in company.workspaces.values() if one.forge}
    api_url = api_url_for(spec.repo, company.posting.urls.get(spec.forge, ""), repos)
    return address_of(spec.forge, spec.repo, api_url)


def seats_by_repository(company: Company) -> dict[str, list[str]]:
    """Return the handles of the seats with a forge, by `repository_key`."""
    found = defaultdict(list)
    for handle in company.workspaces:
        if address := address_for(company, handle):
            found[repository_key(address)].append(handle)
    return found


def reason_of(error: Exception) -> str:
    fix = getattr(error, "fix", "")
    return f"{error}; {fix}" if fix else str(error)


class Forges:
    """A node's connections to its forges, and what their users share.

    `wakeups` is a counter. A webhook, a revision or a merge raises it, and the loops that wait
    between two reads then read again at once.
    """

    def __init__(self, host: Host) -> None:
        self.host = host
        self.links = LinkStore(host.store)
        self.wakeups = 0
        self.is_used = False
        self._memories: dict[tuple[str, str], Memory] = {}

    async def follow(self, company: Company) -> None:
        """Take over a new revision of the company, and forget the cached responses."""
        self.is_used = bool(seats_by_repository(company))
        self._memories.clear()
        self.wakeups += 1

    @asynccontextmanager
    async def of(self, handle: str) -> AsyncIterator[Forge]:
        """Connect with the seat's token. Raises PostFailed and SeatBlocked."""
        from crewlet.features.landing.forge.vendors.api import Memory
        from crewlet.features.landing.forge.vendors.connection import connect

        company = self.host.company()
        address = address_for(company, handle)
        if address is None or (secret := company.workspaces[handle].token) is None:
            raise PostFailed("setup", f"{handle} has no `workspace.forge` with a `token`")
        poster = self.host.use(Poster)
        token = await poster.reveal(secret)
        memory = self._memories.setdefault((repository_key(address), secret.reveal()), Memory())
        async with connect(address, token, self.host.clock, memory, poster.transport) as forge:
            yield forge

    async def wait_for_next_read(self, wakeups: int) -> None:
        """Wait until the next read is due, or until the counter has risen above `wakeups`."""
        end = self.host.clock.monotonic() + times.READ_S
        while self.host.clock.monotonic() < end:
            await asyncio.sleep(times.MIN_READ_GAP_S)
            if self.wakeups != wakeups:
                return
