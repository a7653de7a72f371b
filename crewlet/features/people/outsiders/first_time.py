"""Stores when the default first withheld tools from a seat, so that the inbox says it once."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Conflict
from crewlet.features.people.outsiders.settings import private_keys
from crewlet.framework.feature import Host

WITHHELD: Final = Bucket("withheld", log=OWNERSHIP)
"""One row for each seat, by its handle."""


class FirstTime(Struct, frozen=True):
    """`keys` are those of the company file that would open the tools."""

    at: datetime
    keys: tuple[str, ...]


class FirstTimes:
    """Each method raises StoreUnavailable, and may then be repeated."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._noted: set[str] = set()

    async def note(self, handle: str, withheld: Collection[str]) -> None:
        if handle in self._noted or not (keys := self._private(handle, withheld)):
            return
        row = FirstTime(self._host.clock.now(), keys)
        with suppress(Conflict):
            await self._host.store.create(WITHHELD, handle, msgspec.json.encode(row))
        self._noted.add(handle)

    async def since(self, start: datetime) -> dict[str, FirstTime]:
        """Return the recent rows by handle, without the keys that the file has set by now."""
        found = {}
        for entry in await self._host.store.list(WITHHELD):
            row = msgspec.json.decode(entry.value, type=FirstTime)
            if row.at >= start and (keys := self._private(entry.key, row.keys)):
                found[entry.key] = FirstTime(row.at, keys)
        return found

    async def forget(self, handle: str) -> None:
        self._noted.discard(handle)
        await self._host.store.delete(WITHHELD, handle)

    def _private(self, handle: str, keys: Collection[str]) -> tuple[str, ...]:
        return tuple(key for key in private_keys(self._host.company(), handle) if key in keys)
