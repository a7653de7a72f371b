"""Describes a company for the dashboard's Team page and its forms. No I/O.

The description has no command or URL of the company file. It has the settings of each level of the
organisation: the company, its units and its roles.
"""

from collections.abc import Iterator
from typing import Any, Literal

from msgspec import Struct

from crewlet.company import Company, Seat, Unit
from crewlet.features.people.team.levels import Level, Variables, levels_of
from crewlet.features.people.team.rules import EDITABLE, is_editable, kind_of, names_repo, values_of
from crewlet.features.people.team.spans import data_of


class Form(Struct, frozen=True, kw_only=True):
    """A level's editable `values` by dotted key, as typed. `locked` keys have a reference."""

    values: dict[str, Any] = {}
    locked: list[str] = []


class Server(Struct, frozen=True, kw_only=True):
    """A tool server. A form can switch it if the role itself states nothing else about it."""

    name: str
    on: bool
    switchable: bool
    read: tuple[str, ...] = ()
    write: tuple[str, ...] = ()
    approve: tuple[str, ...] = ()


class Member(Struct, frozen=True, kw_only=True):
    """A seat. `runs` is the kind of its handler, and `models` has names for people to read."""

    handle: str
    name: str
    kind: Literal["agent", "human"]
    unit: tuple[str, ...]
    goal: str
    reports_to: tuple[str, ...]
    manages: tuple[str, ...]
    runs: str
    models: list[str]
    own_handler: bool
    tools: list[Server]
    remembers: bool
    form: Form
    own_repo: bool = False
    """Its role names a repository, which a new seat would not inherit."""


class Team(Struct, frozen=True, kw_only=True):
    path: tuple[str, ...]
    type: str
    purpose: str
    lead: str
    form: Form


class Chart(Struct, frozen=True, kw_only=True):
    """`revision` is 0 for a company without a file. `models` maps names to the vendors' names.
    `runs` is the kind of the company's own handler. `saved` is as in the answer to a change."""

    name: str
    mission: str
    revision: int
    saved: Literal["file", "download"]
    timezone: str
    runs: str
    models: dict[str, str]
    form: Form
    units: list[Team]
    seats: list[Member]
    editable: bool = False
    """Whether this caller may change the file."""
    restart_warning: str = ""
    """Tells a caller who may change the file that a restart would undo the change."""


def chart_of(
    company: Company, revision: int, saved: Literal["file", "download"], env: Variables
) -> Chart:
    """Describe the company. The forms show the values as they are typed in its file."""
    levels = list(levels_of(data_of(company.source_text), env)) if company.source_text else []
    roles = {one.handle: one for one in levels if one.kind == "role"}
    forms = {one.path: _form(one) for one in levels if one.kind != "role"}
    return Chart(
        name=company.name,
        mission=company.mission,
        revision=revision,
        saved=saved,
        timezone=company.timezone,
        runs=kind_of(company.handler),
        models={name: one.endpoint.model for name, one in company.models.items()},
        form=forms.get((), Form()),
        units=list(_teams(company.units, (), forms)),
        seats=[_member(company, seat, roles.get(seat.handle)) for seat in company.seats],
    )


def _teams(
    units: tuple[Unit, ...], outer: tuple[str, ...], forms: dict[tuple[str, ...], Form]
) -> Iterator[Team]:
    """Yield the units and all units inside them. `outer` is the path of their parent."""
    for unit in units:
        path = (*outer, unit.name)
        form = forms.get(path, Form())
        yield Team(path=path, type=unit.type, purpose=unit.purpose, lead=unit.lead, form=form)
        yield from _teams(unit.units, path, forms)


def _form(level: Level) -> Form:
    """Return a level's form. A key is locked if forms may edit it, but not its present value."""
    own = values_of(level)
    values = {key: one for key, one in own.items() if is_editable(level.kind, key, one)}
    return Form(values=values, locked=sorted((own.keys() - values) & set(EDITABLE[level.kind])))


def _member(company: Company, seat: Seat, role: Level | None) -> Member:
    return Member(
        handle=seat.handle,
        name=seat.name,
        kind=seat.kind,
        unit=seat.unit_path,
        goal=seat.goal,
        reports_to=company.managers_of(seat.handle),
        manages=seat.manages,
        runs=kind_of(company.handler_of(seat)),
        models=_models(company, seat),
        own_handler=seat.handler is not None,
        tools=_servers(seat, {} if role is None else role.data.get("tools") or {}),
        remembers=seat.handle in company.remembering,
        form=Form() if role is None else _form(role),
        own_repo=role is not None and names_repo(role),
    )


def _models(company: Company, seat: Seat) -> list[str]:
    handler = company.handler_of(seat)
    if handler is not None and handler.agent:
        return list(handler.agent.models)
    if handler is not None and handler.program:
        return [f"{handler.program.name} {handler.program.model}".strip()]
    return [handler.openai.model] if handler is not None and handler.openai else []


def _servers(seat: Seat, stated: dict[str, Any]) -> list[Server]:
    """Return the seat's tool servers, and those that its role has switched off with `none`.

    `stated` is the `tools` mapping of the seat's own role in the file.
    """
    on = [
        Server(
            name=one.name,
            on=True,
            switchable=one.name not in stated,
            read=one.read,
            write=one.write,
            approve=one.approve,
        )
        for one in seat.tools
    ]
    off = [
        Server(name=name, on=False, switchable=True) for name in stated if stated[name] == "none"
    ]
    return sorted(on + off, key=lambda one: one.name)
