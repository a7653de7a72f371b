"""Compares two versions of a company. The result names what changed and contains no secrets."""

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct, structs

from crewlet.company import Company, Route, Seat
from crewlet.company.model import FIELDS

_SEAT_FIELDS: Final = tuple(
    name for name in Seat.__struct_fields__ if name not in ("handle", "line", "agent_id")
)
"""The fields of a seat that are compared."""
_NOT_SETTINGS: Final = ("seats", "routes", "integrations", "source_text")
"""The fields of a company that are compared on their own, or not at all."""


class SeatChange(Struct, frozen=True):
    """A seat that exists in both versions, and the names of its changed fields."""

    handle: str
    fields: tuple[str, ...]


class Difference(Struct, frozen=True, kw_only=True):
    """The changes between two companies; false if they are equivalent.

    Seats are listed by handle. Routes, integrations and settings get one line each, such as `+
    github/issues.* -> dev`, `- slack` or `notification_rate_limit: 0 -> 5`.
    """

    added: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    changed: tuple[SeatChange, ...] = ()
    routes: tuple[str, ...] = ()
    integrations: tuple[str, ...] = ()
    settings: tuple[str, ...] = ()

    def __bool__(self) -> bool:
        return any(getattr(self, name) for name in self.__struct_fields__)


def listed(change: Difference) -> dict[str, tuple[str, ...]]:
    """The changes as `apply` and `up` print them, by heading."""
    return {
        "added": change.added,
        "removed": change.removed,
        "seats": tuple(f"{seat.handle}: {', '.join(seat.fields)}" for seat in change.changed),
        "routes": change.routes,
        "integrations": change.integrations,
        "settings": change.settings,
    }


def difference(old: Company, new: Company) -> Difference:
    """The changes from `old` to `new`."""
    before = {seat.handle: seat for seat in old.seats}
    after = {seat.handle: seat for seat in new.seats}
    return Difference(
        added=tuple(handle for handle in after if handle not in before),
        removed=tuple(handle for handle in before if handle not in after),
        changed=tuple(
            SeatChange(handle, fields)
            for handle, seat in after.items()
            if handle in before and (fields := _changed_fields(before[handle], seat))
        ),
        routes=_diff_lines(_routes(old), _routes(new)),
        integrations=_diff_lines(_integrations(old), _integrations(new)),
        settings=tuple(_changed_settings(old, new)),
    )


def _changed_fields(old: Seat, new: Seat) -> tuple[str, ...]:
    return tuple(name for name in _SEAT_FIELDS if getattr(old, name) != getattr(new, name))


def _routes(company: Company) -> Mapping[str, object]:
    return dict.fromkeys(map(_route_text, company.routes))


def _route_text(route: Route) -> str:
    where = ", ".join(f"{name}={value}" for name, value in sorted(route.where.items()))
    return f"{route.event} -> {route.to}" + (f" where {where}" if where else "")


def _integrations(company: Company) -> Mapping[str, object]:
    """The integrations by name. Their secrets are compared but never shown."""
    integrations = company.integrations
    named = {
        vendor: integrations.of(vendor)
        for vendor in integrations.__struct_fields__
        if vendor != "generic"
    }
    generic = {f"generic/{name}": each for name, each in integrations.generic.items()}
    return {name: each for name, each in {**named, **generic}.items() if each is not None}


def _diff_lines(old: Mapping[str, object], new: Mapping[str, object]) -> tuple[str, ...]:
    """One line for each name: `-` removed, `+` added, `~` changed."""
    removed = [f"- {name}" for name in old if name not in new]
    added = [f"+ {name}" for name in new if name not in old]
    changed = [f"~ {name}" for name in new if name in old and _differ(old[name], new[name])]
    return (*removed, *added, *changed)


def _changed_settings(old: Company, new: Company) -> Iterator[str]:
    """Yield a line for each changed setting.

    Only numbers are shown with their values, because a text may contain a variable's value.
    """
    for name in Company.__struct_fields__:
        before = getattr(old, name)
        after = getattr(new, name)
        if name in _NOT_SETTINGS or not _differ(before, after):
            continue
        entries = FIELDS[name].entries if name in FIELDS else None
        if entries and (lines := _diff_lines(entries(before), entries(after))):
            yield from lines
        elif type(before) in (int, float) and type(after) in (int, float):
            yield f"{name}: {before:g} -> {after:g}"
        else:
            yield name.removesuffix("_to")  # the file has `dead_letters` for `dead_letters_to`


def _differ(old: object, new: object) -> bool:
    return old != new and _content(old) != _content(new)


def _content(value: object) -> object:
    """A value without its line numbers, which change when the file is only rearranged."""
    if isinstance(value, Struct):
        return _content({key: one for key, one in structs.asdict(value).items() if key != "line"})
    if isinstance(value, Mapping):
        return {key: _content(one) for key, one in value.items()}
    return [*map(_content, value)] if isinstance(value, tuple) else value
