"""Merges of pages, traces and counts. No result depends on the order of the replies."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from crewlet.storage.event_store.rows import MAX_ROWS, Bucket, Key, StoredEvent, moment
from crewlet.storage.history.answers import Bar
from crewlet.storage.history.wire import NO_BODY, SECOND, Reply

STEPS_S: Final = (1, 5, 15, 30, 60, 300, 900, 1800, 3600, 3 * 3600, 6 * 3600, 86400)
USUAL_BARS: Final = 120


def merge_pages[T](
    pages: Iterable[tuple[Sequence[T], Key | None]], key: Callable[[T], Key], limit: int
) -> tuple[list[T], Key | None]:
    """Merge the nodes' pages into one, newest first and with each key once. Also return its stop.

    A page is (items, stop): its node has returned everything down to the key `stop`, or all that it
    has if that is None. Items below the newest stop are left to the next page, because the node
    that stopped there may still have items that belong before them.
    """
    pages = list(pages)
    edge = max((stop for _, stop in pages if stop is not None), default=None)
    found = {key(item): item for items, _ in pages for item in items}
    kept = sorted((each for each in found if edge is None or each >= edge), reverse=True)
    if len(kept) > limit:
        kept, edge = kept[:limit], kept[limit - 1]
    return [found[each] for each in kept], edge


def merge_events(replies: Sequence[Reply]) -> tuple[list[StoredEvent], int]:
    """Merge the events of a trace or a turn, oldest first. Also return how many were cut."""
    events = [event for reply in replies for event in reply.events]
    events.sort(key=lambda event: event.body != NO_BODY)  # a copy with its body wins
    found = {event.row.key: event for event in events}
    kept = without_middle([found[key] for key in sorted(found)], MAX_ROWS)
    return kept, len(found) - len(kept) + sum(reply.omitted for reply in replies)


def without_middle[T](items: Sequence[T], most: int) -> list[T]:
    """Keep the beginning and the end, which say how something came about and how it ended."""
    if len(items) <= most:
        return list(items)
    return [*items[: most - most // 2], *items[len(items) - most // 2 :]]


def step_for(length: int) -> int:
    """Choose the step, in seconds, for a series of this many microseconds."""
    return next((step for step in STEPS_S if length <= step * SECOND * USUAL_BARS), STEPS_S[-1])


def bar_starts(since: int, until: int, step_s: int) -> range:
    """Return the starts of the bars. A bar that `since` clips is dropped: it would look low."""
    step = step_s * SECOND
    return range(-(-since // step) * step, until, step)


def merge_counts(buckets: Iterable[Bucket], starts: range) -> tuple[Bar, ...]:
    counts = Counter[int]()
    failures = Counter[int]()
    for bucket in buckets:
        counts[bucket.microseconds] += bucket.count
        failures[bucket.microseconds] += bucket.failed
    return tuple(Bar(at=moment(at), count=counts[at], failed=failures[at]) for at in starts)
