"""Checks the names of seats and projects against the company, before a write."""

from __future__ import annotations

import difflib
from collections.abc import Iterable
from typing import Final

from crewlet.company import Company
from crewlet.sources.mentions import mentions
from crewlet.statelog.domain import Rejected
from crewlet.statelog.envelope import Author

MAX_LISTED: Final = 60

ME: Final = "me"
"""Names the caller's own seat, unless a seat has this handle."""


def known_handle(company: Company, name: str, by: Author) -> str | None:
    """Return the handle of the seat with this handle or role name."""
    seat = company.resolve(name) or company.seat(name.lower())
    if seat is None and name == ME:
        return own_seat(by)
    return None if seat is None else seat.handle


def handle_of(company: Company, name: str, by: Author) -> str:
    """Like `known_handle`, but raises Rejected with the list of seats."""
    if (handle := known_handle(company, name, by)) is not None:
        return handle
    handles = [seat.handle for seat in company.seats]
    near = difflib.get_close_matches(name.lower(), handles, n=5)
    listed = list(dict.fromkeys([*near, *handles]))[:MAX_LISTED]
    more = f", and {len(handles) - len(listed)} more" if len(handles) > len(listed) else ""
    message = f"no seat is called {name!r}; there are: {', '.join(listed)}{more}"
    raise Rejected("unknown_seat", message, seats=listed)


def own_seat(by: Author) -> str:
    if not by.seat:
        raise Rejected("no_seat", f"{by.name} has no seat in the company: name a handle")
    return by.seat


def mentioned(company: Company, texts: Iterable[str]) -> tuple[str, ...]:
    """Return the seats that the texts mention. Other names with an @ are just text."""
    names = dict.fromkeys(name.lower() for text in texts for name in mentions(text))
    return tuple(name for name in names if company.seat(name) is not None)


def check_project(company: Company, key: str) -> None:
    if key not in company.projects:
        raise _unknown_project(company, f"there is no project {key}")


def default_project(company: Company, by: Author) -> str:
    """Return the caller's innermost project, else the company's own or its only one, else ''."""
    projects = company.projects
    outermost = [key for key, area in projects.items() if not area.unit_path or len(projects) == 1]
    return company.project_of(by.seat) or next(iter(outermost), "")


def no_project(company: Company) -> Rejected:
    return _unknown_project(company, "say in which `project` the item belongs")


def _unknown_project(company: Company, problem: str) -> Rejected:
    keys = list(company.projects)[:MAX_LISTED]
    return Rejected("unknown_project", f"{problem}; there are: {', '.join(keys)}", projects=keys)
