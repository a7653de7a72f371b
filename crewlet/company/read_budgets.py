"""Reads the `budget` blocks of a company, its units and its roles."""

from __future__ import annotations

import re
from collections.abc import Iterator
from decimal import Decimal
from typing import Final

from crewlet.company.budget import (
    MICRO,
    PERIODS,
    Budget,
    Limit,
    Period,
)
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory

_AMOUNT: Final = re.compile(r"([0-9]{1,12}(?:\.[0-9]{1,6})?)([kM]?) *((?i:usd|tokens?))")


_FACTORS: Final = {"": 1, "k": 1_000, "M": 1_000_000}


_FORMS: Final = "write `30 USD`, `500k tokens`, `2M tokens` or `30 USD and 2M tokens`"


def read_budgets(record: SectionValues, directory: Directory) -> tuple[Budget, ...]:
    """Return all budgets of the file, each before those that it encloses."""
    return tuple(one for one in _budgets(record, (), directory) if one.limits)


def _budgets(
    record: SectionValues, path: tuple[str, ...], directory: Directory
) -> Iterator[Budget]:
    report = directory.report
    yield Budget("unit" if path else "company", path, _limits(record, report))
    for role in record.records("roles"):
        limits, seat = _limits(role, report), directory.by_record.get(id(role))
        if seat is not None and limits:
            if not seat.is_agent:
                report.add(*role.at("budget"), "a human has no budget: this seat calls no model")
            yield Budget("seat", (seat.handle,), limits)
    for unit in record.records("units"):
        yield from _budgets(unit, (*path, unit.line("name")), directory)


def _limits(record: SectionValues, report: Report) -> tuple[Limit, ...]:
    section = record.record("budget")
    if section is None:
        return ()
    limits: list[Limit] = []
    for period in PERIODS:
        if not section.line(period):
            continue
        parts = [_limit(period, part) for part in section.line(period).split(" and ")]
        found = [limit for limit in parts if limit is not None]
        if len({limit.measure for limit in found}) != len(parts):
            report.add(*section.at(period), f"{section.written(period)} is not a limit; {_FORMS}")
        elif not all(limit.ceiling for limit in found):
            stop = "to stop a seat, use `crewlet seat pause`"
            report.add(*section.at(period), f"a limit must be above 0; {stop}")
        else:
            limits += found
    return tuple(limits)


def _limit(period: Period, text: str) -> Limit | None:
    match = _AMOUNT.fullmatch(text.strip())
    if match is None:
        return None
    number = Decimal(match[1]) * _FACTORS[match[2]]
    if match[3].lower() == "usd":
        return Limit(period, "USD", int(number * MICRO))
    # `1.000 tokens` means a thousand in many countries.
    return None if "." in match[1] and not match[2] else Limit(period, "tokens", int(number))
