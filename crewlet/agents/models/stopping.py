"""Cancels the wait for a model's answer when its `agent` or `openai` turn is asked to stop."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from crewlet.errors import TurnStopped
from crewlet.turns.context import runs_model
from crewlet.turns.contract.turn import Turn


@asynccontextmanager
async def cancelled_at_stop(turn: Turn) -> AsyncIterator[None]:
    """Cancel the block when the turn is asked to stop, and raise TurnStopped.

    A block that has already ended keeps its result. A user's handler chooses where it stops, so its
    block always runs to the end.
    """
    if not runs_model(turn):
        yield
        return
    turn.checkpoint()
    try:
        async with asyncio.timeout(None) as limit:
            waiting = asyncio.create_task(_expire_at_stop(turn, limit))
            try:
                yield
            finally:
                waiting.cancel()
    except TimeoutError:
        turn.checkpoint()
        raise


async def _expire_at_stop(turn: Turn, limit: asyncio.Timeout) -> None:
    await turn.stopping()
    try:
        turn.checkpoint()  # `stopping` also returns for a turn that the node does not list
    except TurnStopped:
        limit.reschedule(0)
