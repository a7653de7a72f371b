"""Opens a connection to a repository on a forge."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from actors.ports import Clock
from crewlet.company.sections.forge import Address
from crewlet.features.landing.forge.vendors.api import ForgeApi, Memory
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.forge.vendors.gitea import Gitea
from crewlet.features.landing.forge.vendors.github import GitHub
from crewlet.features.outbound.api import open_client


@asynccontextmanager
async def connect(
    address: Address, token: str, clock: Clock, memory: Memory | None = None, transport: Any = None
) -> AsyncIterator[Forge]:
    """`transport` replaces the network in tests. Raises PostFailed."""
    async with open_client(address.api, transport) as http:
        api = ForgeApi(address, token.strip(), http, clock, memory or Memory())
        yield GitHub(api) if address.vendor == "github" else Gitea(api)
