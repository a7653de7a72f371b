"""`budget`: spending limits. The limits of all levels apply together."""

import re
from decimal import Decimal
from typing import Final, Literal

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field, levels
from crewlet.company.sections.directory import Directory
from crewlet.company.typos import thousands_doubt

type Period = Literal["day", "week", "month", "total"]
type Measure = Literal["USD", "tokens"]
PERIODS: Final[tuple[Period, ...]] = ("day", "week", "month")

MICRO: Final = 1_000_000
"""Money is counted in millionths of a dollar, so that sums are exact."""


BUDGET: Final = {
    "day": Key(example="30 USD", about="Limit of a calendar day, in USD or tokens."),
    "week": Key(example="20M tokens", about="Limit of a week, from Monday."),
    "month": Key(example="400 USD and 90M tokens", about="Limit of a month."),
}


BUDGET_KEY: Final = Key(
    shape="table",
    of="budget",
    about="Spending limit; the limits of all levels apply together. "
    "No amount fits every company, so there is no default; `init` writes one.",
)


class Limit(Struct, frozen=True):
    """The ceiling of one period, in tokens or in millionths of a dollar."""

    period: Period
    measure: Measure
    ceiling: int


class Budget(Struct, frozen=True):
    """The limits of one scope. `path` is empty, a unit's path, a seat's handle or an item's key."""

    kind: Literal["company", "unit", "seat", "item"]
    path: tuple[str, ...]
    limits: tuple[Limit, ...]

    @property
    def scope(self) -> str:
        """`company`, `unit Platform/Web` or `seat dev`."""
        return f"{self.kind} {'/'.join(self.path)}".rstrip()

    def covers(self, handle: str, unit_path: tuple[str, ...]) -> bool:
        """Whether this budget limits the seat `handle`, which is in the unit `unit_path`."""
        if self.kind == "seat":
            return self.path == (handle,)
        return unit_path[: len(self.path)] == self.path


_AMOUNT: Final = re.compile(r"([0-9]{1,12}(?:\.[0-9]{1,6})?)([kM]?) *((?i:usd|tokens?))")
"""An amount such as `2.5M tokens`. Groups: the number, `k` or `M`, and the measure."""
_FACTORS: Final = {"": 1, "k": 1_000, "M": 1_000_000}
_FORMS: Final = "write `30 USD`, `500k tokens`, `2M tokens` or `30 USD and 2M tokens`"


def read_budgets(record: SectionValues, directory: Directory) -> tuple[Budget, ...]:
    """Return all budgets of the file, each before those that it encloses."""
    budgets = []
    report = directory.report
    for level, path in levels(record):
        if not (limits := _limits(level, report)):
            continue
        if level.table != "role":
            budgets.append(Budget("unit" if path else "company", path, limits))
        elif seat := directory.by_record.get(id(level)):
            if not seat.is_agent:
                report.add(*level.at("budget"), "a human has no budget: this seat calls no model")
            budgets.append(Budget("seat", (seat.handle,), limits))
    return tuple(budgets)


def _limits(record: SectionValues, report: Report) -> tuple[Limit, ...]:
    """Return the limits in one level's `budget`. A period may have one in USD and one in tokens."""
    section = record.block("budget")
    limits: list[Limit] = []
    for period in PERIODS:
        if not section.line(period):
            continue
        parts = [_limit(period, part) for part in section.line(period).split(" and ")]
        valid = [limit for limit in parts if limit is not None]
        if len({limit.measure for limit in valid}) != len(parts):
            report.add(*section.at(period), f"{section.written(period)} is not a limit; {_FORMS}")
        elif not all(limit.ceiling for limit in valid):
            stop = "to stop a seat, use `crewlet seat pause`"
            report.add(*section.at(period), f"a limit must be above 0; {stop}")
        else:
            limits += valid
            for number, _, _ in _AMOUNT.findall(section.line(period)):
                if doubt := thousands_doubt(number):
                    report.warn(*section.at(period), doubt)
    return tuple(limits)


def _limit(period: Period, text: str) -> Limit | None:
    """Parse one amount, such as `30 USD`. Return None if it is malformed or ambiguous."""
    match = _AMOUNT.fullmatch(text.strip())
    if match is None:
        return None
    number = Decimal(match[1]) * _FACTORS[match[2]]
    if match[3].lower() == "usd":
        return Limit(period, "USD", int(number * MICRO))
    # `1.000 tokens` means a thousand in many countries.
    return None if "." in match[1] and not match[2] else Limit(period, "tokens", int(number))


def _entries(budgets: tuple[Budget, ...]) -> dict[str, object]:
    return {f"budget of {one.scope}": one.limits for one in budgets}


SECTION: Final = CompanySection(
    inherited={"budget": BUDGET_KEY},
    tables={"budget": BUDGET},
    fields={"budgets": Field(read_budgets, _entries)},
)
