"""Lookups on a node that several verbs share."""

from actors.admin import Refused
from actors.messages import BoxState, Description
from actors.node import ROUTER
from crewlet import topics
from crewlet.company import Seat
from crewlet.framework.operation import MAX_QUOTED_CHARS, agent_of
from crewlet.node.parts import NodeParts
from crewlet.node.revisions.roster import RosterEntry
from crewlet.turns.context import NodeTurnContext
from crewlet.turns.running import RunningTurn


def agent_seat(node: NodeParts, handle: str) -> Seat:
    """Return the agent's seat, or raise Refused. Many verbs call it only to check a handle."""
    return agent_of(node.company, handle)


def when_stopped(node: NodeParts, turn: RunningTurn) -> str:
    """Say when a turn that was asked to stop will end."""
    context = node.turns.context_of(turn.turn_id)
    if isinstance(context, NodeTurnContext) and context.runs_model:
        return "now, or after a running tool call"
    return "at its next checkpoint"


async def removed_record(node: NodeParts, handle: str) -> RosterEntry | None:
    """Return the stored record of a former agent's seat. None for a current or unknown one."""
    seat = node.company.seat(handle)
    if (seat is not None and seat.is_agent) or not topics.is_handle(handle):
        return None
    return await node.reconcile.roster.of(handle)


async def consumer(node: NodeParts, name: str) -> Description:
    """Describe the consumer of a seat or the router. Raises Refused if it is not on this node."""
    if name != ROUTER:
        agent_seat(node, name)
    described = await node.runtime.describe(name)
    if described is None:
        raise Refused(
            "not_here",
            f"{node.node_id} does not work {name}; `crewlet consumer ls` lists its "
            "consumers, `crewlet lease ls` the owner of each seat",
        )
    return described


def box_of(described: Description, name: str) -> BoxState:
    """Return one mailbox of a consumer. Raises Refused if it has none of this name."""
    for box in described.boxes:
        if box.box == name:
            return box
    names = ", ".join(box.box for box in described.boxes)
    raise Refused(
        "unknown_box", f"{described.name} has no box {name[:MAX_QUOTED_CHARS]!r}; it has: {names}"
    )
