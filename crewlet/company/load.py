"""Loads a company file into a `Company`, or lists all of its problems."""

from __future__ import annotations

import gc
import os
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from crewlet.company.doubts import warn_of_accounts, warn_of_domains, warn_of_route
from crewlet.company.handlers import check_agent_models, read_handler
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.model import Company, Route
from crewlet.company.problems import FileRefused, Mark, Problem, Report, nearest
from crewlet.company.read_answers import read_posting
from crewlet.company.read_approvals import read_approvals
from crewlet.company.read_areas import read_area_tools, read_areas
from crewlet.company.read_budgets import read_budgets
from crewlet.company.read_integrations import read_integrations
from crewlet.company.read_memory import read_memory
from crewlet.company.read_models import read_models
from crewlet.company.read_workspaces import read_workspaces
from crewlet.company.reader import SectionReader, SectionValues
from crewlet.company.references import Reference, references
from crewlet.company.schedules import read_schedules, read_timezone
from crewlet.company.seats import Directory, build_units, managed, place_roles
from crewlet.company.yaml import LIBYAML_ABOVE, MAX_BYTES, blame_odd_spaces, read_yaml

SOURCES: Final = (
    "github",
    "gitlab",
    "jira",
    "confluence",
    "slack",
    "mattermost",
    "plane",
    "generic",
    "tracker",
    "pages",
)
_EVENT: Final = re.compile(r"([a-z]+)/(?:([a-z0-9][a-z0-9_-]*)/)?((?:[A-Za-z0-9_.:-]+\*?|\*))")


class CompanyFile(Struct, frozen=True):
    """A file that was read: its company, its findings, and the code that it refers to.

    `company` is valid only if `report` has no errors.
    """

    company: Company | None
    report: Report
    references: tuple[Reference, ...] = ()

    def accepted(self) -> Company:
        """Return the company. Raise FileRefused if the file has errors."""
        if self.report or self.company is None:
            raise FileRefused(self.report.problems)
        return self.company


def read_company(
    source: Path | str | bytes, report: Report, env: Mapping[str, str] | None = None
) -> CompanyFile:
    """Read a company from a path or a text, and add its errors and warnings to `report`."""
    text = read_source(source, report) if isinstance(source, Path) else source
    if text is None:
        return CompanyFile(None, report)
    with _collector_paused() if len(text) > LIBYAML_ABOVE else nullcontext():
        file = _parse(text, report, os.environ if env is None else env)
    blame_odd_spaces(text, report)
    return file


def load_company(path: Path, *, env: Mapping[str, str] | None = None) -> Company:
    """Load a company file. If it has problems, raise a ConfigError that lists them all."""
    return read_company(Path(path), Report(str(path)), env).accepted()


def parse_company(
    text: str | bytes, *, name: str = "company.yaml", env: Mapping[str, str] | None = None
) -> Company:
    """Like `load_company`, for a text. `name` is the file name used in messages."""
    return read_company(text, Report(name), env).accepted()


def check_company(path: Path, *, env: Mapping[str, str] | None = None) -> list[Problem]:
    """Return the problems of a company file in file order; empty if the file is valid."""
    return read_company(Path(path), Report(str(path)), env).report.problems


def check_text(
    text: str | bytes, *, name: str = "company.yaml", env: Mapping[str, str] | None = None
) -> list[Problem]:
    """Like `check_company`, for a text."""
    return read_company(text, Report(name), env).report.problems


def read_source(path: Path, report: Report) -> bytes | None:
    """Read at most MAX_BYTES + 1 bytes. If reading fails, report it and return None."""
    try:
        with path.open("rb") as file:
            return file.read(MAX_BYTES + 1)
    except OSError as error:
        report.add(Mark(), "", f"the file can't be read: {error.strerror or error}")
    except ValueError:
        report.add(Mark(), "", "the file can't be read: the path is not valid")
    return None


def _parse(text: str | bytes, report: Report, env: Mapping[str, str]) -> CompanyFile:
    table = read_yaml(text, report)
    if table is None:
        return CompanyFile(None, report)
    record = SectionReader(COMPANY_SECTIONS, env, report).record(table, "company")
    directory = Directory(report)
    kept = text if isinstance(text, str) else text.decode("utf-8-sig", "replace")
    company = structs.replace(_build(record, directory), source_text=kept.removeprefix("\ufeff"))
    return CompanyFile(company, report, references(record, directory))


