"""Stores revisions: the active one under a fixed key, and each past one under its own key.

Activation is one conditional write, so exactly one revision is active and concurrent applies cannot
overwrite each other. The active revision is copied to the past first. After a crash no revision is
missing, and none is stored that was never active.
"""

from contextlib import suppress
from typing import Final

from msgspec import Struct

from actors.failpoints import reached
from crewlet.broker.coordination.store import CONFIG, Store
from crewlet.broker.coordination.table import Codec, StoreTable
from crewlet.errors import StoreUnavailable
from crewlet.node.revisions.revision import Revision, decoded, encoded

_CODEC: Final = Codec(encoded, decoded)

ACTIVE: Final = StoreTable(
    CONFIG, "active", _CODEC, until="for good", erasure="no_text", backup="first"
)
PAST: Final = StoreTable(CONFIG, "past.{number}", _CODEC, until="100 later ones", erasure="no_text")

MAX_REVISIONS: Final = 100
"""The number of revisions that are kept."""


class Active(Struct, frozen=True):
    """The active revision and the store revision (`stored`) for the next conditional write."""

    revision: Revision
    stored: int


class Revisions:
    """The revisions of the company on this broker.

    Every method raises StoreUnavailable if its result is unknown, or if a stored revision is
    unreadable for this version.
    """

    def __init__(self, store: Store) -> None:
        self._store = store

    async def active(self) -> Active | None:
        """The active revision, or None if none was ever applied."""
        row = await ACTIVE.read(self._store)
        return None if row is None else Active(row.value, row.revision)

    async def activate(self, revision: Revision, after: Active | None) -> None:
        """Activate `revision` in place of `after`.

        Conflict means that `after` is no longer active and nothing changed. After StoreUnavailable
        the result is unknown: read the active revision before retrying.
        """
        if after is None:
            await ACTIVE.write(self._store, "", revision)
            return
        # An earlier attempt may have copied it.
        await PAST.try_write(self._store, _key(after.revision.number), after.revision)
        reached("mid_config_apply")
        await ACTIVE.write(self._store, "", revision, after.stored)
        await self._delete_past(revision.number - MAX_REVISIONS)

    async def get(self, number: int | None) -> Revision | None:
        """One revision, by default the active one; None if it is not kept."""
        if (active := await self.active()) is None or number in (None, active.revision.number):
            return None if active is None else active.revision
        is_past = number is not None and 0 < number < active.revision.number
        return await PAST.get(self._store, _key(number)) if number and is_past else None

    async def all(self) -> list[Revision]:
        """The stored revisions, oldest first. The last one is active."""
        active = await self.active()
        if active is None:
            return []
        # One at a time: a hundred revisions of 7 MiB at once would overrun the connection.
        last = active.revision.number
        numbers = range(max(1, last - MAX_REVISIONS + 1), last)
        past = [await PAST.get(self._store, _key(number)) for number in numbers]
        return [*filter(None, past), active.revision]

    async def _delete_past(self, number: int) -> None:
        """Delete an old revision. Best effort: a leftover row is small and harmless."""
        if number > 0:
            with suppress(StoreUnavailable):
                await PAST.delete(self._store, _key(number))


def _key(number: int) -> str:
    return f"{number:09d}"
