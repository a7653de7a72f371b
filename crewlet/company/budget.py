"""The keys of a `budget` block, and the limits that they describe."""

from __future__ import annotations

from typing import Final, Literal, TypeAlias

from msgspec import Struct

from crewlet.company.key import Key

Period: TypeAlias = Literal["day", "week", "month"]
Measure: TypeAlias = Literal["USD", "tokens"]

PERIODS: Final[tuple[Period, ...]] = ("day", "week", "month")

MICRO: Final = 1_000_000
"""Money is counted in millionths of a dollar, so that sums are exact."""


BUDGET: Final = {
    "day": Key(shape="line", example="30 USD", about="Limit of a calendar day, in USD or tokens."),
    "week": Key(shape="line", example="20M tokens", about="Limit of a week, from Monday."),
    "month": Key(shape="line", example="400 USD and 90M tokens", about="Limit of a month."),
}

BUDGET_KEY: Final = Key(
    shape="table", of="budget", about="Spending limit; the limits of all levels apply together."
)


class Limit(Struct, frozen=True):
    """The ceiling of one period, in tokens or in millionths of a dollar."""

    period: Period
    measure: Measure
    ceiling: int


class Budget(Struct, frozen=True):
    """The limits of one scope. `path` is empty, a unit's path, or a seat's handle."""

    kind: Literal["company", "unit", "seat"]
    path: tuple[str, ...]
    limits: tuple[Limit, ...]

    @property
    def scope(self) -> str:
        """`company`, `unit Platform/Web` or `seat dev`."""
        return f"{self.kind} {'/'.join(self.path)}".rstrip()

    def covers(self, handle: str, unit_path: tuple[str, ...]) -> bool:
        if self.kind == "seat":
            return self.path == (handle,)
        return unit_path[: len(self.path)] == self.path
