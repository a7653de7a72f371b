"""Builds the events of a channel, which is one question from a seat to another and its reply.

`request` and `message` go to the two seats' inboxes. The others are entries for the event log. Ids
derive from the channel id, so a repeated publish is a duplicate (docs/internals/adr/0006).
"""

from datetime import datetime

from msgspec import UNSET

from crewlet.events import Event, types
from crewlet.events.bodies import (
    A2AChannelClosed,
    A2AChannelOpened,
    A2AMessage,
    A2AMessageSent,
    A2ARequest,
)
from crewlet.events.bodies.tasks import continuing
from crewlet.events.ids import derived_id
from crewlet.features.delegation.a2a.channel import Channel
from crewlet.turns.inquiries.rules import reply_id, request_id


def opened(channel: Channel) -> Event:
    asker, target = channel.participants
    body = A2AChannelOpened(
        channel_id=channel.id,
        agent_role=asker,
        requester=asker,
        target=target,
        turn_id=channel.turn_id,
        work_key=channel.work_key,
        summary=f"{asker} opened a channel to {target}",
    )
    return Event.new(
        types.A2A_CHANNEL_OPENED,
        id=derived_id(channel.id, "opened"),
        at=channel.opened_at,
        trace=channel.trace,  # the parent of the channel's other events
        body=body,
    )


def asked(channel: Channel) -> Event:
    """The log event for the question."""
    return _sent(channel, channel.asker, channel.target, channel.brief, 1, channel.opened_at)


def answered(channel: Channel) -> Event:
    """The log event for the answer."""
    reply = channel.reply
    assert reply is not None and reply.by
    return _sent(channel, reply.by, channel.asker, reply.text, 2, reply.at)


def _sent(
    channel: Channel, sender: str, recipient: str, text: str, number: int, at: datetime
) -> Event:
    """Return the log event for a message. `number` is 1 for the question and 2 for the answer."""
    turn = channel if channel.reply is None else channel.reply
    body = A2AMessageSent(
        channel_id=channel.id,
        agent_role=sender,
        sender=sender,
        recipient=recipient,
        text=text,
        turn_id=turn.turn_id,
        work_key=turn.work_key,
        summary=f"{sender} {'asked' if number == 1 else 'answered'} {recipient}",
    )
    return Event.new(
        types.A2A_MESSAGE_SENT,
        id=derived_id(channel.id, "sent", number),
        at=at,
        trace=turn.trace.child(),
        body=body,
    )


def request(channel: Channel) -> Event:
    """The question for the target's inbox. It has no conversation, so it is never merged."""
    body = A2ARequest(
        channel_id=channel.id,
        sender=channel.asker,
        recipient=channel.target,
        text=channel.brief,
        work_item=channel.work_item or UNSET,
        for_chat=channel.for_chat or UNSET,
        outsider=channel.outsider or UNSET,
        root=channel.root or UNSET,
    )
    return Event.new(
        types.A2A_REQUEST,
        id=request_id(channel.id),
        at=channel.opened_at,
        trace=channel.trace.child(),
        source=channel.asker,
        payload={"recipient_handle": channel.target},
        body=body,
        delegation_depth=channel.depth,
        delegation_chain=channel.chain,
        parent_turn_id=channel.turn_id,
    )


def message(channel: Channel) -> Event:
    """The reply for the asker's inbox, with the delegation depth of the question."""
    reply = channel.reply
    assert reply is not None
    body = A2AMessage(
        channel_id=channel.id,
        recipient=channel.asker,
        target=channel.target,
        text=reply.text,
        sender=reply.by,
        question=channel.brief,
        asked_in=channel.asked_in,
        failed=not reply.by,
        work_item=channel.work_item or UNSET,
        for_chat=channel.for_chat or UNSET,
        outsider=channel.outsider or UNSET,
        root=channel.root or UNSET,
    )
    return Event.new(
        types.A2A_MESSAGE,
        id=reply_id(channel.id),
        at=reply.at,
        trace=reply.trace.child(),
        source=reply.by or "system",
        payload={"recipient_handle": channel.asker, **continuing(channel.tasks)},
        body=body,
        delegation_depth=channel.depth,
        delegation_chain=(*channel.chain, channel.target),
        parent_turn_id=reply.turn_id,
    )


def closed(channel: Channel) -> Event:
    """The closing event, with the times from the record. It names a turn only if one answered."""
    reply = channel.reply
    closed_at = channel.closed_at
    assert closed_at is not None
    turn_id, work_key = (reply.turn_id, reply.work_key) if reply else ("", "")
    body = A2AChannelClosed(
        channel_id=channel.id,
        participants=channel.participants,
        messages=channel.count,
        opened_at=channel.opened_at,
        closed_at=closed_at,
        duration_s=channel.duration_s,
        summary=f"{channel.closed_by or 'system'} closed A2A channel",
        agent_role=channel.closed_by,
        closed_by=channel.closed_by,
        turn_id=turn_id,
        work_key=work_key,
        reason=channel.reason,
    )
    return Event.new(
        types.A2A_CHANNEL_CLOSED,
        id=derived_id(channel.id, "closed"),
        at=closed_at,
        trace=(channel.reply or channel).trace.child(),
        body=body,
    )
