"""Warns of routes and accounts that are valid but can match no event."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final

from crewlet.company.problems import Report, nearest
from crewlet.company.reader import SectionValues
from crewlet.company.seats import Directory
from crewlet.sources import event_names
from crewlet.sources.generic import EVENT
from crewlet.sources.native import is_native

_URL: Final = re.compile(r"https?://|(www\.)?git(hub|lab)\.com/", re.IGNORECASE)


def warn_of_route(route: SectionValues, sources: SectionValues, directory: Directory) -> None:
    """Warn if the route's source has no integration, or sends no event of that name.

    `sources` is the `integrations` block. The route's `event` must have a valid form.
    """
    report, event = directory.report, route.line("event")
    source, _, pattern = event.partition("/")
    if source not in sources.values and not is_native(source):
        report.warn(
            *route.at("event"),
            f"no {source} event can arrive, because the file has no `integrations.{source}`",
        )
    if source == "generic":
        name, _, pattern = pattern.partition("/")
        sender = sources.named("generic").get(name)
        if sender is not None and not sender.has("event") and not fnmatchcase(EVENT, pattern):
            report.warn(
                *route.at("event"),
                f"every event of {name!r} has the type {EVENT!r}, because its integration has no "
                f"`event` path; add one, or write generic/{name}/*",
            )
    elif not any(_matches(pattern, known) for known in event_names(source)):
        report.warn(
            *route.at("event"),
            f"no known {source} event matches {route.written('event')}{_hint(source, pattern)}",
        )


def warn_of_domains(
    routes: Iterable[SectionValues], report: Report, *, tracker: bool, pages: bool
) -> None:
    """Warn of a route from the tracker or the pages if the file does not turn them on."""
    missing = {"tracker": "" if tracker else "project", "pages": "" if pages else "space"}
    for route in routes:
        source = route.line("event").partition("/")[0]
        if key := missing.get(source):
            problem = f"no {source} event can arrive, because the file has no `{key}`"
            report.warn(*route.at("event"), problem)


def _matches(pattern: str, known: str) -> bool:
    """Either side may end with a wildcard."""
    stem = pattern.removesuffix("*")
    if known.endswith("*") and stem.startswith(known[:-1]):
        return True
    return known.startswith(stem) if pattern.endswith("*") else known == pattern


@lru_cache(maxsize=256)  # a generated file may repeat one mistake thousands of times
def _hint(source: str, pattern: str) -> str:
    known = set(event_names(source))
    families = {f"{name.rpartition('.')[0]}.*" for name in known if "." in name}
    if f"{pattern}.*" in families:
        return f"; did you mean '{source}/{pattern}.*'?"
    if pattern.removesuffix(".*") in known:
        return f"; did you mean '{source}/{pattern.removesuffix('.*')}'?"
    similar = nearest(pattern, sorted(families | known if pattern.endswith("*") else known))
    return (
        similar.replace("'", f"'{source}/", 1) or "; `crewlet events` shows the names that arrive"
    )


def warn_of_accounts(directory: Directory) -> None:
    """Warn of an account that is written as a URL. Vendors send the bare name or id."""
    for placed in directory.placed:
        contact = placed.record.record("contact")
        for kind in () if contact is None else contact.values:
            if contact is None or not _URL.match(contact.line(kind)):
                continue
            last = contact.typed[kind].rstrip("/").rpartition("/")[2]
            hint = f", probably {last!r}" if re.fullmatch(r"[\w.-]{1,64}", last) else ""
            directory.report.warn(
                *contact.at(kind), f"a URL matches no account; write only the name or id{hint}"
            )
