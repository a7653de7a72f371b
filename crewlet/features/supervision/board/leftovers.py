"""Cleans up after stopped work on an item: ends its open tool calls, and commits its edits.

Otherwise the conversation's next turn would make those calls. Nothing is pushed.
"""

from datetime import datetime

from msgspec.structs import replace

from crewlet.agents.calls.session import AgentSession, events_text
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces.checkout import UNFINISHED
from crewlet.framework.feature import Host
from crewlet.turns.context import NodeTurnContext, conversation_in
from crewlet.turns.contract.turn import Conversation, Nak, Turn


async def end_earlier_turn(turn: Turn, context: NodeTurnContext, ended_at: datetime) -> None:
    """End the turn in the conversation log that was waiting when its work was ended.

    Such a turn may have tool calls open, as for an approval. The next turn would make them.
    """
    conversation = Conversation(conversation_identity=conversation_in(turn))
    session = AgentSession(replace(turn, events=(), conversation=conversation).at(context))
    await session.open(events_text, flush=False)
    logged = session.log.state
    if logged.event_ids and logged.start is not None and logged.start.at <= ended_at:
        await session.log.end(None)


async def keep_work(host: Host, turn: Turn, why: str) -> None:
    """Commit the edits of a stopped turn in its checkout. Nothing is pushed."""
    handle = turn.seat.handle
    # A program that has outlived its node may still be editing.
    await host.runs.programs.after_turn(handle, turn.turn_id, Nak(why))
    if (agents := agents_of(turn)) is not None and agents.workspaces is not None:
        await agents.workspaces.commit_edits(turn, f"{UNFINISHED}\n\n{why}.")
