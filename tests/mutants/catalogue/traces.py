"""Faults of exported spans, and of custody for nodes without data."""

import secrets
from typing import Any

from crewlet.features.monitoring.telemetry.tracing import EventIds
from crewlet.storage.event_store.custody import Custody
from tests.mutants.mutant import Patches, Tier

TIER = Tier("traces")


@TIER.fault(
    "tests/features/monitoring/telemetry/test_tracing.py::test_the_collector_gets_the_tree_of_the_events",
    lines=(206,),
)
def random_span_ids(patch: Patches) -> None:
    """Exported spans get random ids, so their children name parents that do not exist."""

    def random(self: EventIds) -> int:
        return secrets.randbits(64)

    patch.set(EventIds, "generate_span_id", random)


@TIER.fault(
    "tests/storage/event_store/test_custody.py::test_each_event_ends_in_exactly_one_store",
    lines=(196,),
)
def unclaimed_batch(patch: Patches) -> None:
    """Every node that receives a batch inserts it, so a repeated batch is counted twice."""

    async def always(self: Custody, batch: Any) -> None:
        await self._event_store.insert([bytes(event) for event in batch.events])
        await self._staging.remove(batch.id)

    patch.set(Custody, "_resolve", always)
