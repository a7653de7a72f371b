"""Sums of spend by day, seat, model and work item."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import astuple, replace

from crewlet.history.answers import SpendGroup
from crewlet.history.wire import Sum
from crewlet.record.rows import SpendRow

DIMENSIONS: Final = ("day", "seat", "model", "work_item")
OTHER: Final = "(other)"
MAX_GROUPS: Final = 500
NANO: Final = 10**9


def sums_of(rows: Iterable[SpendRow]) -> list[Sum]:
    """Sum the rows once for each dimension."""
    return added(
        Sum(
            dimension,
            getattr(row, dimension),
            row.rounds,
            row.input_tokens,
            row.output_tokens,
            row.cached_tokens,
            round(row.cost_usd * NANO),
            row.unpriced_rounds,
        )
        for row in rows
        for dimension in DIMENSIONS
    )


def added(sums: Iterable[Sum]) -> list[Sum]:
    """Add the sums of equal dimension and key. Return the most expensive first."""
    groups: dict[tuple[str, str], list[tuple[int, ...]]] = defaultdict(list)
    for each in sums:
        groups[each.dimension, each.key].append(astuple(each)[2:])
    totals = (Sum(*name, *map(sum, zip(*parts, strict=True))) for name, parts in groups.items())
    return sorted(totals, key=lambda s: (-s.nano_usd, -s.input_tokens - s.output_tokens, s.key))


def capped(sums: Sequence[Sum], most: int) -> list[Sum]:
    """Keep the first `most` sums and all days. The rest is added to `(other)`."""
    rest = (each if each.dimension == "day" else replace(each, key=OTHER) for each in sums[most:])
    return added([*sums[:most], *rest])


def groups_of(sums: Iterable[Sum], dimension: str) -> tuple[SpendGroup, ...]:
    found = capped(added(each for each in sums if each.dimension == dimension), MAX_GROUPS)
    if dimension == "day":
        found.sort(key=lambda each: each.key)
    return tuple(map(_group, found))


def total_of(sums: Iterable[Sum]) -> SpendGroup:
    found = added(replace(each, key="") for each in sums if each.dimension == "day")
    return _group(found[0]) if found else SpendGroup(key="")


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
    )
