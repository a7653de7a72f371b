"""Finds the log of the task that a turn continues, if that task has no conversation.

A turn on a colleague's reply or on the end of a run then remembers what the earlier turn did.
"""

from crewlet.agents.conversation.origins import origin_of
from crewlet.agents.posting import is_agent_or_program
from crewlet.agents.services import agents_of
from crewlet.broker.coordination.store import Store
from crewlet.turns.context import conversation_in, log_of_event
from crewlet.turns.contract.turn import Turn


async def continued_task(turn: Turn) -> str:
    """Return the log of the task that a model goes on with, or ''. Raises StoreUnavailable.

    It goes on after a colleague's reply or the end of a run. Other handlers begin anew."""
    agents = agents_of(turn)
    if agents is None or not is_agent_or_program(agents.company(), turn):
        return ""
    return await earlier_task(agents.store, turn)


async def earlier_task(store: Store, turn: Turn) -> str:
    """Return the log of the task that has led to this turn, or ''. Raises StoreUnavailable."""
    if conversation_in(turn):
        return ""
    task = (await origin_of(store, turn)).conversation
    return "" if task == log_of_event(turn.events[0].id) else task
