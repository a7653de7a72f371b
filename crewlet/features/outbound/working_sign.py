"""Shows in a chat that a seat works on its answer. The sign expires if the node dies."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import structlog

from crewlet.agents.threads import CHATS
from crewlet.common.redaction import redacted
from crewlet.company import Company
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.place import Place, place_of, posts_in
from crewlet.features.outbound.poster import Poster
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call

AFTER_S: Final = 1.0
"""A quicker turn makes no request."""

SLACK_EVERY_S: Final = 60.0
"""Slack removes a status after two minutes."""

MATTERMOST_EVERY_S: Final = 4.0
"""By default, Mattermost shows typing for five seconds."""

CLEAR_S: Final = 2.0

log = structlog.get_logger(__name__)


async def with_sign(company: Company, poster: Poster, call: Call, turn: Turn) -> Outcome | Stopped:
    place = place_of(turn.conversation.conversation_identity, turn.events)
    if place is None or place.vendor not in CHATS:
        return await call(turn)
    showing = asyncio.create_task(_show(company, poster, place, turn))
    try:
        return await call(turn)
    finally:
        showing.cancel()
        await asyncio.wait([showing])


async def _show(company: Company, poster: Poster, place: Place, turn: Turn) -> None:
    """Renew the sign until the task is cancelled. After a failure, the turn has no sign."""
    await asyncio.sleep(AFTER_S)
    handle = turn.seat.handle
    try:
        if place.vendor == "slack":
            await _show_status(poster, place, turn)
        elif (seat := company.seat(handle)) is not None:
            await _show_typing(poster, place, handle, seat.account("mattermost_user_id"))
    except PostFailed as failure:
        log.info("working_sign_not_shown", seat=handle, reason=redacted(str(failure)))


async def _show_status(poster: Poster, place: Place, turn: Turn) -> None:
    # A status needs a thread, so outside one it goes to the message itself.
    thread = place.thread or next(reversed(posts_in(turn.events)), "")
    if not thread:
        return
    async with poster.connect(turn.seat.handle, place) as connection:
        from crewlet.features.outbound.slack import set_status  # `connect` has loaded it

        try:
            while True:
                await set_status(connection.api, place.item, thread, "is working...")
                await asyncio.sleep(SLACK_EVERY_S)
        except asyncio.CancelledError:
            with suppress(TimeoutError):
                await asyncio.wait_for(set_status(connection.api, place.item, thread, ""), CLEAR_S)
            raise


async def _show_typing(poster: Poster, place: Place, handle: str, account: str) -> None:
    async with poster.connect(handle, place) as connection:
        from crewlet.features.outbound.mattermost import MattermostThread

        thread = MattermostThread(connection.api, place)
        while True:
            await thread.show_typing(account)
            await asyncio.sleep(MATTERMOST_EVERY_S)
