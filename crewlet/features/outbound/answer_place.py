"""Finds the thread or the item in which a turn's answer is posted, from outside that turn."""

from crewlet.agents.conversation.origins import origin_of
from crewlet.features.outbound.place import Place, notifications, place_of
from crewlet.framework.feature import Host
from crewlet.turns.context import conversation_in
from crewlet.turns.contract.turn import Turn


async def answer_place(host: Host, turn: Turn) -> Place | None:
    """None without `answers: post`, or without a place for posts. Raises StoreUnavailable."""
    handle = turn.seat.handle
    if not host.company().posts_answers(handle):
        return None
    if notifications(turn.events):
        return place_of(conversation_in(turn), turn.events)
    if (agents := host.agents()) is None:
        return None
    from crewlet.features.outbound.answers import place_in, read_log  # most companies never post

    conversation = (await origin_of(host.store, turn)).conversation
    return place_in(await read_log(agents, handle, conversation), conversation, turn)
