"""Reads the thread of a chat into which a seat is called."""

from __future__ import annotations

from datetime import UTC, datetime
from itertools import takewhile
from typing import Final

from crewlet.agents.threads import Post, Thread, ThreadUnreadable
from crewlet.company.sections.answers import ACCOUNTS
from crewlet.features.feature import Host
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.place import CHATS, place_of
from crewlet.features.outbound.poster import Poster
from crewlet.features.outbound.thread import Comment
from crewlet.redaction import redacted
from crewlet.turns.contract.turn import Turn

_EVER: Final = datetime.fromtimestamp(0, UTC)


async def earlier_posts(host: Host, poster: Poster, turn: Turn) -> Thread | None:
    """Implements `ReadThread`, with the seat's own token."""
    place = place_of(turn.conversation.conversation_identity, turn.events)
    if place is None or place.vendor not in CHATS or not place.thread:
        return None
    facts = [event.metadata for event in turn.events]
    own = {one.get("ts") or one.get("post_id") for one in facts if not one.get("reaction")}
    # An outgoing webhook of Mattermost does not say whether its post is a reply.
    may_be_a_reply = place.vendor == "mattermost" and poster.can_post(
        turn.seat.handle, place.vendor
    )
    if place.thread in own and not may_be_a_reply:
        return None
    try:
        async with poster.connect(turn.seat.handle, place) as connection:
            from crewlet.features.outbound import mattermost, slack  # `connect` has loaded them

            if place.vendor == "slack":
                found = await slack.SlackThread(connection.api, place).comments(_EVER)
            else:
                found = await mattermost.MattermostThread(connection.api, place).whole()
    except PostFailed as failure:
        raise ThreadUnreadable(redacted(str(failure))) from None
    # A message may be on two pages.
    in_order = sorted({one.id: one for one in found}.values(), key=lambda one: one.at or _EVER)
    earlier = takewhile(lambda one: one.id not in own, in_order)
    return Thread(posts=[_post(host, place.vendor, one) for one in earlier if one.text])


def _post(host: Host, vendor: str, comment: Comment) -> Post:
    account = comment.author[0]
    seat = host.company().by_contact(ACCOUNTS[vendor][0], account)
    return Post(account if seat is None else f"{seat.name} ({account})", comment.at, comment.text)
