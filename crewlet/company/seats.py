"""Builds seats and units from a file: handles, ids, accounts, placement, leads and reports."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, Literal

from msgspec import Struct, field, structs

from actors.machines.retry_policy import RetryPolicy
from crewlet.company.handlers import read_handler
from crewlet.company.model import Contact, Placement, Seat, Unit, agent_id, fold
from crewlet.company.problems import Mark, Report, nearest, shown
from crewlet.company.read_tools import read_tools, warn_of_rules
from crewlet.company.reader import SectionValues
from crewlet.company.retry import read_retry
from crewlet.company.tools import ToolServers
from crewlet.topics import is_handle

_EMAIL: Final = re.compile(r"[^@\s]+@[^@\s]+")
_SLUG_GAP: Final = re.compile(r"[^a-z0-9]+")
_AT_SIGN: Final = ("github_login", "gitlab_username")
HANDLE_RULE: Final = (
    "use lower-case letters, digits, '-' and '_', at most 63, a letter or digit first"
)

MAX_SUGGESTIONS: Final = 10


def read_placement(
    record: SectionValues, report: Report, inherited: Placement | None
) -> Placement | None:
    """Return the placement of a role or unit, or `inherited` if it has none.

    Placements are not merged: a role's placement replaces its unit's, and `placement: {}` allows
    any node.
    """
    placement = record.record("placement")
    if placement is None:
        return inherited
    node = placement.line("node")
    if node and not is_handle(node):
        report.add(
            *placement.at("node"),
            f"{placement.written('node')} is not a valid node id: "
            "use lower-case letters, digits, '-' and '_', at most 63",
        )
    return Placement(node=node, labels=placement.filters("labels"))


class Placed(Struct, frozen=True):
    """A role of the file and its seat. `seat` is None if the role is invalid."""

    record: SectionValues
    seat: Seat | None


class _Role(Struct, frozen=True):
    """A role of the file, with its enclosing units and what it inherits from them."""

    record: SectionValues
    path: tuple[str, ...]
    placement: Placement | None
    retry: RetryPolicy | None
    tools: ToolServers


class Directory(Struct):
    """The seats read so far.

    `whole` is false after an invalid role. Unknown names are then not reported, because they may
    refer to that role.
    """

    report: Report
    placed: list[Placed] = field(default_factory=list)
    whole: bool = True
    unknown: int = 0
    by_handle: dict[str, Seat] = field(default_factory=dict)
    by_name: dict[str, list[Seat]] = field(default_factory=dict)
    by_record: dict[int, Seat] = field(default_factory=dict)

    def add(self, record: SectionValues, seat: Seat) -> None:
        self.placed.append(Placed(record, seat))
        self.by_handle[seat.handle] = self.by_record[id(record)] = seat
        self.by_name.setdefault(seat.name, []).append(seat)

    def seats(self) -> list[Seat]:
        return [each.seat for each in self.placed if each.seat is not None]

    def handle(self, who: str, record: SectionValues, key: str, where: str = "") -> str:
        """Resolve a handle or role name to a handle. Return '' if it is unknown or ambiguous."""
        mark, path = record.at(key)
        path += where
        if who in self.by_handle:
            return who
        named = self.by_name.get(who, [])
        if len(named) == 1:
            return named[0].handle
        if named:
            handles = ", ".join(seat.handle for seat in named)
            self.report.add(
                mark, path, f"{len(named)} roles have this name; use a handle: {handles}"
            )
        elif self.whole:
            # Each suggestion compares with all names, so only the first few problems get one.
            self.unknown += 1
            known = [*self.by_handle, *self.by_name] if self.unknown <= MAX_SUGGESTIONS else []
            written = record.written(key) if not where else shown(who)
            self.report.add(mark, path, f"no role is called {written}{nearest(who, known)}")
        return ""


def place_roles(record: SectionValues, company: str, directory: Directory) -> None:
    """Add a seat for every role to the directory, in file order."""
    found = sorted(
        _roles(record, (), None, None, (), directory.report), key=lambda each: each.record.mark
    )
    for role in found:
        _place(role, company, directory)
    _check_accounts(directory)
    warn_of_rules(record, directory.report)


def _roles(
    record: SectionValues,
    path: tuple[str, ...],
    inherited: Placement | None,
    retry: RetryPolicy | None,
    tools: ToolServers,
    report: Report,
) -> Iterable[_Role]:
    retry = read_retry(record, report, retry)
    tools = read_tools(record, report, tools)
    for role in record.records("roles"):
        placement = read_placement(role, report, inherited)
        own_tools = read_tools(role, report, tools)
        yield _Role(role, path, placement, read_retry(role, report, retry), own_tools)
    for unit in record.records("units"):
        inner = read_placement(unit, report, inherited)
        yield from _roles(unit, (*path, unit.line("name")), inner, retry, tools, report)


def _place(found: _Role, company: str, directory: Directory) -> None:
    role, path = found.record, found.path
    handle = _handle(role, directory)
    kind: Literal["agent", "human"] = "human" if role.line("kind") == "human" else "agent"
    handler = read_handler(role, directory.report)
    if kind == "human" and role.has("handler"):
        directory.report.add(
            *role.at("handler"), "a human has no handler: nothing is run for this seat"
        )
    if kind == "human" and role.has("placement"):
        directory.report.add(
            *role.at("placement"), "a human has no placement: no node runs this seat"
        )
    if kind == "human" and role.has("tools"):
        directory.report.add(*role.at("tools"), "a human has no tools: this seat runs no turns")
    if not handle or not role.line("name"):
        directory.whole = False
        directory.placed.append(Placed(role, None))
        return
    seat = Seat(
        handle=handle,
        name=role.line("name"),
        kind=kind,
        unit=path[-1] if path else "",
        unit_path=path,
        goal=role.line("goal").strip(),
        backstory=role.line("backstory").strip(),
        responsibilities=role.lines("responsibilities"),
        email=_email(role, directory.report),
        contact=_contact(role, directory.report),
        agent_id=agent_id(company, handle) if kind == "agent" and company else "",
        handler=handler,
        placement=found.placement if kind == "agent" else None,
        retry=found.retry if kind == "agent" else None,
        tools=found.tools if kind == "agent" else (),
        line=role.mark.line,
    )
    directory.add(role, seat)


def _handle(role: SectionValues, directory: Directory) -> str:
    report = directory.report
    if role.has("handle"):
        handle = role.line("handle")
        if handle and not is_handle(handle):
            report.add(
                *role.at("handle"), f"{role.written('handle')} is not a valid handle: {HANDLE_RULE}"
            )
            return ""
    else:
        handle = slug(role.line("name"))
        if role.line("name") and not is_handle(handle):
            report.add(
                *role.at("name"),
                f"no handle can be made from the name {role.written('name')}; add a `handle:` key",
            )
            return ""
    first = directory.by_handle.get(handle)
    if first is None:
        return handle
    key = "handle" if role.has("handle") else "name"
    made = "" if key == "handle" else " (made from the name)"
    report.add(
        *role.at(key),
        f"the handle {shown(handle)}{made} is already used by the role on line {first.line}",
    )
    return ""


def slug(name: str) -> str:
    """Derive a handle from a name. Return '' if the name has non-ASCII letters or digits."""
    lowered = name.lower()
    if any(character.isalnum() and not character.isascii() for character in lowered):
        return ""
    return _SLUG_GAP.sub("-", lowered).strip("-")


def _contact(role: SectionValues, report: Report) -> Contact:
    record = role.record("contact")
    if record is None:
        return Contact()
    accounts = {kind: record.line(kind) for kind in Contact.__struct_fields__}
    for kind, account in accounts.items():
        if any(character.isspace() for character in account):
            report.add(*record.at(kind), f"{record.written(kind)} must not contain a space")
        elif account.startswith("@") and kind in _AT_SIGN:
            report.add(*record.at(kind), f"write {record.written(kind)} without the '@'")
    return Contact(**accounts)


def _email(role: SectionValues, report: Report) -> str:
    email = role.line("email")
    if email and _EMAIL.fullmatch(email) is None:
        report.add(*role.at("email"), f"{role.written('email')} is not an e-mail address")
    return email


def _check_accounts(directory: Directory) -> None:
    """Report an account that two seats share, because its events would be ambiguous."""
    first: dict[tuple[str, str], tuple[str, Mark]] = {}
    for each in directory.placed:
        owner = each.record.line("handle") or each.record.line("name")
        for record, kind in _accounts(each.record):
            mark, path = record.at(kind)
            taken = first.setdefault((kind, fold(record.line(kind))), (owner, mark))
            if taken == (owner, mark):
                continue
            directory.report.add(
                mark,
                path,
                f"the account {record.written(kind)} already belongs to {shown(taken[0])} on "
                f"line {taken[1].line} (case is ignored)",
            )


def _accounts(role: SectionValues) -> Iterable[tuple[SectionValues, str]]:
    contact = role.record("contact")
    if contact is not None:
        yield from ((contact, kind) for kind in Contact.__struct_fields__ if contact.line(kind))
    if role.line("email"):
        yield role, "email"


def build_units(record: SectionValues, directory: Directory) -> tuple[Unit, ...]:
    """Build the tree of units. Leads must be known seats; sibling names must be unique."""
    units: list[Unit] = []
    lines: dict[str, int] = {}
    for inner in record.records("units"):
        name = inner.line("name")
        if name and name in lines:
            directory.report.add(
                *inner.at("name"), f"a unit {shown(name)} is already defined on line {lines[name]}"
            )
        lines.setdefault(name, inner.mark.line)
        lead = inner.line("lead")
        seats = (directory.by_record.get(id(role)) for role in inner.records("roles"))
        units.append(
            Unit(
                name=name,
                type=inner.line("type"),
                purpose=inner.line("purpose").strip(),
                lead=directory.handle(lead, inner, "lead") if lead else "",
                goals=inner.lines("goals"),
                seats=tuple(seat.handle for seat in seats if seat is not None),
                units=build_units(inner, directory),
                line=inner.mark.line,
            )
        )
    return tuple(units)


def managed(directory: Directory, units: Iterable[Unit]) -> tuple[Seat, ...]:
    """Return the seats with `manages` set: the listed roles, then those of units they lead."""
    led: dict[str, list[str]] = {}
    for unit in units:
        led.setdefault(unit.lead, []).extend(unit.seats)
    return tuple(
        structs.replace(each.seat, manages=_manages(each.seat, each.record, led, directory))
        for each in directory.placed
        if each.seat is not None
    )


def _manages(
    seat: Seat, record: SectionValues, led: dict[str, list[str]], directory: Directory
) -> tuple[str, ...]:
    named = []
    for index, who in enumerate(record.lines("manages")):
        handle = directory.handle(who, record, "manages", f"[{index}]")
        if handle == seat.handle:
            mark, path = record.at("manages")
            directory.report.add(mark, f"{path}[{index}]", "a role can't manage itself")
        elif handle:
            named.append(handle)
    inferred = [handle for handle in led.get(seat.handle, []) if handle != seat.handle]
    return tuple(dict.fromkeys([*named, *inferred]))
