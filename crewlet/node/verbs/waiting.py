"""The verb `seat.waiting`: says what each waiting message of a seat waits for."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

from msgspec import Struct

from actors.admin import Caller
from actors.consumer.mailbox import HEAD_STARTS_S
from actors.consumer.seat import INBOX
from actors.delivery import MAX_BATCH, Delivery, Partition, ReceivedMessage
from actors.machines.batching import partitions
from actors.machines.next_turn import in_order, may_start
from actors.ports import ConsumerSpec
from crewlet.broker.queue.decode import event_of
from crewlet.company import Seat
from crewlet.errors import CorruptEvent, CrewletError
from crewlet.features.operation import OfSeat, Rows, Verbs
from crewlet.node.parts import NodeParts
from crewlet.node.seats import active_holds
from crewlet.node.verbs.inspection import TEXT_SHOWN
from crewlet.node.verbs.operation import agent_seat, box_of, consumer
from crewlet.turns.constituent import whatever_of


class WaitingRow(Struct, frozen=True, kw_only=True):
    """A message without a turn. `waits_for` is a sentence, and empty if nothing is in its way.

    `ahead` counts the waiting turns that go first. `working_on` has the seat's conversations.
    """

    event_id: str
    conversation: str
    at: datetime
    sender: str
    text: str
    waits_for: str
    ahead: int
    working_on: list[str]


VERBS: Final = Verbs[NodeParts]()


@VERBS.add(
    "seat.waiting",
    OfSeat,
    where="owner",
    route="GET /seats/{handle}/waiting",
    about="What a seat's oldest 100 messages wait for, in the order of their turns",
    row=WaitingRow,
)
async def waiting(node: NodeParts, args: OfSeat, caller: Caller) -> Rows:
    seat = agent_seat(node, args.handle)
    holds = active_holds(box_of(await consumer(node, seat.handle), INBOX))
    inbox = node.seat_factory.inbox(seat.handle)
    messages = await _messages(node, inbox)
    turns = node.turns.all_of(seat.handle)
    taken = {trigger for turn in turns for trigger in turn.triggers}
    running = partitions(one for one in messages if one.id in taken)
    left = [one for one in messages if one.id not in taken]
    queue = in_order(partitions(left), await _head_starts(inbox, left))
    paced_by = node.seat_factory.pace.waits(seat.handle)
    for place, partition in enumerate(queue):
        rivals = queue[:place]
        if seat.max_concurrent > 1 and partition.letters[0].is_chat:
            rivals = [one for one in rivals if one.letters[0].is_chat]
        cause = _cause(seat, partition, running, holds, paced_by, is_node_full=node.turns.full)
        for message in partition.letters:
            content = whatever_of(event_of(message))
            yield WaitingRow(
                event_id=message.id,
                conversation=message.conversation,
                at=content.timestamp,
                sender=content.sender,
                text=content.body[:TEXT_SHOWN],
                waits_for=f"{cause}; {len(rivals)} ahead" if cause and rivals else cause,
                ahead=len(rivals),
                working_on=[turn.conversation for turn in turns],
            )


def _cause(
    seat: Seat,
    partition: Partition,
    running: Sequence[Partition],
    holds: Sequence[str],
    paced_by: Mapping[str, str],
    *,
    is_node_full: bool,
) -> str:
    if holds:
        return f"{seat.name} takes no messages ({', '.join(holds)})"
    for code, what in paced_by.items():
        if code == "rate" or not partition.letters[0].is_chat:
            return f"{seat.name} waits for {what}"
    if not may_start(partition, running, seat.max_concurrent):
        names = (_name_of(one.letters[0], partition.letters[0]) for one in running)
        return f"{seat.name} is working on {', '.join(dict.fromkeys(names))}"
    return f"the node of {seat.name} runs as many turns as it may" if is_node_full else ""


def _name_of(running: ReceivedMessage, waiting: ReceivedMessage) -> str:
    if not running.conversation:
        return "another task"
    if running.conversation == waiting.conversation:
        return "an earlier message"
    return "a chat" if running.is_chat else running.conversation.split(":", 1)[-1]


async def _messages(node: NodeParts, inbox: ConsumerSpec) -> list[ReceivedMessage]:
    """Read from the broker, because a busy consumer has not fetched the newest messages."""
    messages = []
    for one in await node.broker.peek(inbox.mailbox, MAX_BATCH):
        with suppress(CorruptEvent):
            messages.append(inbox.read(Delivery(inbox.mailbox, one.body, None, one.position, "")))
    return messages


async def _head_starts(
    inbox: ConsumerSpec, messages: Sequence[ReceivedMessage]
) -> Mapping[str, float]:
    if inbox.head_starts is not None and inbox.options().ranked:
        with suppress(CrewletError, TimeoutError):
            async with asyncio.timeout(HEAD_STARTS_S):
                return await inbox.head_starts(messages)
    return {}
