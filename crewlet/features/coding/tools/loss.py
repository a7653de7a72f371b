"""Remembers for all attempts of a turn that a power cut has taken its edits."""

from typing import TYPE_CHECKING, Final

from crewlet.agents.turn_workspace import open_workspace
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.agents.conversation.memory.conversation_log import ConversationLog

NOTE: Final = "loss"


def loss_in(turn: Turn, log: ConversationLog) -> str:
    """Return the sentences about this turn's latest loss, or ''."""
    if (workspace := open_workspace(turn)) is not None and workspace.loss:
        return workspace.loss
    start, _, loss = log.note(NOTE).partition(" ")
    return loss if start == str(log.start) else ""


async def keep_loss(turn: Turn) -> None:
    """Note the workspace's loss in the conversation's log, for later attempts of the turn.

    The workspace knows of it for one attempt only, which an outage of the model may end.
    """
    from crewlet.agents.calls.session import agent_session  # most handlers never need it

    if (workspace := open_workspace(turn)) is not None and workspace.loss:
        log = (await agent_session(turn)).log
        await log.set_note(NOTE, f"{log.start} {workspace.loss}")
