"""Makes each due time of a schedule (a *fire*) send its task once in the whole fleet.

A node first stores a *claim* on the fire, and the one that creates it must publish. A claim is
`done` once its task and its event are stored. If a node dies before that, the next scheduler
finishes the claim with the same ids, so nothing is duplicated.
"""

import re
from collections.abc import Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct, structs

from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.features.work.schedule.fires import Fire

FIRE_CLAIMS: Final = Bucket("fired", log=OWNERSHIP)


_NOT_IN_KEYS: Final = re.compile(r"[^A-Za-z0-9_-]")


class Claim(Struct, frozen=True, kw_only=True):
    """The claim on one fire for the seat `target`, made by the node `node`.

    - `key` and `revision` are those of its row in the store.
    - `label` is the fire's local time, with its UTC offset.
    - `at` is when it was claimed, and is the time of every event that is published for it.
    - `due` is the time of the fire, with its jitter.
    - `done` is true once its task and its event are stored.
    - `kept` then says whether the seat had an inbox to keep the task.
    - `passed` is true once the scheduler's saved state is beyond this fire, so that the claim may
      expire.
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


CLAIMS: Final = StoreTable(
    FIRE_CLAIMS,
    "{schedule}.{label}.{handle}",
    Claim,
    until="the saved state has passed it",
    erasure="no_text",
)
"""The claims. One has no TTL until it is `passed`, because its fire may be any time late."""

_PASSED: Final = CLAIMS.aged(2 * 24 * 3600.0)
"""The same table with a TTL of two days.

Until then, a passed claim still stops a scheduler whose clock is behind or was set back.
"""


class Claims:
    """One scheduler's access to the claims. Each method raises StoreUnavailable."""

    def __init__(self, store: Store, node_id: str) -> None:
        self._store = store
        self._node_id = node_id
        # The claims that have no TTL yet.
        self._ageless: dict[str, Claim] = {}

    async def load(self) -> None:
        """Find the claims that an earlier scheduler has left without a TTL."""
        claims = map(_claim_in, await CLAIMS.readable(self._store))
        self._ageless = {claim.key: claim for claim in claims if not claim.passed}

    async def take(self, fire: Fire, target: str, now: datetime) -> Claim:
        """Create the claim, or return the existing one.

        After StoreUnavailable do not publish. If the row was written, the next tick finds it.
        """
        key = key_of(fire, target)
        node = self._node_id
        claim = Claim(key=key, label=fire.label, target=target, at=now, due=fire.due, node=node)
        stored = await CLAIMS.claim(self._store, key, claim)
        return structs.replace(stored.value, key=key, revision=stored.revision)

    async def finish(self, claim: Claim, *, kept: bool) -> None:
        """Mark the claim as done. A conflict means that another node has done so."""
        done = structs.replace(claim, done=True, kept=kept)
        if revision := await CLAIMS.try_write(self._store, claim.key, done, claim.revision):
            self._ageless[claim.key] = structs.replace(done, revision=revision)

    async def let_expire(self, looked: datetime) -> None:
        """Give a TTL to the claims that were due by `looked`. No later check covers those."""
        for claim in [one for one in self._ageless.values() if one.due <= looked]:
            passed = structs.replace(claim, passed=True)
            await _PASSED.try_write(self._store, claim.key, passed, claim.revision)
            del self._ageless[claim.key]

    async def of(self, id: str) -> Sequence[Claim]:
        """All claims for the schedule with this id."""
        return [_claim_in(row) for row in await CLAIMS.rows(self._store, f"{id}.")]


def key_of(fire: Fire, target: str) -> str:
    """The store key: schedule id, label with its UTC offset, and seat."""
    return key_for(fire.entry.id, fire.label, target)


def key_for(id: str, label: str, target: str) -> str:
    return f"{id}.{_NOT_IN_KEYS.sub('_', label)}.{target}"


def _claim_in(row: Row[Claim]) -> Claim:
    return structs.replace(row.value, key=row.key, revision=row.revision)
