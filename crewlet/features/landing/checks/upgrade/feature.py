"""Runs the part of the conversion that needs the company, before any landing is first used."""

import asyncio

from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.upgrade.step import PENDING
from crewlet.framework.feature import Host, Parts


async def setup(host: Host) -> Parts:
    host.use(LandingControllers).before_use = _Conversion(host).run_once
    return Parts()


class _Conversion:
    """Several nodes may convert at once, because each write is conditional."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._lock = asyncio.Lock()
        self._has_run = False

    async def run_once(self) -> None:
        """Raises LogRefusal and StoreUnavailable. The next call then begins again."""
        if self._has_run:
            return
        async with self._lock:
            began = self._host.clock.now()
            if not self._has_run and await PENDING.get(self._host.store, ""):
                from crewlet.features.landing.checks.upgrade.converter import Converter  # slow

                if await Converter(self._host, began).run():
                    await PENDING.discard(self._host.store, "")
            self._has_run = True
