"""Follows the writes of leases, to tell how long each seat was without a node."""

import json
import time
from collections.abc import Sequence
from dataclasses import dataclass, field

from nats.aio.client import Client
from nats.aio.msg import Msg

from crewlet.broker.coordination.store import LEASES
from crewlet.broker.jetstream import names


@dataclass
class Rows:
    """`released` has the times at which each seat's lease was released."""

    released: dict[str, list[float]] = field(default_factory=dict)

    async def listen(self, client: Client) -> None:
        await client.subscribe(names.keys_of(LEASES, "seat.*"), cb=self._on_write)
        await client.flush()

    async def _on_write(self, message: Msg) -> None:
        now = time.monotonic()
        if json.loads(message.data)["released"]:
            self.released.setdefault(message.subject.rpartition(".")[2], []).append(now)

    def forget(self) -> None:
        self.released.clear()

    def gaps(self, established: dict[str, float]) -> list[float]:
        """Sorted seconds from each seat's last release until another node had attached it."""
        found = []
        for handle, at in established.items():
            before = [then for then in self.released.get(handle, ()) if then < at]
            found += [at - max(before)] if before else []
        return sorted(found)


def percentile(ordered: Sequence[float], per_cent: float) -> float:
    """The percentile of sorted values; 0 if there are none."""
    return ordered[min(len(ordered) - 1, int(len(ordered) * per_cent / 100))] if ordered else 0.0
