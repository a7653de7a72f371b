"""Stores revisions: the active one under a fixed key, and each past one under its own key.

Activation is one conditional write, so exactly one revision is active and concurrent applies cannot
overwrite each other. The active revision is copied to the past first. After a crash no revision is
missing, and none is stored that was never active.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec import Struct

from actors.failpoints import reached
from crewlet.broker.coordination.store import CONFIG, Conflict, Entry, Store
from crewlet.errors import StoreUnavailable
from crewlet.node.revisions.revision import Revision, decoded, encoded

ACTIVE: Final = "active"
PAST: Final = "past."

KEPT: Final = 100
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
        entry = await self._store.get(CONFIG, ACTIVE)
        return None if entry is None else Active(_read(entry), entry.revision)

    async def activate(self, revision: Revision, after: Active | None) -> None:
        """Activate `revision` in place of `after`.

        Conflict means that `after` is no longer active and nothing changed. After StoreUnavailable
        the result is unknown: read the active revision before retrying.
        """
        if after is None:
            await self._store.create(CONFIG, ACTIVE, encoded(revision))
            return
        with suppress(Conflict):  # an earlier attempt has copied it
            await self._store.create(CONFIG, _key(after.revision), encoded(after.revision))
        reached("mid_config_apply")
        await self._store.update(CONFIG, ACTIVE, encoded(revision), after.stored)
        await self._forget(revision.number - KEPT)

    async def get(self, number: int | None) -> Revision | None:
        """One revision, by default the active one; None if it is not kept."""
        if (active := await self.active()) is None or number in (None, active.revision.number):
            return None if active is None else active.revision
        is_past = number is not None and 0 < number < active.revision.number
        entry = await self._store.get(CONFIG, f"{PAST}{number:09d}") if is_past else None
        return None if entry is None else _read(entry)

    async def all(self) -> list[Revision]:
        """The stored revisions, oldest first. The last one is active."""
        active = await self.active()
        if active is None:
            return []
        # One at a time: a hundred revisions of 7 MiB at once would overrun the connection.
        last = active.revision.number
        keys = (f"{PAST}{number:09d}" for number in range(max(1, last - KEPT + 1), last))
        entries = [await self._store.get(CONFIG, key) for key in keys]
        return [*(_read(entry) for entry in entries if entry is not None), active.revision]

    async def _forget(self, number: int) -> None:
        """Delete an old revision. Best effort: a leftover row is small and harmless."""
        if number > 0:
            with suppress(StoreUnavailable):
                await self._store.delete(CONFIG, f"{PAST}{number:09d}")


def _key(revision: Revision) -> str:
    return f"{PAST}{revision.number:09d}"


def _read(entry: Entry) -> Revision:
    revision = decoded(entry.value)
    if revision is None:
        raise StoreUnavailable(
            f"{CONFIG.name}/{entry.key} is a revision that this version cannot read; "
            "a later version may have written it: upgrade every node"
        )
    return revision
