"""Lists and peeks into seats' own mailboxes, whichever node owns them."""

import asyncio
from collections.abc import Container, Sequence
from typing import Final

from actors.delivery import Mailbox
from actors.ports import MailboxState
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.seats.stream import SeatStream, marked
from crewlet.broker.jetstream.stream_reader import peek_from
from crewlet.broker.jetstream.wire.api import CALL_TIMEOUT_S, Api
from crewlet.broker.port import Waiting
from crewlet.broker.subjects import mailbox_of

MAX_CONCURRENT_REQUESTS: Final = 64


async def list_seats(
    stream: SeatStream, pattern: str, leave_out: Container[Mailbox]
) -> list[MailboxState]:
    """Return the state of each seat's mailbox that matches `pattern`, except those in `leave_out`.

    It takes two requests, and up to two more for each mailbox of another node that holds messages.
    """
    # A marker, the message that says that a mailbox exists, has one more segment than the topic.
    last_segment = "" if pattern.endswith(">") else ".*"
    (_, markers), (_, counts) = await asyncio.gather(
        stream.counts(f"{topics.EXISTS_PREFIX}{pattern}{last_segment}"), stream.counts(pattern)
    )
    states = []
    filled = []
    for subject in markers:
        mailbox = mailbox_of(marked(subject, topics.EXISTS_PREFIX)[0])
        if mailbox is None or topics.exists_marker(mailbox) != subject or mailbox in leave_out:
            continue
        if mailbox.topic in counts:
            filled.append(mailbox)
        else:
            states.append(MailboxState(mailbox, waiting=0, in_flight=0))
    for start in range(0, len(filled), MAX_CONCURRENT_REQUESTS):
        some = filled[start : start + MAX_CONCURRENT_REQUESTS]
        states += await asyncio.gather(*(_state(stream, one, counts[one.topic]) for one in some))
    return states


async def peek_seat(
    api: Api, stream: SeatStream, mailbox: Mailbox, most: int, after: int = 0
) -> Sequence[Waiting]:
    """The oldest `most` messages above the position `after` that are not settled."""
    if most <= 0 or not await stream.exists(mailbox):
        return []
    if (box := stream.leased.get(mailbox)) is not None and box.opened and stream.positions_hold():
        tried = box.order.tried
        settled = box.order.settled
        if removal := box.order.removal():
            after = max(after, removal.through)  # they wait for their purge, and each costs a read
    else:
        attempts, _ = await stream.rows.load(mailbox)
        tried = frozenset(one.position for one in attempts)
        settled = frozenset()
    return await peek_from(api, names.AGENT, mailbox.topic, after + 1, most, tried, settled)


async def _state(stream: SeatStream, mailbox: Mailbox, stored: int) -> MailboxState:
    """Return how many of the `stored` messages wait, and how many are in flight.

    For another node's mailbox, a message counts as in flight if it has a recorded attempt.
    """
    if (box := stream.leased.get(mailbox)) is not None and box.opened:
        return box.state(stored)
    attempts, _ = await stream.rows.load(mailbox)
    tried = [one.position for one in attempts]
    if tried:  # the record may still name messages that have been deleted since
        oldest = await stream.read(mailbox, 0, 1, leader=False, wait_s=CALL_TIMEOUT_S)
        tried = [one for one in tried if oldest and one >= oldest[0].position]
    in_flight = min(stored, len(tried))
    return MailboxState(mailbox, waiting=stored - in_flight, in_flight=in_flight)
