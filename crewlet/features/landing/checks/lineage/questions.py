"""Follows a colleague's task back through the questions that have led to it."""

from collections.abc import AsyncIterator

from crewlet.agents.conversation.origins import saved_origin
from crewlet.events.ids import is_derived, is_named, work_key
from crewlet.features.delegation.a2a.channel import Channel
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.framework.feature import Host
from crewlet.turns.context import event_of_log
from crewlet.turns.inquiries.rules import reply_id, request_id


async def questions_behind(host: Host, log: str) -> AsyncIterator[Channel]:
    """Yield the question that a log's task answers or continues, then the one behind that.

    Lead asks Dev, and Dev asks Ops. For the log of Ops this yields Dev's question, then Lead's.
    Each step finds the message that began the asker's task, and then that message's question."""
    first_message = event_of_log(log)
    if first_message is None or not is_derived(first_message) or is_named(first_message):
        return  # no question began it, so the week's channels need not be read
    # `work_key` identifies the messages of a turn. Each channel has that of the turn that asked.
    by_work_key = {
        work_key([message]): stored.channel
        for stored in await ChannelStore(host.store).all()
        for message in (request_id(stored.channel.id), reply_id(stored.channel.id))
    }
    question = by_work_key.pop(work_key([first_message]), None)
    while question is not None:
        yield question
        question = by_work_key.pop(await _work_key_of_asker(host, question), None)


async def _work_key_of_asker(host: Host, question: Channel) -> str:
    """The `work_key` of the message that began the asker's task; '' in a conversation."""
    origin = await saved_origin(host.store, question.asker, question.id)
    if origin is None:  # a handler without a log saves no origin
        return question.work_key
    first_message = event_of_log(origin.conversation)
    return "" if first_message is None else work_key([first_message])
