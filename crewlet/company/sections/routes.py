"""`routes`: rules that send events to further seats, and warnings of rules that match no event."""

import re
from collections.abc import Collection, Iterable, Mapping
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Final

from msgspec import Struct, field

from crewlet.company.key import Key
from crewlet.company.problems import Report, nearest
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field, levels
from crewlet.company.sections.directory import Directory
from crewlet.sources import event_names
from crewlet.sources.chats import CHATS
from crewlet.sources.generic.source import EVENT
from crewlet.sources.native import is_native

SOURCES: Final = (
    "github",
    "gitlab",
    "gitea",
    "jira",
    "confluence",
    *CHATS,
    "plane",
    "generic",
    "tracker",
    "pages",
)

_EVENT: Final = re.compile(
    r"([a-z]+)/(?:([a-z0-9][a-z0-9_-]*)/)?((?:[\w.:\xa1-\U0010ffff-]+\*?|\*))"
)
"""`source/type` or `generic/NAME/type`, with a group for each part. The type may end in `*`."""


_ROUTE: Final = {
    "event": Key(
        required=True,
        spellings=("on",),
        example="github/issues.opened",
        about="`source/type`; wildcards as in `github/*` and `github/issues.*`.",
    ),
    "to": Key(required=True, example="triage", about="Handle or name of a role."),
    "where": Key(
        shape="filters",
        example="{repo: octo/*, label: bug}",
        about="Filters that the event must also match; `*` and `?` are wildcards.",
    ),
}


class Route(Struct, frozen=True, kw_only=True):
    """A rule that sends matching events to a seat, whether or not they address it.

    `event` is `source/type`; the type may contain `*` (`github/issues.*`). Every filter in `where`
    must match; a filter's value may contain `*` and `?`. `to` is a handle.
    """

    event: str
    to: str
    where: Mapping[str, str] = field(default_factory=dict)
    line: int = 0

    def covers(self, source: str, event_type: str) -> bool:
        """Whether the event's source and type match. This does not check `where`."""
        return fnmatchcase(f"{source}/{event_type}", self.event)


def _routes(company: SectionValues, directory: Directory) -> tuple[Route, ...]:
    routes = company.records("routes")
    sources = company.block("integrations")
    tracker, pages = (
        any(one.line(key) for one, _ in levels(company)) for key in ("project", "space")
    )
    warn_of_domains(routes, directory.report, tracker=tracker, pages=pages)
    forges = {one.block("workspace").line("forge") for one, _ in levels(company)}
    return tuple(_route(each, directory, sources, forges) for each in routes)


def _route(
    record: SectionValues, directory: Directory, sources: SectionValues, forges: Collection[str]
) -> Route:
    event = record.line("event")
    to = record.line("to")
    if event and (fault := _event_fault(event, sources.named("generic"))):
        directory.report.add(*record.at("event"), fault.format(record.written("event")))
    elif event:
        warn_of_route(record, sources, directory, forges)
    return Route(
        event=event,
        to=directory.handle(to, record, "to") if to else "",
        where=record.filters("where"),
        line=record.location.line,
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
    # A vendor's event is valid by now, and so is `generic/*`. Any other needs a generic name.
    if match[1] != "generic" or (match[2] is None and match[3] == "*"):
        return ""
    if match[2] is None:
        return "{} names no generic source; write `generic/NAME/TYPE`"
    return (
        ""
        if match[2] in known
        else "{} names nothing in `integrations.generic`" + nearest(match[2], known)
    )


def warn_of_route(
    route: SectionValues, sources: SectionValues, directory: Directory, forges: Collection[str] = ()
) -> None:
    """Warn if the route's source has no integration, or sends no event of that name.

    `sources` is the `integrations` block. `forges` are the vendors that a `workspace.forge` names:
    their `issues.labeled` needs no integration. The route's `event` must have a valid form.
    """
    report = directory.report
    event = route.line("event")
    source, _, pattern = event.partition("/")
    files_items = source in forges and fnmatchcase("issues.labeled", pattern)
    if source not in sources.values and not is_native(source) and not files_items:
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
    """Whether a route's `pattern` can match the event name `known`. Either may end with `*`."""
    stem = pattern.removesuffix("*")
    if known.endswith("*") and stem.startswith(known[:-1]):
        return True
    return known.startswith(stem) if pattern.endswith("*") else known == pattern


@lru_cache(maxsize=256)  # a generated file may repeat one mistake thousands of times
def _hint(source: str, pattern: str) -> str:
    """Return the end of a warning: the known event that `pattern` probably means."""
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


SECTION: Final = CompanySection(
    tables={
        "company": {
            "routes": Key(
                shape="tables", of="route", about="Rules that send events to further seats."
            ),
        },
        "route": _ROUTE,
    },
    fields={"routes": Field(_routes)},
)
