"""Describes which tools a seat has in a turn that an outsider has caused. No I/O.

The author of a public issue is such a sender, because they are not a member of the company.
"""

from collections.abc import Iterable, Iterator

from crewlet.company import Company, Seat
from crewlet.company.sections.tool_settings import PRIVATE
from crewlet.sources.generic.rule import PREFIX
from crewlet.sources.registry import contact_kind

_PHRASE_FOR_SETTING = {"all": "{}", "insiders": "the reading {}", "read": "the reading {}"}
"""What an outsider's turn gets of a group of tools, for each setting that gives it any."""


def settings_of(company: Company, seat: Seat) -> dict[str, tuple[str, str]]:
    """Return the seat's groups of built-in tools, by their key in the company file.

    Each value is a pattern of the tools' names, such as `work_*`, and the seat's setting for them.
    """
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
    if handler and (handler.agent or handler.program) and workspace and workspace.repo:
        found["workspace.tools"] = ("workspace_*", workspace.tools)
    return found


def private_keys(company: Company, handle: str) -> list[str]:
    """Return the keys of those groups of the seat's tools that outsiders do not get."""
    seat = company.seat(handle)
    if seat is None:
        return []
    built_in = (key for key, (_, value) in settings_of(company, seat).items() if value == PRIVATE)
    servers = (f"tools.{one.name}.insiders" for one in seat.tools if one.insiders is None)
    return [*built_in, *servers]


def closed_by_default(company: Company) -> list[str]:
    """Return `_closed_for` the seats that the file lets a stranger reach. `up` prints this."""
    return _closed_for(company, _reachable(company))


def _closed_for(company: Company, seats: Iterable[Seat]) -> list[str]:
    """Name each server and each program's checkout that only a missing key keeps from outsiders.

    Once the company file sets the key to any value, its line is no longer returned, because the
    operator has decided.
    """
    by_server: dict[str, list[str]] = {}
    programs = []
    for seat in seats:
        for server in seat.tools:
            if server.insiders is None:
                by_server.setdefault(server.name, []).append(seat.handle)
        handler = company.handler_of(seat)
        workspace = company.workspaces.get(seat.handle)
        if handler and handler.program and workspace and workspace.repo:
            programs += [] if workspace.states_tools else [seat.handle]
    lines = [
        f"an outsider's turn of {' or '.join(handles)} gets no tool of the server {name}; to open "
        f'them, add `insiders: []` to `tools.{name}`, or else `insiders: ["*"]`'
        for name, handles in by_server.items()
    ]
    if programs:
        lines.append(
            f"an outsider's turn of {' or '.join(programs)} gets no checkout and none of the "
            "program's own tools; to open them, add `tools: all` to `workspace`, or else "
            "`tools: private`"
        )
    return lines


def _reachable(company: Company) -> tuple[Seat, ...]:
    """Return the seats that an outsider can wake, or whose items can have a stranger's words.

    If there is one, that is all seats, because it can ask any colleague.
    """
    seats = company.agents()
    has_forge = any(workspace.forge for workspace in company.workspaces.values())
    return seats if has_forge or any(any(_sources_of(company, one)) for one in seats) else ()


def notes(company: Company) -> Iterator[str]:
    """Yield a line for each seat that outsiders can wake, and that has any tools.

    Then follow the keys that would open more. Those are named for all seats, because the file does
    not show who sends tasks with `outsider=True`.
    """
    for seat in company.agents():
        sources = ", ".join(_sources_of(company, seat))
        gets = ", ".join(_granted_tools(company, seat))
        closed = ", ".join(f"`{key}`" for key in private_keys(company, seat.handle))
        if sources and (gets or closed):
            more = f"; to give more, set {closed}" if closed else ""
            yield (
                f"an outsider can wake {seat.handle} from {sources}, "
                f"and that turn gets {gets or 'no tools for the data of the company'}{more}"
            )
    yield from _closed_for(company, company.agents())
    yield from _programs_without_checkout(company)


def _programs_without_checkout(company: Company) -> Iterator[str]:
    """Name each program that no turn gives a checkout. It may inherit a key meant for agents."""
    for seat in company.agents():
        handler = company.handler_of(seat)
        _, tools = settings_of(company, seat).get("workspace.tools", ("", ""))
        if handler and handler.program and tools in ("read", "none"):
            yield (
                f"the program of {seat.handle} gets no checkout and none of its own tools, because "
                f"`workspace.tools` is `{tools}`; to give it both, add `tools: private` to that "
                "seat's `workspace`"
            )


def _sources_of(company: Company, seat: Seat) -> Iterator[str]:
    """Yield the integrations through which an outsider can wake the seat."""
    events = [route.event for route in company.routes if route.to == seat.handle]
    for name in company.integrations.names():
        is_routed = any(
            event.startswith(f"{name}/") or event == _wildcard_route(name) for event in events
        )
        if is_routed or _can_address(company, name, seat):
            yield name


def _can_address(company: Company, source: str, seat: Seat) -> bool:
    """Whether an event of this source can name the seat, as a mention does."""
    if source.startswith(PREFIX):
        return bool(company.integrations.generic[source.removeprefix(PREFIX)].rule.addressed)
    return bool(seat.account(contact_kind(source)))


def _wildcard_route(source: str) -> str:
    return f"{source.partition('/')[0]}/*"


def _granted_tools(company: Company, seat: Seat) -> Iterator[str]:
    """Yield a phrase for each group of tools that an outsider's turn of the seat gets."""
    for names, setting in settings_of(company, seat).values():
        if setting in _PHRASE_FOR_SETTING:
            yield _PHRASE_FOR_SETTING[setting].format(names)
    for server in seat.tools:
        if server.insiders is not None and "*" not in server.insiders:
            but = " that are not under `insiders`" if server.insiders else ""
            yield f"the tools of {server.name}{but}"
    handler = company.handler_of(seat)
    workspace = company.workspaces.get(seat.handle)
    if handler and handler.program and workspace and workspace.repo and workspace.tools == "all":
        yield "the program's own tools"
