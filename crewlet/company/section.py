"""How a file in `sections/` declares its keys, and the walk through the unit tree."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from msgspec import Struct

from crewlet.company.key import Section
from crewlet.company.reader import SectionValues

LEVELS: Final = ("company", "unit", "role")


class Field[T](Struct, frozen=True):
    """How one field of `Company` is read and compared.

    `read` gets the top of the file and the `Directory` of its seats. `entries` splits the value
    into the named parts that the difference of two revisions lists; without it, only the field
    is named.
    """

    read: Callable[[SectionValues, Any], T]
    entries: Callable[[T], Mapping[str, object]] | None = None


class CompanySection(Struct, frozen=True, kw_only=True):
    """The keys of one subject, and the fields of `Company` that they fill.

    `inherited` keys are valid at all LEVELS. `tables` adds keys to a level or to a nested table.
    """

    inherited: Section = {}
    tables: Mapping[str, Section] = {}
    fields: Mapping[str, Field[Any]] = {}


def walk[T](
    level: SectionValues, outer: T, enter: Callable[[SectionValues, T], T]
) -> Iterator[tuple[SectionValues, T]]:
    """Yield a level and all its roles and units, each with `enter(level, the outer value)`."""
    value = enter(level, outer)
    yield level, value
    for role in level.records("roles"):
        yield role, enter(role, value)
    for unit in level.records("units"):
        yield from walk(unit, value, enter)


def levels(company: SectionValues) -> Iterator[tuple[SectionValues, tuple[str, ...]]]:
    """Yield the company, its roles and its units, each with the path of its innermost unit."""
    return walk(company, (), unit_path)


def unit_path(level: SectionValues, outer: tuple[str, ...]) -> tuple[str, ...]:
    """Return the names of the units around `level`, itself included. `outer` has the others."""
    return (*outer, level.line("name")) if level.table == "unit" else outer


def labelled(label: str) -> Callable[[Mapping[str, object]], Mapping[str, object]]:
    """Return `entries` for a mapping: `labelled("project")` names them like `project ENG`."""
    return lambda values: {f"{label} {name}": value for name, value in values.items()}
