"""A Bloom filter that saves a read of the ledger of finished turns for most messages.

Before each turn, the node must know whether its messages were already handled. Most are new. The
filter says for certain which keys have no row, so only the others are read.
"""

import zlib
from collections.abc import Iterable
from functools import cached_property
from typing import Final

from msgspec import Struct

from actors.delivery import Fence

FILTER_BITS: Final = 2**23
"""One MiB for all seats of a node. At a million keys, a ninth of new keys are false positives."""

LIST_AFTER: Final = 3
"""The number of finished turns under one seat lease after which the seat's keys are listed.

The filter knows a seat only from that listing. It is put off because it costs as much as the reads
of several turns, and many seats change their owner at once.
"""


class _LeaseKeys(Struct):
    """What is known about one seat during one lease, which `fence` identifies."""

    fence: Fence
    completions: int = 0  # finished turns
    listed: bool = False  # the filter has all stored keys of the seat


class LedgerKeys:
    """A Bloom filter of the keys that may have a row. No I/O.

    While a node holds a seat's lease, only that node records the seat's finished turns. So once it
    has listed the stored keys and adds each key that it writes, any other key has no row.
    """

    def __init__(self) -> None:
        self._leases: dict[str, _LeaseKeys] = {}

    @cached_property
    def _bits(self) -> bytearray:
        """The filter, made on first use: a ledger that is only read needs none."""
        return bytearray(FILTER_BITS // 8)

    def add(self, keys: Iterable[str]) -> None:
        for key in keys:
            at, bit = _bit_of(key)
            self._bits[at] |= bit

    def is_free(self, seat: str, key: str, fence: Fence | None) -> bool:
        """Whether the key certainly has no row."""
        lease = self._leases.get(seat)
        if lease is None or not lease.listed or lease.fence != fence:
            return False
        at, bit = _bit_of(key)
        return not self._bits[at] & bit

    def completed(self, seat: str, fence: Fence) -> bool:
        """Count a finished turn. Return whether the seat's keys should be listed now."""
        lease = self._leases.get(seat)
        if lease is None or lease.fence != fence:
            lease = self._leases[seat] = _LeaseKeys(fence)
        lease.completions += 1
        return lease.completions == LIST_AFTER

    def listed(self, seat: str, fence: Fence, keys: Iterable[str]) -> None:
        """Add all stored keys of the seat, which were listed under the lease `fence`."""
        self.add(keys)
        if (lease := self._leases[seat]).fence == fence:
            lease.listed = True


def _bit_of(key: str) -> tuple[int, int]:
    """Return the index of the key's byte in the filter, and the mask of its bit."""
    at, bit = divmod(zlib.crc32(key.encode()) % FILTER_BITS, 8)
    return at, 1 << bit
