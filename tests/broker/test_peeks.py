"""A look into a seat's mailbox costs no request for the messages that wait for their purge."""

from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from actors.machines.mailbox_order import MailboxOrder
from actors.system import run_virtual
from crewlet import topics
from crewlet.broker.jetstream.seats.listing import peek_seat
from crewlet.broker.jetstream.wire.api import StreamMessage
from crewlet.broker.subjects import mailbox_of

STORED = range(2, 202, 2)


async def next_stored(stream, question):
    found = [one for one in STORED if one >= question["seq"]]
    return StreamMessage("", found[0], datetime.now(UTC), b"", {}) if found else None


@pytest.mark.certifies(3008)
@pytest.mark.parametrize(
    ("positions_hold", "found", "reads"), [(True, [194, 198, 200], 5), (False, [2, 4, 6, 8], 4)]
)
def test_a_peek_skips_what_is_settled_unless_the_broker_may_be_restored(
    positions_hold, found, reads
):
    order = MailboxOrder()
    order.scanned(0, STORED[:-1])
    for position in (*STORED[:-4], 196):
        order.done(position)
    mailbox = mailbox_of(topics.inbox("dev"))
    leased = {mailbox: SimpleNamespace(opened=True, order=order)}
    stream = SimpleNamespace(exists=AsyncMock(return_value=True), leased=leased)
    stream.positions_hold = lambda: positions_hold
    stream.rows = SimpleNamespace(load=AsyncMock(return_value=([], 0)))
    api = SimpleNamespace(message=AsyncMock(side_effect=next_stored))

    waiting = run_virtual(lambda: peek_seat(api, stream, mailbox, 4))
    assert [one.position for one in waiting] == found
    assert api.message.call_count == reads
