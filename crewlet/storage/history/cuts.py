"""Fits a reply into its size limit by dropping the least important part."""

from collections.abc import Iterable, Sequence

import msgspec

from crewlet.storage.event_store.rows import StoredEvent
from crewlet.storage.history.merge import without_middle
from crewlet.storage.history.wire import NO_BODY


def size(item: object) -> int:
    """Return the bytes of an item in a JSON list, with its comma."""
    return len(msgspec.json.encode(item)) + 1


def fitting(items: Iterable[object], room: int) -> int:
    """Count the leading items that fit into `room` bytes. The first counts even if it is too large.

    Otherwise paging would never get past it.
    """
    count = 0
    for item in items:
        room -= size(item)
        if room < 0:
            return max(count, 1)
        count += 1
    return count


def lightened(events: Sequence[StoredEvent], room: int) -> list[StoredEvent]:
    """Drop the largest bodies until the events fit, and then events from the middle."""
    kept = list(events)
    excess = size(events) - room
    for at in sorted(range(len(kept)), key=lambda at: -len(kept[at].body)):
        if excess <= 0:
            return kept
        excess -= len(kept[at].body) - len(NO_BODY)
        kept[at] = StoredEvent(kept[at].row, NO_BODY)
    while kept and size(kept) > room:
        kept = without_middle(kept, len(kept) * 3 // 4)
    return kept
