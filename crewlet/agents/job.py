"""`Job` describes a turn, or a check outside any turn, to the sandbox and its gateway.

Both kinds of work run commands in the same way, so those parts need no `Turn`.
"""

import asyncio
from collections.abc import Awaitable, Callable

from msgspec import Struct

from actors.fleet.lease import Fence
from crewlet.agents.services import AgentServices, agents_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.turns.context import fence_of
from crewlet.turns.contract.attempt_state import SandboxGateway
from crewlet.turns.contract.turn import SeatView, Turn, state_of
from crewlet.turns.contract.workspace import Workspace


async def _never() -> None:
    await asyncio.Event().wait()


class Job(Struct, frozen=True, kw_only=True):
    """Work that a node does for a seat: a turn, or a check outside any turn.

    - `agents` is None outside a node, and `fence` is None without a lease.
    - `is_trusted` says that only insiders have asked for the work. It may then read the packages
      that the seat has cached.
    - `workspace` and `gateway` are those that its processes get.
    - `checkpoint` raises TurnStopped after a stop, and `stopping` waits for one.
    """

    agents: AgentServices | None
    seat: SeatView
    id: str
    traceparent: str = ""
    fence: Fence | None = None
    is_trusted: bool = False
    workspace: Workspace | None = None
    gateway: SandboxGateway | None = None
    checkpoint: Callable[[], None] = lambda: None
    stopping: Callable[[], Awaitable[None]] = _never

    @property
    def spec(self) -> WorkspaceSpec:
        specs = {} if self.agents is None else self.agents.company().workspaces
        return specs.get(self.seat.handle) or WorkspaceSpec()

    @property
    def variables(self) -> dict[str, str]:
        """The variables that name the job to each of its processes."""
        traced = {"TRACEPARENT": self.traceparent} if self.traceparent else {}
        return {"CREWLET_TURN_ID": self.id, "CREWLET_SEAT": self.seat.handle, **traced}


def job_of(turn: Turn | Job, *, is_trusted: bool = False) -> Job:
    """Return a turn's job, with the workspace and the gateway that are open now."""
    if isinstance(turn, Job):
        return turn
    state = state_of(turn)
    return Job(
        agents=agents_of(turn),
        seat=turn.seat,
        id=turn.turn_id,
        traceparent=turn.traceparent,
        fence=fence_of(turn),
        is_trusted=is_trusted,
        workspace=state.workspace,
        gateway=state.gateway,
        checkpoint=turn.checkpoint,
        stopping=turn.stopping,
    )
