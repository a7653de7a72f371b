"""Deletes the blobs that no version of an artifact has used for 24 hours.

The log decides which those are, by the broker's time. So neither a wrong clock nor a second
collector can delete a blob that a version uses.
"""

from typing import Final

import structlog

from crewlet.broker.blobs import Blobs
from crewlet.broker.logs import LogMissing
from crewlet.features.artifacts.files import commands, names, questions
from crewlet.features.artifacts.files.arguments import Names
from crewlet.features.artifacts.files.records import Collect
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.service import StateLogService

LOOKUP_BATCH_SIZE: Final = 4000
"""How many blob ids one read looks up in the log."""

AUTHOR: Final = Author(name="crewlet", role=SYSTEM)

log = structlog.get_logger(__name__)


async def collect(service: StateLogService, blobs: Blobs) -> int:
    """Run one round, and return the number of deleted blobs. Raises CrewletError."""
    try:
        ids = sorted(await blobs.ids())
    except LogMissing:
        return 0
    deleted = 0
    for start in range(0, len(ids) or 1, LOOKUP_BATCH_SIZE):
        query = Names(names=tuple(ids[start : start + LOOKUP_BATCH_SIZE]))
        found = (await service.read(questions.STRAYS, query, surface="operator")).value
        due_us = service.clock.now().timestamp() * 10**6 - names.GRACE_US
        orphans = tuple(found.new)
        # Write only if there are unknown blobs to record, or a blob has been unused long enough.
        has_more = bool(orphans) or (found.oldest is not None and found.oldest <= due_us)
        while has_more:
            result = (await service.write(commands.COLLECT, Collect(orphans), by=AUTHOR)).result
            for id in result.get("freed", ()):
                await blobs.delete(id)
                deleted += 1
            orphans = ()
            has_more = result.get("more", False)
    if deleted:
        log.info("blobs_collected", count=deleted)
    return deleted
