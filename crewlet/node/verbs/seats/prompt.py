"""The verb `seat.prompt`: the system prompt that the seat's next turn gets."""

from typing import Final

from msgspec import Struct, structs

from actors.admin import Caller, Refused
from crewlet.agents.calls.briefing import system_prompt
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.posting import posts_answer
from crewlet.agents.programs.prompt import role_text
from crewlet.events import types
from crewlet.framework.operation import Rows, Verbs
from crewlet.node.parts import NodeParts
from crewlet.node.verbs.lookups import agent_seat
from crewlet.node.verbs.seats.tools import stand_in
from crewlet.sources.native import TRACKER
from crewlet.turns.context import node_context
from crewlet.turns.contract.tool import ToolsUnavailable
from crewlet.turns.contract.turn import Conversation, Turn, TurnEvent
from crewlet.turns.role import with_role


class OfTurn(Struct, frozen=True, forbid_unknown_fields=True):
    """The turn is for a chat or, with `item`, for an item of the tracker."""

    handle: str
    item: bool = False


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "seat.prompt",
    OfTurn,
    route="GET /seats/{handle}/prompt",
    about="A seat's system prompt",
    where="owner",
    people_only=True,
)
async def prompt(node: NodeParts, args: OfTurn, caller: Caller) -> Rows:
    """The text is empty for a handler that builds its own prompt."""
    turn = stand_in(node, args.handle)
    context = node_context(turn)
    assert context is not None
    turn = with_role(turn, node.company, agent_seat(node, args.handle))
    if args.item:  # the prompt needs only the kind of conversation, so no real item is named
        event = TurnEvent(id="", type=types.TASK_ASSIGNED, timestamp=node.clock.now())
        about = Conversation(conversation_identity=f"{TRACKER}:")
        turn = structs.replace(turn, conversation=about, events=(event,))
    try:
        yield {"handle": args.handle, "text": await _text(node, turn.at(context))}
    except ToolsUnavailable as error:
        raise Refused("tools_unavailable", f"the prompt depends on the tools: {error}") from None


async def _text(node: NodeParts, turn: Turn) -> str:
    """Build the system prompt of a seat with a model or a program. Return '' for others."""
    company = node.company
    handle = turn.seat.handle
    spec = company.handler_of(agent_seat(node, handle))
    posts = posts_answer(company, turn)
    if spec is not None and spec.program:
        has_repo = handle in company.workspaces and bool(company.workspaces[handle].repo)
        return role_text(turn, spec.program.system, posted=posts, workspace=has_repo)
    if spec is not None and spec.agent:
        system = spec.agent.system
        tools = company.models[spec.agent.models[0]].endpoint.tools
    elif spec is not None and spec.openai:
        system = spec.openai.system
        tools = spec.openai.tools
    else:
        return ""
    offered = await AgentSession(turn, stored=False).tools() if tools else ()
    return system_prompt(turn, system, offered, tools=tools)
