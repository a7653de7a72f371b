"""Claims that make each fire happen once in the fleet. The node that creates one must publish.

A claim is `done` once its task and its event are stored. If a node dies before that, the next
scheduler finishes the claim with the same ids, so nothing is duplicated.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec
from msgspec import Struct, structs

from crewlet.broker.coordination.store import FIRES, Conflict, Entry, Store
from crewlet.errors import StoreUnavailable
from crewlet.features.schedule.fires import Fire

_NOT_IN_KEYS: Final = re.compile(r"[^A-Za-z0-9_-]")


class Claim(Struct, frozen=True, kw_only=True):
    """The claim on one fire for one seat.

    `at` is the claim time, which every publish for it uses. `kept` says, once the claim is done,
    whether the seat had an inbox.
    """

    key: str
    label: str
    target: str
    at: datetime
    node: str
    done: bool = False
    kept: bool = True
    revision: int = 0


class Claims:
    """The `fires` bucket. Rows are kept for two days, longer than LONGEST_WINDOW."""

    def __init__(self, store: Store, node_id: str) -> None:
        self._store = store
        self._node_id = node_id

    async def take(self, fire: Fire, target: str, now: datetime) -> Claim:
        """Create the claim, or return the existing one.

        After StoreUnavailable do not publish. If the row was written, the next tick finds it.
        """
        claim = Claim(
            key=key_of(fire, target), label=fire.label, target=target, at=now, node=self._node_id
        )
        try:
            revision = await self._store.create(FIRES, claim.key, msgspec.json.encode(claim))
        except Conflict:
            entry = await self._store.get(FIRES, claim.key)
            if entry is None:  # expired between the two calls
                raise StoreUnavailable(f"the claim {claim.key} expired while it was read") from None
            return _decoded(entry)
        return structs.replace(claim, revision=revision)

    async def finish(self, claim: Claim, *, kept: bool) -> None:
        """Mark the claim as done. A conflict means that another node has done so."""
        done = msgspec.json.encode(structs.replace(claim, done=True, kept=kept))
        try:
            await self._store.update(FIRES, claim.key, done, claim.revision)
        except Conflict:
            return

    async def of(self, id: str) -> Sequence[Claim]:
        """All claims for the schedule with this id."""
        return [_decoded(row) for row in await self._store.list(FIRES, f"{id}.")]


def key_of(fire: Fire, target: str) -> str:
    """The store key: schedule id, label with its UTC offset, and seat."""
    return key_for(fire.entry.id, fire.label, target)


def key_for(id: str, label: str, target: str) -> str:
    return f"{id}.{_NOT_IN_KEYS.sub('_', label)}.{target}"


def _decoded(entry: Entry) -> Claim:
    try:
        claim = msgspec.json.decode(entry.value, type=Claim)
    except msgspec.MsgspecError as error:
        raise StoreUnavailable(f"the claim {entry.key} cannot be read: {error}") from None
    return structs.replace(claim, key=entry.key, revision=entry.revision)
