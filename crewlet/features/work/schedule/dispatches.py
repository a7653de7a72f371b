"""Makes a schedule send its task once in the whole fleet, each time that it fires.

A node first stores a `Dispatch`, and the one that creates it must publish the task. It is `done`
once the task and its event are stored. If a node dies before that, the next scheduler finishes it
with the same ids, so nothing is duplicated.
"""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct, structs

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.features.work.schedule.fires import Fire

DISPATCH_BUCKET: Final = Bucket("fired", log=OWNERSHIP)


_NOT_IN_KEYS: Final = re.compile(r"[^A-Za-z0-9_-]")


class Dispatch(Struct, frozen=True, kw_only=True):
    """The sending of one fire's task to the seat `target`, begun by the node `node`.

    - `key` and `revision` are those of its row in the store.
    - `label` is the fire's local time, with its UTC offset.
    - `at` is when it was begun, and is the time of every event that is published for it.
    - `due` is the time of the fire, with its jitter.
    - `done` is true once its task and its event are stored.
    - `kept` then says whether the seat had an inbox to keep the task.
    - `passed` is true once the scheduler's saved state is beyond this fire, so that the dispatch
      may expire.
    """

    key: str
    label: str
    target: str
    at: datetime
    due: datetime
    node: str
    done: bool = False
    kept: bool = True
    passed: bool = False
    revision: int = 0


DISPATCHES: Final = StoreTable(
    DISPATCH_BUCKET,
    "{schedule}.{label}.{handle}",
    Dispatch,
    until="the saved state has passed it",
    erasure="no_text",
)
"""The dispatches. One has no TTL until it is `passed`, because its fire may be any time late."""

_PASSED: Final = DISPATCHES.aged(2 * 24 * 3600.0)
"""The same table with a TTL of two days.

Until then, a passed dispatch still stops a scheduler whose clock is behind or was set back.
"""


class Dispatches:
    """One scheduler's access to the dispatches. Each method raises StoreUnavailable."""

    def __init__(self, store: Store, node_id: str) -> None:
        self._store = store
        self._node_id = node_id
        # The dispatches that have no TTL yet.
        self._without_ttl: dict[str, Dispatch] = {}

    async def load(self) -> None:
        """Find the dispatches that an earlier scheduler has left without a TTL."""
        dispatches = map(_dispatch_in, await DISPATCHES.readable(self._store))
        self._without_ttl = {
            dispatch.key: dispatch for dispatch in dispatches if not dispatch.passed
        }

    async def take(self, fire: Fire, target: str, now: datetime) -> Dispatch:
        """Create the dispatch, or return the existing one.

        After StoreUnavailable do not publish. If the row was written, the next tick finds it.
        """
        key = key_of(fire, target)
        node = self._node_id
        dispatch = Dispatch(
            key=key, label=fire.label, target=target, at=now, due=fire.due, node=node
        )
        stored = await DISPATCHES.claim(self._store, key, dispatch)
        return structs.replace(stored.value, key=key, revision=stored.revision)

    async def finish(self, dispatch: Dispatch, *, kept: bool) -> None:
        """Mark the dispatch as done. A conflict means that another node has done so."""
        done = structs.replace(dispatch, done=True, kept=kept)
        if revision := await DISPATCHES.try_write(
            self._store, dispatch.key, done, dispatch.revision
        ):
            self._without_ttl[dispatch.key] = structs.replace(done, revision=revision)

    async def let_expire(self, checked_until: datetime) -> None:
        """Give a TTL to the dispatches due by `checked_until`, which no later check covers."""
        for dispatch in [one for one in self._without_ttl.values() if one.due <= checked_until]:
            passed = structs.replace(dispatch, passed=True)
            await _PASSED.try_write(self._store, dispatch.key, passed, dispatch.revision)
            del self._without_ttl[dispatch.key]

    async def of(self, id: str) -> Sequence[Dispatch]:
        """All dispatches for the schedule with this id."""
        return [_dispatch_in(row) for row in await DISPATCHES.rows(self._store, f"{id}.")]


def key_of(fire: Fire, target: str) -> str:
    """The store key: schedule id, label with its UTC offset, and seat."""
    return key_for(fire.entry.id, fire.label, target)


def key_for(id: str, label: str, target: str) -> str:
    return f"{id}.{_NOT_IN_KEYS.sub('_', label)}.{target}"


def _dispatch_in(row: Row[Dispatch]) -> Dispatch:
    return structs.replace(row.value, key=row.key, revision=row.revision)
