"""`project`, `space` and `skill_space`, and the keys that say which seats get their tools."""

import re
from collections.abc import Mapping
from functools import partial
from typing import Final

from msgspec import Struct

from crewlet.company.key import Key
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field, labelled, unit_path, walk
from crewlet.company.sections.directory import Directory
from crewlet.company.sections.tool_settings import ABOUT, CHOICES, PRIVATE

AREA_KEYS: Final = {
    "project": Key(example="ENG", about="Key of a project in the tracker; turns the tracker on."),
    "space": Key(example="eng", about="Key of a space of pages; turns pages on."),
}

SKILL_SPACE: Final = "skill_space"
_SKILL_SPACE_KEY: Final = Key(
    example="skills", about="Key of the space whose pages are skills; turns skills and pages on."
)


def _tools_key(prefix: str) -> Key:
    return Key(
        default="the outer level's, else private",
        choices=CHOICES,
        example="read",
        about=f"Which `{prefix}_*` tools agents get. {ABOUT}",
    )


AREA_TOOL_KEYS: Final = {"work_tools": _tools_key("work"), "page_tools": _tools_key("page")}


class Area(Struct, frozen=True, kw_only=True):
    """A project of the tracker or a space of pages.

    `unit_path` names its unit, outermost first; it is empty for the company's own. `lead` is the
    handle of that unit's lead, or else of the nearest outer unit's; it may be empty.
    """

    key: str
    unit_path: tuple[str, ...] = ()
    lead: str = ""
    line: int = 0

    @property
    def unit(self) -> str:
        return self.unit_path[-1] if self.unit_path else ""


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
"""The pattern of a valid project or space key, and its description for a message."""

_TOOL_KEYS: Final = {"project": "work_tools", "space": "page_tools"}

type _Level = tuple[tuple[str, ...], str]
"""A unit's path, and its own or the nearest outer lead."""


def read_areas(record: SectionValues, directory: Directory, key: str) -> Mapping[str, Area]:
    """Return the projects or the spaces, as `key` is `project` or `space`, outer ones first.

    Each is under its own key, which is upper case for a project and lower case for a space.
    """

    def enter(level: SectionValues, outer: _Level) -> _Level:
        who = level.line("lead")
        seat = directory.by_handle.get(who) or next(iter(directory.by_name.get(who, ())), None)
        return unit_path(level, outer[0]), outer[1] if seat is None else seat.handle

    pattern, rule = _FORMS[key]
    top: _Level = ((), "")
    areas: dict[str, Area] = {}
    for level, (path, lead) in walk(record, top, enter):
        if not (written := level.line(key)):
            continue
        name = written.upper() if key == "project" else written.lower()
        (location, where) = level.at(key)
        if pattern.fullmatch(written) is None:
            directory.report.add(
                location, where, f"{level.written(key)} is not a {key} key: use {rule}"
            )
        elif name in areas:
            problem = f"the {key} {name} is already defined on line {areas[name].line}"
            directory.report.add(location, where, problem)
        else:
            areas[name] = Area(key=name, unit_path=path, lead=lead, line=location.line)
    return areas


def read_area_tools(record: SectionValues, directory: Directory, key: str) -> Mapping[str, str]:
    """Return `work_tools` or `page_tools` by handle, for the agents that do not have the default.

    `key` is `project` or `space`.
    """
    settings = directory.inherited(record, _TOOL_KEYS[key])
    return {handle: setting for handle, setting in settings.items() if setting != PRIVATE}


def read_spaces(record: SectionValues, directory: Directory) -> Mapping[str, Area]:
    """The spaces of all levels, and that of skills."""
    spaces = dict(read_areas(record, directory, "space"))
    if not (key := read_skill_space(record, directory)):
        return spaces
    (pattern, rule) = _FORMS["space"]
    (location, where) = record.at(SKILL_SPACE)
    if pattern.fullmatch(key) is None:
        problem = f"{record.written(SKILL_SPACE)} is not a space key: use {rule}"
        directory.report.add(location, where, problem)
    elif key in spaces:
        problem = f"the space {key} is already defined on line {spaces[key].line}"
        directory.report.add(location, where, f"{problem}; skills need a space of their own")
    return {**spaces, key: Area(key=key, line=location.line)}


def read_skill_space(record: SectionValues, directory: Directory) -> str:
    return record.line(SKILL_SPACE).lower()


SECTION: Final = CompanySection(
    tables={"company": {**AREA_KEYS, SKILL_SPACE: _SKILL_SPACE_KEY}, "unit": AREA_KEYS},
    fields={
        "projects": Field(partial(read_areas, key="project"), labelled("project")),
        "spaces": Field(read_spaces, labelled("space")),
        SKILL_SPACE: Field(read_skill_space),
    },
)

TOOLS_SECTION: Final = CompanySection(
    inherited=AREA_TOOL_KEYS,
    fields={
        name: Field(partial(read_area_tools, key=key), labelled(f"{name} of"))
        for key, name in _TOOL_KEYS.items()
    },
)
