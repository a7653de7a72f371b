"""Puts a task into a seat's inbox, for `Node.send` and `crewlet send`."""

from __future__ import annotations

import re
from typing import Final

from msgspec import UNSET

from crewlet import topics
from crewlet.broker.queue import Published
from crewlet.broker.queue.decode import CONVERSATION_IDENTITY, PARTITION_KEY
from crewlet.errors import NodeRefused
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TaskAssigned
from crewlet.node.core import NodeCore
from crewlet.node.ingress import check_storage

CHAT: Final = "chat:"

NAME: Final = r"^[\w:.@-]*(?!\n)$"
MAX_NAME: Final = 200
"""The form and the length of a conversation's name."""


async def send_task(
    core: NodeCore,
    handle: str,
    text: str,
    *,
    sender: str,
    within_s: float,
    conversation: str = "",
    by_machine: bool = False,
) -> Published:
    """Return once the task is stored. `Node.send` lists the errors.

    A conversation always starts with `chat:`, so a task cannot pose as part of a vendor's."""
    seat = core.company.seat(handle)
    if seat is None or not seat.is_agent:
        known = ", ".join(s.handle for s in core.company.agents()[:20])
        what = "a human seat, which runs no turns" if seat else "not a seat of this company"
        raise NodeRefused(f"{handle!r} is {what}; agent seats: {known}")
    if len(conversation) > MAX_NAME or not re.match(NAME, conversation):
        raise NodeRefused(f"a conversation's name has up to {MAX_NAME} letters, digits and _:.@-")
    check_storage(core.trouble())
    key = CHAT + conversation.removeprefix(CHAT)
    place = {PARTITION_KEY: key, CONVERSATION_IDENTITY: key} if conversation else {}
    event = Event.new(
        types.TASK_ASSIGNED,
        at=core.clock.now(),
        trace=Trace.below_current(),
        source=sender,
        payload={"recipient_handle": handle, **place},
        body=TaskAssigned(handle=handle, text=text, sender=sender, by_machine=by_machine or UNSET),
    )
    return await core.queue.publish(topics.inbox(handle), event, within_s=within_s)
