"""Reads the keys `project` and `space`, and those that say which seats get their tools."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from crewlet.company.model import Area
from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory

_FORMS: Final = {
    "project": (
        re.compile(r"[A-Za-z][A-Za-z0-9]{1,9}"),
        "2 to 10 letters and digits, a letter first",
    ),
    "space": (
        re.compile(r"[A-Za-z][A-Za-z0-9-]{0,31}"),
        "at most 32 letters, digits and '-', a letter first",
    ),
}
_TOOL_KEYS: Final = {"project": "work_tools", "space": "page_tools"}


def read_areas(record: SectionValues, directory: Directory, key: str) -> Mapping[str, Area]:
    """Return the projects or the spaces by canonical key, outer ones first."""
    pattern, rule = _FORMS[key]
    areas: dict[str, Area] = {}
    for level, path, lead in _levels(record, directory, (), ""):
        if not (written := level.line(key)):
            continue
        name, (mark, where) = (
            written.upper() if key == "project" else written.lower(),
            level.at(key),
        )
        if pattern.fullmatch(written) is None:
            directory.report.add(
                mark, where, f"{level.written(key)} is not a {key} key: use {rule}"
            )
        elif name in areas:
            problem = f"the {key} {name} is already defined on line {areas[name].line}"
            directory.report.add(mark, where, problem)
        else:
            areas[name] = Area(key=name, unit_path=path, lead=lead, line=mark.line)
    return areas


def read_area_tools(record: SectionValues, directory: Directory, key: str) -> Mapping[str, str]:
    """Return the tool setting of each agent that does not get all tools of projects or spaces."""
    settings = {}
    for role, setting in _roles(record, _TOOL_KEYS[key], "all"):
        seat = directory.by_record.get(id(role))
        if seat is not None and seat.is_agent and setting != "all":
            settings[seat.handle] = setting
    return settings


def _levels(
    record: SectionValues, directory: Directory, path: tuple[str, ...], outer_lead: str
) -> Iterator[tuple[SectionValues, tuple[str, ...], str]]:
    """Yield the company and each unit, with its path and its own or the nearest outer lead."""
    who = record.line("lead")
    seat = directory.by_handle.get(who) or next(iter(directory.by_name.get(who, ())), None)
    lead = outer_lead if seat is None else seat.handle
    yield record, path, lead
    for unit in record.records("units"):
        yield from _levels(unit, directory, (*path, unit.line("name")), lead)


def _roles(record: SectionValues, key: str, inherited: str) -> Iterator[tuple[SectionValues, str]]:
    setting = record.line(key) or inherited
    for role in record.records("roles"):
        yield role, role.line(key) or setting
    for unit in record.records("units"):
        yield from _roles(unit, key, setting)
