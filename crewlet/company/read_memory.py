"""Reads `memory`: which seats may keep notes."""

from __future__ import annotations

from collections.abc import Iterator

from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory


def read_memory(record: SectionValues, directory: Directory) -> frozenset[str]:
    """Return the handles of the agents that have a memory."""
    handles = set()
    for role, stated in _roles(record, None):
        handler = role.record("handler") or record.record("handler")
        default = handler is not None and (handler.has("agent") or handler.has("program"))
        seat = directory.by_record.get(id(role))
        if seat is not None and seat.is_agent and (default if stated is None else stated):
            handles.add(seat.handle)
    return frozenset(handles)


def _roles(
    record: SectionValues, inherited: bool | None
) -> Iterator[tuple[SectionValues, bool | None]]:
    stated = record.flag("memory") if record.has("memory") else inherited
    for role in record.records("roles"):
        yield role, role.flag("memory") if role.has("memory") else stated
    for unit in record.records("units"):
        yield from _roles(unit, stated)
