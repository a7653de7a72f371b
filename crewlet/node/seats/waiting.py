"""Says what each waiting message of a seat waits for.

The messages that would start one turn together wait for the same thing.
"""

import asyncio
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final, Protocol

from msgspec import Struct

from actors.consumer.mailbox import HEAD_STARTS_S
from actors.consumer.seat import INBOX
from actors.delivery import MAX_BATCH, Delivery, Partition, ReceivedMessage
from actors.machines.batching import partitions
from actors.machines.next_turn import in_order, may_start
from actors.ports import ConsumerSpec
from actors.runtime import SeatRuntime
from crewlet.broker.port import CompanyBroker
from crewlet.broker.queue.decode import event_of
from crewlet.company import Company, Seat
from crewlet.errors import CorruptEvent, CrewletError
from crewlet.node.erasure.service import Erasures
from crewlet.node.seats.factory import SeatFactory
from crewlet.node.seats.listing import active_holds
from crewlet.turns.messages.constituent import lenient_constituent_of
from crewlet.turns.running import TurnRegistry

MAX_TEXT_CHARS: Final = 2_000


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


class SeatHere(Protocol):
    """The parts of the node that has the seat."""

    @property
    def broker(self) -> CompanyBroker: ...
    @property
    def company(self) -> Company: ...
    @property
    def erasures(self) -> Erasures: ...
    @property
    def runtime(self) -> SeatRuntime: ...
    @property
    def seat_factory(self) -> SeatFactory: ...
    @property
    def turns(self) -> TurnRegistry: ...


async def waits_of(node: SeatHere, handle: str) -> dict[str, str]:
    """Return what each of the oldest messages waits for, by its id.

    The key '' has the reason for all later messages.
    """
    seat = node.company.seat(handle)
    if seat is None or not seat.is_agent:
        return {"": f"{handle} was removed from the company"}
    described = await node.runtime.describe(handle)
    boxes = [box for box in (described.boxes if described else ()) if box.box == INBOX]
    holds = [hold for box in boxes for hold in active_holds(box)]
    waits = {row.event_id: row.waits_for async for row in waiting_rows(node, seat, holds)}
    later = _held_text(seat, holds) if holds else f"{seat.name} takes earlier messages first"
    return waits | {"": later}


async def waiting_rows(
    node: SeatHere, seat: Seat, holds: Sequence[str]
) -> AsyncGenerator[WaitingRow]:
    """Yield the seat's oldest messages that have no turn, in the order of their turns."""
    inbox = node.seat_factory.inbox(seat.handle)
    messages = await _waiting_messages(node, inbox)
    turns = node.turns.all_of(seat.handle)
    running_ids = {trigger for turn in turns for trigger in turn.triggers}
    running = partitions(one for one in messages if one.id in running_ids)
    waiting = [one for one in messages if one.id not in running_ids]
    queue = in_order(partitions(waiting), await _head_starts(inbox, waiting))
    paced_by = node.seat_factory.pace.waits(seat.handle)
    for index, partition in enumerate(queue):
        ahead = queue[:index]
        # If the seat runs several turns at once, a chat waits only for other chats.
        if seat.max_concurrent > 1 and partition.messages[0].is_chat:
            ahead = [one for one in ahead if one.messages[0].is_chat]
        cause = _cause(seat, partition, running, holds, paced_by, is_node_full=node.turns.full)
        erasure = node.erasures.holding(seat.handle, partition.messages)
        if erasure is not None and set(holds) <= {"deferred"}:  # an erasure defers messages too
            cause, ahead = f"{seat.name} waits for {erasure.title}", []
        for message in partition.messages:
            content = lenient_constituent_of(event_of(message))
            yield WaitingRow(
                event_id=message.id,
                conversation=message.conversation,
                at=content.timestamp,
                sender=content.sender,
                text=content.body[:MAX_TEXT_CHARS],
                waits_for=f"{cause}; {len(ahead)} ahead" if cause and ahead else cause,
                ahead=len(ahead),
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
    """Say why the partition's turn does not start, or return '' if nothing is in its way.

    `paced_by` has the limits of the seat's pace that apply now. Only `rate` holds a chat up.
    """
    if holds:
        return _held_text(seat, holds)
    for code, what in paced_by.items():
        if code == "rate" or not partition.messages[0].is_chat:
            return f"{seat.name} waits for {what}"
    if not may_start(partition, running, seat.max_concurrent):
        names = (_name_of(one.messages[0], partition.messages[0]) for one in running)
        return f"{seat.name} is working on {', '.join(dict.fromkeys(names))}"
    return f"the node of {seat.name} runs as many turns as it may" if is_node_full else ""


def _held_text(seat: Seat, holds: Sequence[str]) -> str:
    return f"{seat.name} takes no messages ({', '.join(holds)})"


def _name_of(running: ReceivedMessage, waiting: ReceivedMessage) -> str:
    """Name the running turn's conversation, as seen from a waiting message."""
    if not running.conversation:
        return "another task"
    if running.conversation == waiting.conversation:
        return "an earlier message"
    return "a chat" if running.is_chat else running.conversation.split(":", 1)[-1]


async def _waiting_messages(node: SeatHere, inbox: ConsumerSpec) -> list[ReceivedMessage]:
    """Read the oldest waiting messages from the broker.

    A busy consumer has not fetched the newest ones, so it cannot be asked.
    """
    messages = []
    for one in await node.broker.peek(inbox.mailbox, MAX_BATCH):
        with suppress(CorruptEvent):
            messages.append(inbox.read(Delivery(inbox.mailbox, one.body, None, one.position, "")))
    return messages


async def _head_starts(
    inbox: ConsumerSpec, messages: Sequence[ReceivedMessage]
) -> Mapping[str, float]:
    """Return the head starts by which the inbox orders its turns, or {} if none are known."""
    if inbox.head_starts is not None and inbox.options().ranked:
        with suppress(CrewletError, TimeoutError):
            async with asyncio.timeout(HEAD_STARTS_S):
                return await inbox.head_starts(messages)
    return {}