@contextmanager
def _collector_paused() -> Iterator[None]:
    """A large file makes a million objects and no garbage. Collections would rescan them again and
    again, which takes longer than the parsing."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


def _build(record: SectionValues, directory: Directory) -> Company:
    """Build a company from the readable values. It is valid only if the report has no errors."""
    report = directory.report
    place_roles(record, record.line("name"), directory)
    if not directory.placed and not report:
        report.add(record.mark, "", "the company has no roles; write `roles:` here or in a unit")
    units = build_units(record, directory)
    integrations = read_integrations(record, report)
    sources = record.record("integrations") or SectionValues(Mark(), "")
    warn_of_accounts(directory)
    check_agent_models(record, (one.record for one in directory.placed), report)
    timezone = read_timezone(record, report)
    window_s = record.number("notification_coalesce_window_seconds", 0.0)
    projects, spaces = (read_areas(record, directory, key) for key in ("project", "space"))
    warn_of_domains(record.records("routes"), report, tracker=bool(projects), pages=bool(spaces))
    return Company(
        name=record.line("name"),
        mission=record.line("mission").strip(),
        vision=record.line("vision").strip(),
        policies=record.lines("policies"),
        seats=managed(directory, [inner for unit in units for inner in unit.walk()]),
        units=units,
        routes=tuple(_route(each, directory, sources) for each in record.records("routes")),
        integrations=integrations,
        handler=read_handler(record, report),
        schedules=read_schedules(record, directory, units, timezone),
        timezone=timezone,
        notification_coalesce_window_seconds=float(window_s),
        notification_coalesce_max_batch=int(record.number("notification_coalesce_max_batch", 20)),
        notification_rate_limit=int(record.number("notification_rate_limit", 0)),
        budgets=read_budgets(record, directory),
        workspaces=read_workspaces(record, directory),
        models=read_models(record, report),
        approvals=read_approvals(record, directory),
        posting=read_posting(record, directory),
        remembering=read_memory(record, directory),
        projects=projects,
        spaces=spaces,
        work_tools=read_area_tools(record, directory, "project"),
        page_tools=read_area_tools(record, directory, "space"),
        dead_letters_to=_dead_letters_to(record, directory),
    )


def _dead_letters_to(record: SectionValues, directory: Directory) -> str:
    section = record.record("dead_letters")
    if section is None or not section.line("to"):
        return ""
    handle = directory.handle(section.line("to"), section, "to")
    if handle and not directory.by_handle[handle].is_agent:
        problem = f"{handle} is a human seat, which runs no turns; name an agent"
        directory.report.add(*section.at("to"), problem)
    return handle


def _route(record: SectionValues, directory: Directory, sources: SectionValues) -> Route:
    event, to = record.line("event"), record.line("to")
    if event and (fault := _event_fault(event, sources.named("generic"))):
        directory.report.add(*record.at("event"), fault.format(record.written("event")))
    elif event:
        warn_of_route(record, sources, directory)
    return Route(
        event=event,
        to=directory.handle(to, record, "to") if to else "",
        where=record.filters("where"),
        line=record.mark.line,
    )


def _event_fault(event: str, known: Collection[str]) -> str:
    """Return the error for a route's event, with `{}` for the event's text; empty if valid."""
    match = _EVENT.fullmatch(event)
    source = event.partition("/")[0]
    if source not in SOURCES and source.lower() in SOURCES:
        return f"no source is called {source!r}{nearest(source, SOURCES)}"
    if match is None or (match[2] and match[1] != "generic"):
        return (
            "{} names no event; write `source/type`, for example "
            "github/issues.opened, github/issues.* or github/*"
        )
    if match[1] not in SOURCES:
        hint = nearest(match[1], SOURCES) or f"; known: {', '.join(SOURCES)}"
        return f"no source is called {match[1]!r}{hint}"
    if match[1] != "generic" or (match[2] is None and match[3] == "*"):
        return ""
    if match[2] is None:
        return "{} names no generic source; write `generic/NAME/TYPE`"
    return (
        ""
        if match[2] in known
        else "{} names nothing in `integrations.generic`" + nearest(match[2], known)
    )
