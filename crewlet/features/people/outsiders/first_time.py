"""Stores when a seat was first denied tools in an outsider's turn, to tell people once."""

from collections.abc import Collection
from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.broker.coordination.store import OWNERSHIP, Bucket
from crewlet.broker.coordination.table import StoreTable
from crewlet.features.people.outsiders.settings import private_keys
from crewlet.framework.feature import Host


class FirstTime(Struct, frozen=True):
    """`keys` are those of the company file that would open the tools."""

    at: datetime
    keys: tuple[str, ...]


WITHHELD: Final = StoreTable(
    Bucket("withheld", log=OWNERSHIP),
    "{handle}",
    FirstTime,
    until="the seat is retired",
    erasure="no_text",
)


class FirstTimes:
    """Each method raises StoreUnavailable, and may then be repeated."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._noted: set[str] = set()

    async def note(self, handle: str, withheld: Collection[str]) -> None:
        """Store the time, unless one is stored. `withheld` has the keys of the denied tools."""
        if handle in self._noted or not (keys := self._private(handle, withheld)):
            return
        await WITHHELD.try_write(self._host.store, handle, FirstTime(self._host.clock.now(), keys))
        self._noted.add(handle)

    async def since(self, start: datetime) -> dict[str, FirstTime]:
        """Return the recent rows by handle, without the keys that the file has set by now."""
        found = {}
        for row in await WITHHELD.readable(self._host.store):
            if row.value.at >= start and (keys := self._private(row.key, row.value.keys)):
                found[row.key] = FirstTime(row.value.at, keys)
        return found

    async def forget(self, handle: str) -> None:
        self._noted.discard(handle)
        await WITHHELD.delete(self._host.store, handle)

    def _private(self, handle: str, keys: Collection[str]) -> tuple[str, ...]:
        """Return those of the keys whose tools the company file still keeps from outsiders."""
        return tuple(key for key in private_keys(self._host.company(), handle) if key in keys)
