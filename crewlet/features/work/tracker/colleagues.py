"""Checks mentions and the keys of projects against the company, before a write."""

from collections.abc import Iterable

from crewlet.company import Company
from crewlet.framework.domains.seats import MAX_LISTED
from crewlet.sources.mentions import mentions
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import Author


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
