"""Keeps two nodes from running one seat after the broker was restored from an older copy.

The restored lease rows say nothing about who runs a seat now. So the node acquires nothing until
every session that it knew has expired, and then continues the epochs that it knew (ADR 9).
"""

from msgspec.structs import replace

from actors.fleet.lease import Lease, era_of
from actors.machines.lease_cache import LeaseCache
from actors.machines.timing import Timing, patience_s


class Rewinds:
    """Notices a restore ("rewind") of the broker, each of which begins a new `era`.

    `take_from` is the time of this node's monotonic clock before which it acquires nothing.
    """

    def __init__(self, node: str, timing: Timing, cache: LeaseCache) -> None:
        self.era = 0
        self.take_from = float("-inf")
        self._node = node
        self._timing = timing
        self._cache = cache
        self._epochs: dict[str, int] = {}

    def note_if_rewound(self, lease: Lease, now: float) -> bool:
        """Begin a new era and return True, if this is the first row since a rewind.

        Call it before the cache sees the row.
        """
        if era_of(lease.revision) <= self.era:
            return False
        self.era = era_of(lease.revision)
        for session in self._cache.sessions():
            if session.node != self._node and not session.released:
                expires = now + patience_s(session.about, self._timing.ttl_s)
                self.take_from = max(self.take_from, expires)
        for row in self._cache.rows():
            self._epochs[row.resource] = max(row.epoch, self._epochs.get(row.resource, 0))
        return True

    def continued(self, row: Lease | None) -> Lease | None:
        """Return the row to acquire a seat from, with the highest epoch that it ever had."""
        if row is None or row.epoch >= (epoch := self._epochs.get(row.resource, 0)):
            return row
        return replace(row, epoch=epoch)
