"""The cleanup of the seats' stream deletes what is settled or has no mailbox, and nothing else.

The stream is a double, so that it can fail in virtual time. tests/broker has a real one.
"""

import asyncio

import pytest

from actors.delivery import Mailbox
from actors.ports import NotLive, Unavailable
from crewlet import topics
from crewlet.broker.jetstream.seats.cleanup import SeatCleanup
from crewlet.broker.jetstream.wire.api import ApiError
from tests.guards.virtual import now, virtual

INBOX = topics.inbox_of("dev")
TOPIC = INBOX.topic
OUTAGES = (Unavailable("no leader"), ApiError(10008, "temporarily unavailable"))


class Stream:
    """Five messages on one topic. A deletion takes a second, and raises the next of `errors`."""

    def __init__(self, *errors, has_mailbox=True, back=()):
        self.stored = {1, 2, 3, 4, 5}
        self.errors = list(errors)
        self.has_mailbox = has_mailbox
        self.back = back

    async def remove_from(self, topic, removal):
        await asyncio.sleep(1)
        if self.errors:
            raise self.errors.pop(0)
        self.stored -= {*range(removal.through + 1), *removal.single}

    async def has_marker(self, mailbox):
        return self.has_mailbox

    async def counts(self, pattern):
        return 5, {TOPIC: len(self.stored)}

    async def returned(self, mailbox):
        return self.back


@virtual
async def test_settled_messages_go_one_by_one():
    cleanup = SeatCleanup(stream := Stream())
    await cleanup.flush(60)
    cleanup.settled(TOPIC, 2)
    await asyncio.sleep(0.5)
    cleanup.settled(TOPIC, 4)
    assert (cleanup.pending(INBOX), cleanup.pending(Mailbox(TOPIC, "audit"))) == (2, 0)
    await cleanup.flush(60)
    assert (stream.stored, cleanup.pending(INBOX)) == ({1, 3, 5}, 0)
    cleanup.settled(TOPIC, 5)
    await cleanup.flush(60)
    assert stream.stored == {1, 3}


@pytest.mark.parametrize(
    ("errors", "is_kept", "seconds"),
    [((), False, 1), (OUTAGES, False, 5), ([NotLive("closed")], True, 1)],
)
@virtual
async def test_a_deletion_is_repeated_with_pauses_until_the_client_closes(errors, is_kept, seconds):
    cleanup = SeatCleanup(stream := Stream(*errors))
    began = now()
    cleanup.settled(TOPIC, 2)
    await cleanup.flush(60)
    assert (2 in stream.stored, now() - began) == (is_kept, pytest.approx(seconds))


@pytest.mark.parametrize(
    ("topic", "has_mailbox", "kept"),
    [(TOPIC, True, {1, 2, 3, 4, 5}), (TOPIC, False, {4, 5}), (f"{TOPIC}.other", True, {4, 5})],
)
@virtual
async def test_messages_stay_if_their_mailbox_exists_by_now(topic, has_mailbox, kept):
    cleanup = SeatCleanup(stream := Stream(has_mailbox=has_mailbox))
    cleanup.unowned(topic, 2)
    await asyncio.sleep(0.5)
    cleanup.unowned(topic, 3)
    await cleanup.flush(60)
    assert stream.stored == kept


@virtual
async def test_no_position_from_before_a_reset_is_deleted():
    cleanup = SeatCleanup(stream := Stream(has_mailbox=False))
    cleanup.unowned(TOPIC, 1)
    cleanup.settled(TOPIC, 2)
    await asyncio.sleep(0.5)
    cleanup.reset([(TOPIC, 3)])
    cleanup.settled(TOPIC, 3)
    await asyncio.sleep(60)
    assert stream.stored == {1, 2, 3, 4, 5}
    cleanup.settled(TOPIC, 3)
    await cleanup.flush(60)
    assert stream.stored == {1, 2, 4, 5}


@virtual
async def test_settled_messages_that_came_back_go_again():
    SeatCleanup(stream := Stream(*OUTAGES, back=(2, 4))).look_for_returned()
    await asyncio.sleep(60)
    assert stream.stored == {1, 3, 5}
