"""Reads the earlier posts of a chat thread, for an agent that is called into it."""

from datetime import UTC, datetime
from typing import Final

from crewlet.agents.trust.threads import Post, Thread, ThreadUnreadable
from crewlet.common.redaction import redacted
from crewlet.company.sections.answers import ACCOUNTS
from crewlet.features.outbound.destination import destination_of, posts_in
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.poster import Poster
from crewlet.features.outbound.thread import Comment
from crewlet.framework.feature import Host
from crewlet.sources.chats import CHATS
from crewlet.turns.contract.turn import Turn

_EVER: Final = datetime.fromtimestamp(0, UTC)
_NO_TEXT: Final = "[a post without text]"


async def earlier_posts(host: Host, poster: Poster, turn: Turn) -> Thread | None:
    """Return the thread's posts before the turn's last message, without the turn's own.

    Return None if the turn is not in a chat. It reads with the seat's own token, and raises
    ThreadUnreadable. Implements `ReadThread`.
    """
    destination = destination_of(turn.conversation.conversation_identity, turn.events)
    if destination is None or destination.vendor not in CHATS:
        return None
    delivered = posts_in(turn.events)
    last = delivered[-1] if delivered else ""
    can_read = poster.can_post(turn.seat.handle, destination.vendor)
    may_be_a_reply = CHATS[destination.vendor].hides_replies and can_read
    # No earlier posts exist outside a thread, or if the turn's message is the thread's first. Some
    # chats do not say that a message is a reply, so there the thread is read anyway.
    if not destination.thread or (delivered == [destination.thread] and not may_be_a_reply):
        return Thread(last=last)
    try:
        async with poster.connect(turn.seat.handle, destination) as connection:
            found = await connection.chat(destination).whole()
    except PostFailed as failure:
        raise ThreadUnreadable(redacted(str(failure))) from None
    # A message may be on two pages.
    in_order = sorted({one.id: one for one in found}.values(), key=lambda one: one.at or _EVER)
    ids = [one.id for one in in_order]
    if last in ids:  # a later post comes as a message, or with the next turn
        in_order = in_order[: ids.index(last)]
    posts = [
        Post(
            _author(host, destination.vendor, one),
            one.at,
            one.shown or _NO_TEXT,
            one.id,
            connection.is_own(one),
        )
        for one in in_order
        if one.id not in delivered
    ]
    return Thread(posts=posts, last=last or (ids[-1] if ids else ""))


def _author(host: Host, vendor: str, comment: Comment) -> str:
    account = comment.author[0]
    seat = host.company().by_contact(ACCOUNTS[vendor][0], account)
    return account if seat is None else f"{seat.name} ({account})"
