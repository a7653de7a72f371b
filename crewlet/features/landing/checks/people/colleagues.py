"""Finds the questions that a seat has put to colleagues about a branch, and which are unsettled.

Dev pushes its work, asks QA "Is this right?", and its turn ends. QA's reply starts a further turn
of Dev, and may change the work. So nothing is merged until that turn has answered.

A `Channel` is one such question with its reply. The functions raise StoreUnavailable.
"""

from crewlet.agents.conversation.memory.log_state import LogState
from crewlet.agents.conversation.origins import saved_origin
from crewlet.events.bodies import WorkItem
from crewlet.features.delegation.a2a.channel import Channel
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.lineage.questions import questions_behind
from crewlet.features.landing.checks.machine.landing import Landing, LastTurn
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.context import event_of_log, log_of_event
from crewlet.turns.inquiries.rules import reply_id
from crewlet.turns.messages.cancelled import has_cancelled, is_cancelled_work


async def unsettled_questions(host: Host, landing: Landing) -> list[Channel]:
    """Return the questions that hold the merge: with no reply yet, or with an unread one.

    Closed channels are looked at only if no other holds the merge. A week's worth of them is
    stored, and each can cost a read.
    """
    channels = await _channels_of(host, landing.seat)
    for states in (("open", "answered"), ("closed",)):
        group = (one for one in channels if one.state in states)
        asked = [one for one in group if await _is_about(host, one, landing.last_turn)]
        if found := [one for one in asked if await _is_unsettled(host, landing, one)]:
            return found
    return []


async def missed_reply(host: Host, landing: Landing, log: LogState) -> Channel | None:
    """Return a question whose reply the agent never saw, because the turn for it failed.

    QA replies "Do not merge", the model's provider refuses that text, and the turn is abandoned.
    Dev claims the work in a later turn, from which the text is withheld. So a person must decide.
    """
    later = (turn for turn in log.earlier if turn.at > landing.last_turn.began)
    ids = {id for turn in later for id in turn.event_ids if not log.was_answered(id)}
    ids.difference_update(log.event_ids)
    for channel in await _channels_of(host, landing.seat) if ids else ():
        reply = reply_id(channel.id)
        if reply in ids and await host.ledger.has(landing.seat, reply):  # else it is tried again
            return channel
    return None


async def checkouts_of_task(host: Host, seat: str, task: str) -> set[str]:
    """Return the conversations that name the task's checkouts.

    A Python handler pushes half of a task and asks QA. The turn on QA's reply gets a new
    checkout, which is named after that reply. The task then has both."""
    last_turn = LastTurn(conversation=task)
    asked = [one for one in await _channels_of(host, seat) if await _is_about(host, one, last_turn)]
    return {task, *(log_of_event(reply_id(one.id)) for one in asked)}


async def item_behind(host: Host, task: str) -> WorkItem | None:
    """Return the item to which the task's question goes back, also through other seats.

    Lead works on ENG-1 and asks Dev, which asks Ops. The tasks of Dev and Ops are for ENG-1."""
    async for question in questions_behind(host, task):
        if question.work_item is not None:
            return question.work_item if question.work_item.backend == TRACKER else None
    return None


async def cancelled_asker(host: Host, task: str) -> str:
    """Return the seat whose cancelled task has led to this one, also through other seats, or ''.

    Two records are checked. If the asker is a model, a cancel is noted on the replies that it waits
    for. For other handlers, it is noted only on the task itself.
    """
    async for question in questions_behind(host, task):
        asker, asked_at = question.asker, question.opened_at
        if await has_cancelled(host.store, asker, [reply_id(question.id)], asked_at):
            return asker
        if await is_cancelled_work(host.store, asker, question.work_key, asked_at):
            return asker
    return ""


async def continues(host: Host, seat: str, cause: str, last_turn: LastTurn) -> bool:
    """Whether the channel or suspended turn with the id `cause` belongs to the source's task.

    Dev gets a task by `crewlet send` and asks QA. That channel names no conversation, so only the
    origin that Dev's turn has saved ties it to the task.
    """
    if event_of_log(last_turn.conversation) is None:
        return False
    origin = await saved_origin(host.store, seat, cause)
    return origin is not None and origin.conversation == last_turn.conversation


def came_during(channel: Channel, last_turn: LastTurn) -> bool:
    """Whether the reply is later than the start of the turn that has answered for the branch.

    QA replies while Dev's asking turn still runs its check. That turn has not read the reply."""
    return (channel.reply.at if channel.reply else channel.opened_at) > last_turn.began


async def _channels_of(host: Host, seat: str) -> list[Channel]:
    channels = (stored.channel for stored in await ChannelStore(host.store).all())
    return [one for one in channels if one.asker == seat]


async def _is_about(host: Host, channel: Channel, last_turn: LastTurn) -> bool:
    """Whether the question was asked in the work of this `last_turn`.

    For example, Dev's question on ENG-1 is about the branch of ENG-1, and holds no other.
    """
    if channel.asked_in == last_turn.conversation or channel.turn_id == last_turn.origin.turn_id:
        return True
    return not channel.asked_in and await continues(host, channel.asker, channel.id, last_turn)


async def _is_unsettled(host: Host, landing: Landing, channel: Channel) -> bool:
    """Whether the question has no reply yet, or has one that the agent has yet to read."""
    last_turn = landing.last_turn
    if channel.id in last_turn.abandoned_questions:
        return False
    if channel.state == "open" or came_during(channel, last_turn):
        return True
    if channel.reply is None or not host.is_agent_or_program(landing.seat):
        return False
    # Each reply gets a turn of its own, so an earlier one may wait behind the turn that answered.
    reply = reply_id(channel.id)
    return reply not in last_turn.origin.triggers and not await host.ledger.has(landing.seat, reply)
