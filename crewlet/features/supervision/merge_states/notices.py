"""Tells a person in a chat or on a forge which merges their message has held or freed.

The text has only keys and fixed words. A notice that cannot be posted is dropped, because the board
and the request to merge say the same.
"""

from datetime import datetime

from crewlet.events import Event
from crewlet.features.approvals.grammar import why_no_automerge
from crewlet.features.approvals.names import own_names_in
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.outbound import Poster
from crewlet.features.supervision.merge_states.service import MergeStateService
from crewlet.features.work.tracker.queries import start_of
from crewlet.framework.feature import Host
from crewlet.inbound import acts
from crewlet.sources import Notification
from crewlet.sources.native import TRACKER, Delivery
from crewlet.storage.statelog.operation_id import derived_op_id


async def in_chat(
    host: Host, states: MergeStateService, seat: str, event: Event, message: acts.Act
) -> None:
    """Reply to a person's message, which `event` brings to the seat."""
    notification = event.value("notification", Notification, None)
    poster = host.find(Poster)
    if (
        notification is None
        or poster is None
        or not poster.can_post(seat, notification.conversation_identity)
    ):
        return
    # Each seat that the message wakes has an event of its own, and all have its time.
    sent = (message.person, event.timestamp)
    text = await states.effect_of_act(lambda act: (act.by, act.at) == sent, message.said)
    if why := why_no_automerge(
        message.said, own_names_in(event, message.said, host.company(), seat)
    ):
        text = f"That has not set automerge: {why}. {text}".strip()
    if text:
        conversation, partition = notification.conversation_identity, notification.partition_key
        await poster.post(seat, conversation, text, key=f"effect {event.id}", partition=partition)


async def on_forge(host: Host, states: MergeStateService, delivery: Delivery) -> None:
    """Reply on the item to a post that was copied from a forge. The forge gets that reply.

    Raises LogRefusal and Rejected.
    """
    position = start_of(delivery.position)
    times: list[datetime] = []

    def is_the_post(act: Act) -> bool:
        if is_copy := act.position == position and bool(act.thread):
            times.append(act.at)
        return is_copy

    if text := await states.effect_of_act(is_the_post):
        change = delivery.changes[0]
        seat = str(change.metadata.get("assignee", ""))
        writer = ItemWriter(host.state_logs, seat, "automerge", outsider=False)
        op_id = derived_op_id(times[0], delivery.position, step="effect")
        await writer.comment(op_id, key=change.conversation.removeprefix(f"{TRACKER}:"), text=text)
