"""Finds the conversations whose checkouts must stay, because work in them will go on."""

from crewlet.errors import StoreUnavailable
from crewlet.turns.running import TurnRegistry
from crewlet.turns.runs.runs import Runs


async def conversations_in_use(turns: TurnRegistry, runs: Runs, handle: str) -> set[str]:
    """Return the conversations of the seat's turns, runs and approvals.

    The set contains '' if any conversation may be in use.
    """
    try:
        waiting = {run.origin.conversation_identity for run in await runs.all(handle)}
    except StoreUnavailable:
        return {""}
    return waiting | {turn.conversation for turn in turns.all_of(handle)}
