"""Sums of spend by day, seat, model and work item."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from crewlet.storage.event_store.rows import NANO, Sum
from crewlet.storage.history.answers import SpendGroup

OTHER: Final = "(other)"
MAX_GROUPS: Final = 500


def ranked(sums: Iterable[Sum]) -> list[Sum]:
    """Return the most expensive first."""
    return sorted(sums, key=lambda s: (-s.nano_usd, -s.input_tokens - s.output_tokens, s.key))


def capped(sums: Sequence[Sum], most: int) -> list[Sum]:
    """Keep the first `most` sums and all days. The rest is added to `(other)`."""
    kept = [each for each in sums[:most] if each.key != OTHER]
    rest: dict[str, list[Sum]] = defaultdict(list)
    for each in (*sums[most:], *(each for each in sums[:most] if each.key == OTHER)):
        rest[each.dimension].append(each)
    days = rest.pop("day", [])
    others = (sum(parts, Sum(dimension, OTHER)) for dimension, parts in rest.items())
    return ranked([*kept, *days, *others])


def groups_of(
    sums: Iterable[Sum], dimension: str, key_of: Callable[[str], str] = str
) -> tuple[SpendGroup, ...]:
    """Add the sums of one dimension for which `key_of` returns the same key."""
    groups: dict[str, Sum] = {}
    for each in sums:
        if each.dimension != dimension:
            continue
        if (key := key_of(each.key)) in groups:
            groups[key] += each
        else:
            groups[key] = each if key == each.key else replace(each, key=key)
    found = capped(ranked(groups.values()), MAX_GROUPS)
    if dimension == "day":
        found.sort(key=lambda each: each.key)
    return tuple(map(_group, found))


def total_of(sums: Iterable[Sum]) -> SpendGroup:
    """Return the grand total. Each dimension has all spending, so only the days are added."""
    return _group(sum((each for each in sums if each.dimension == "day"), Sum("day", "")))


def _group(each: Sum) -> SpendGroup:
    return SpendGroup(
        key=each.key,
        rounds=each.rounds,
        tokens=each.input_tokens + each.output_tokens,
        input_tokens=each.input_tokens,
        output_tokens=each.output_tokens,
        cached_tokens=each.cached_tokens,
        cost_usd=each.nano_usd / NANO,
        unpriced_rounds=each.unpriced_rounds,
        guessed_rounds=each.guessed_rounds,
    )
