"""Finds the company, its units and its roles in the data of a valid company file."""

from collections.abc import Iterator, Mapping
from typing import Final, Literal

from msgspec import Struct

from crewlet.company.environment import expand
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.sections.seats import slug
from crewlet.features.people.team.spans import Data

UNITS: Final = ("units", *COMPANY_SECTIONS["unit"]["units"].spellings)
"""The keys under which a file may list units."""
NESTED: Final = ("roles", *UNITS)

type Variables = Mapping[str, str]
"""What `${NAME}` stands for in the file."""


class Level(Struct, frozen=True):
    """The company, a unit or a role, with its part of the file's `data`.

    `outer` has the levels around it, the company first. `key` names the list that it is in.
    """

    kind: Literal["company", "unit", "role"]
    data: dict[str, Data]
    outer: tuple[Level, ...] = ()
    key: str = ""
    env: Variables = {}

    @property
    def name(self) -> str:
        return expand(self.data.get("name") or "", self.env)

    @property
    def handle(self) -> str:
        return expand(self.data.get("handle") or "", self.env) or slug(self.name)

    @property
    def path(self) -> tuple[str, ...]:
        """The names of the units down to this level."""
        return tuple(one.name for one in (*self.outer, self) if one.kind == "unit")


def levels_of(data: dict[str, Data], env: Variables) -> Iterator[Level]:
    """Yield the company and all its roles and units, each before those inside it."""
    return _walk(Level("company", data, env=env))


def _walk(level: Level) -> Iterator[Level]:
    yield level
    for key in NESTED:
        for one in level.data.get(key) or ():
            kind: Literal["role", "unit"] = "role" if key == "roles" else "unit"
            yield from _walk(Level(kind, one, (*level.outer, level), key, level.env))


def roles_of(data: dict[str, Data], env: Variables) -> dict[str, Level]:
    return {one.handle: one for one in levels_of(data, env) if one.kind == "role"}
