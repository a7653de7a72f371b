"""Counts the deliveries of each integration, and what became of them."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

from crewlet.sources.native import is_native
from crewlet.storage.event_store.rows import Tally, moment
from crewlet.storage.history.answers import Dropped, IntegrationRow


def rows_of(tallies: Iterable[Tally], configured: Iterable[str]) -> Iterator[IntegrationRow]:
    """One row for each source that is configured or had a delivery, in the order of the names."""
    counts: dict[str, Counter[tuple[str, str]]] = defaultdict(Counter)
    last: dict[str, int] = {}
    for one in tallies:
        counts[one.source][one.kind, one.reason] += one.count
        last[one.source] = max(last.get(one.source, 0), one.last)
    configured_sources = set(configured)
    for source in sorted(configured_sources.union(name for name, at in last.items() if at)):
        if is_native(source):
            continue
        source_counts = counts[source]
        reasons = sorted(
            (-count, why) for (kind, why), count in source_counts.items() if kind == "dropped"
        )
        yield IntegrationRow(
            integration=source,
            configured=source in configured_sources,
            deliveries=source_counts["woke", ""] + source_counts["quiet", ""],
            woke=source_counts["woke", ""],
            merged=source_counts["merged", ""],
            dropped=-sum(count for count, _ in reasons),
            reasons=tuple(Dropped(why, -count) for count, why in reasons),
            last_delivery=moment(last[source]) if last.get(source) else None,
        )
