"""Gives a turn its workspace, and its processes their sandbox."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import Struct

from crewlet.company.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked
from crewlet.turn import Turn

if TYPE_CHECKING:
    from crewlet.agents.services import AgentServices


class Workspace(Struct, frozen=True, kw_only=True):
    """An open checkout. `env` has the variables that its processes need, such as the git token.

    `readable` and `writable` are the paths that git needs in a sandbox.
    """

    path: Path
    branch: str
    env: Mapping[str, str]
    readable: tuple[Path, ...] = ()
    writable: tuple[Path, ...] = ()

    def __repr__(self) -> str:
        return f"Workspace({str(self.path)!r}, {self.branch!r})"


def spec_of(turn: Turn) -> WorkspaceSpec | None:
    agents = _agents_of(turn)
    return None if agents is None else agents.company().workspaces.get(turn.seat.handle)


def open_workspace(turn: Turn) -> Workspace | None:
    """Return the workspace that `workspace_for` has opened for this turn, if any."""
    return turn.__dict__.get("workspace")


@asynccontextmanager
async def workspace_for(turn: Turn) -> AsyncIterator[Workspace | None]:
    """Open the turn's workspace; None if its seat has none. Blocks may be nested.

    Raises SeatBlocked if the repository cannot be fetched.
    """
    agents, spec = _agents_of(turn), spec_of(turn)
    if agents is None or spec is None or not spec.repo or open_workspace(turn) is not None:
        yield open_workspace(turn)
        return
    if agents.workspaces is None:
        raise SeatBlocked("a workspace needs a data folder", fix="start the node with `admin=True`")
    async with agents.workspaces.open(turn, spec) as workspace:
        turn.__dict__["workspace"] = workspace
        try:
            yield workspace
        finally:
            del turn.__dict__["workspace"]


def sandboxed(
    argv: Sequence[str],
    *,
    writable: Iterable[Path],
    readable: Iterable[Path] = (),
    turn: Turn | None = None,
) -> list[str]:
    """Return the command line that runs `argv` with only `writable` and a private /tmp writable.

    With `turn`, its open workspace is writable too, the node's data folder and admin socket are
    hidden, and the seat's `sandbox` key applies. Raises SeatBlocked if that cannot be obeyed.
    """
    from actors.admin.unix_socket import socket_candidates
    from crewlet.workspaces.sandbox import confined

    writable, readable, hidden, spec = list(writable), list(readable), [], None
    if turn is not None:
        agents, spec = _agents_of(turn), spec_of(turn)
        if (workspace := open_workspace(turn)) is not None:
            writable += workspace.writable
            readable += workspace.readable
        if agents is not None and agents.data is not None:
            hidden = [agents.data, *(path.parent for path in socket_candidates(agents.data))]
        if agents is not None and agents.workspaces is not None:
            readable.append(agents.workspaces.folder)
    mode = (spec or WorkspaceSpec()).sandbox
    return confined(argv, mode=mode, writable=writable, readable=readable, hidden=hidden)


def _agents_of(turn: Turn) -> AgentServices | None:
    # Not `node_context`: crewlet.turns imports the handlers, which import this module.
    return getattr(turn.desk, "agents", None)
