"""Says what the processes of a company's seats can reach, for `crewlet check`. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from crewlet.company import Company
from crewlet.company.sections.handler import HandlerSpec
from crewlet.company.sections.workspace import WorkspaceSpec

NAMED_SEATS: Final = 5


def openings(company: Company) -> list[str]:
    """Return one line for each group of seats that leave the same things open."""
    seats: dict[str, list[str]] = {}
    for seat in company.agents():
        handler = company.handler_of(seat)
        spec = company.workspaces.get(seat.handle)
        if handler is not None and (found := ", ".join(_open(handler, spec or WorkspaceSpec()))):
            seats.setdefault(found, []).append(seat.handle)
    return [f"open for {_named(handles)}: {found}" for found, handles in seats.items()]


def _open(handler: HandlerSpec, spec: WorkspaceSpec) -> Iterator[str]:
    runs_commands = handler.agent and spec.repo and spec.tools in ("all", "insiders")
    if handler.python and spec.is_closed:
        yield "everything (a Python handler runs inside the node)"
    elif runs_commands or handler.program or (handler.command and (spec.repo or spec.is_closed)):
        if spec.network is None:
            yield "the network (`workspace.network`)"
        if spec.read is None and not spec.wrapper:
            yield "the files of the node's user (`workspace.read`)"
        if spec.repo and not spec.limits_pushes and not handler.agent:
            yield "pushes to any ref (`workspace.push`)"


def _named(handles: list[str]) -> str:
    more = len(handles) - NAMED_SEATS
    return ", ".join(handles[:NAMED_SEATS]) + (f" and {more} more" if more > 0 else "")
