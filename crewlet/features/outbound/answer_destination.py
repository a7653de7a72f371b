"""Finds the thread or the item in which a turn's answer is posted, from outside that turn."""

from crewlet.agents.conversation.origins import origin_of
from crewlet.features.outbound.destination import Destination, destination_of, notifications
from crewlet.framework.feature import Host
from crewlet.turns.context import conversation_in
from crewlet.turns.contract.turn import Turn


async def answer_destination(host: Host, turn: Turn) -> Destination | None:
    """None without `answers: post`, or without a destination for posts. Raises StoreUnavailable."""
    handle = turn.seat.handle
    if not host.company().posts_answers(handle):
        return None
    if notifications(turn.events):
        return destination_of(conversation_in(turn), turn.events)
    if (agents := host.agents()) is None:
        return None
    # Most companies never post.
    from crewlet.features.outbound.answers import destination_in, read_log

    conversation = (await origin_of(host.store, turn)).conversation
    return destination_in(await read_log(agents, handle, conversation), conversation, turn)
