"""Says what the company file gives an outsider's turn. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from crewlet.company import Company, Seat
from crewlet.company.sections.tool_settings import PRIVATE
from crewlet.sources.generic.rule import PREFIX
from crewlet.sources.registry import contact_kind

_GETS = {"all": "{}", "insiders": "the reading {}", "read": "the reading {}"}


def settings_of(company: Company, seat: Seat) -> dict[str, tuple[str, str]]:
    """Return the names and the setting of each group of the seat's built-in tools, by its key."""
    handle = seat.handle
    found = {}
    if company.projects:
        found["work_tools"] = ("work_*", company.work_tools.get(handle, PRIVATE))
    if company.spaces:
        found["page_tools"] = ("page_*", company.page_tools.get(handle, PRIVATE))
    if company.artifacts:
        setting = company.artifact_tools.get(handle, PRIVATE)
        found["artifact_tools"] = ("artifact_* and data_*", setting)
    handler = company.handler_of(seat)
    workspace = company.workspaces.get(handle)
    if handler and handler.agent and workspace and workspace.repo:
        found["workspace.tools"] = ("workspace_*", workspace.tools)
    return found


def private_keys(company: Company, handle: str) -> list[str]:
    seat = company.seat(handle)
    settings = {} if seat is None else settings_of(company, seat)
    return [key for key, (_, setting) in settings.items() if setting == PRIVATE]


def notes(company: Company) -> Iterator[str]:
    """Yield a line for each seat that outsiders can wake, and that has any tools."""
    for seat in company.agents():
        sources = ", ".join(_sources_of(company, seat))
        gets = ", ".join(_opened(company, seat))
        closed = ", ".join(f"`{key}`" for key in private_keys(company, seat.handle))
        if sources and (gets or closed):
            more = f"; to give more, set {closed}" if closed else ""
            yield (
                f"an outsider can wake {seat.handle} from {sources}, "
                f"and that turn gets {gets or 'no tools for the data of the company'}{more}"
            )


def _sources_of(company: Company, seat: Seat) -> Iterator[str]:
    events = [route.event for route in company.routes if route.to == seat.handle]
    for name in company.integrations.names():
        is_routed = any(event.startswith(f"{name}/") or event == _any_of(name) for event in events)
        if is_routed or _can_address(company, name, seat):
            yield name


def _can_address(company: Company, source: str, seat: Seat) -> bool:
    if source.startswith(PREFIX):
        return bool(company.integrations.generic[source.removeprefix(PREFIX)].rule.addressed)
    return bool(seat.account(contact_kind(source)))


def _any_of(source: str) -> str:
    return f"{source.partition('/')[0]}/*"


def _opened(company: Company, seat: Seat) -> Iterator[str]:
    for names, setting in settings_of(company, seat).values():
        if setting in _GETS:
            yield _GETS[setting].format(names)
    for server in seat.tools:
        but = " that are not under `insiders`" if server.insiders else ""
        yield f"the tools of {server.name}{but}"
    handler = company.handler_of(seat)
    if handler and handler.program:
        yield "the program's own tools"
