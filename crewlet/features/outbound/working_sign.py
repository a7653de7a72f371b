"""Shows in a chat that a seat is working on its answer, as with a typing indicator.

The sign must be renewed, so it goes away by itself if the node dies.
"""

import asyncio
from typing import Final

import structlog

from crewlet.common.redaction import redacted
from crewlet.features.outbound.destination import Destination, destination_of, posts_in
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.poster import Poster
from crewlet.sources.chats import CHATS
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call

SHOW_AFTER_S: Final = 1.0
"""The sign is shown only after this long, so that a quick turn needs no request for it."""

log = structlog.get_logger(__name__)


async def with_sign(poster: Poster, call: Call, turn: Turn) -> Outcome | Stopped:
    """Run the turn, and show the sign meanwhile if the turn is in a chat."""
    destination = destination_of(turn.conversation.conversation_identity, turn.events)
    if destination is None or destination.vendor not in CHATS:
        return await call(turn)
    showing = asyncio.create_task(_show(poster, destination, turn))
    try:
        return await call(turn)
    finally:
        showing.cancel()
        await asyncio.wait([showing])


async def _show(poster: Poster, destination: Destination, turn: Turn) -> None:
    """Renew the sign until the task is cancelled. After a failure, the turn has no sign."""
    await asyncio.sleep(SHOW_AFTER_S)
    handle = turn.seat.handle
    try:
        async with poster.connect(handle, destination) as connection:
            last_post = next(reversed(posts_in(turn.events)), "")
            await connection.chat(destination).show_working(connection.account, last_post)
    except PostFailed as failure:
        log.info("working_sign_not_shown", seat=handle, reason=redacted(str(failure)))
