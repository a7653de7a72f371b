"""A listing of a stream's headers reads each page, and ends if messages went meanwhile."""

from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from actors.ports import Unavailable
from crewlet.broker.dead_letter_reads import event_head
from crewlet.broker.jetstream.dead_letters import EVENT, GROUP, TOPIC, DeadLetters
from crewlet.broker.jetstream.header_reader import PAGE_SIZE, SIZE, HeaderReader
from crewlet.broker.jetstream.wire.api import StreamMessage
from crewlet.broker.jetstream.wire.silences import Silences
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from tests.guards.virtual import virtual


@pytest.mark.parametrize(
    ("counted", "pages"),
    [
        (PAGE_SIZE + 1, [PAGE_SIZE, 1]),
        (PAGE_SIZE + 5, [PAGE_SIZE, 2]),
        (PAGE_SIZE, [PAGE_SIZE]),
        (3, [0]),
        (0, []),
    ],
)
@virtual
async def test_the_read_ends_at_the_count_or_at_a_short_page(counted, pages):
    reader = HeaderReader(SimpleNamespace(call=AsyncMock(return_value={"num_pending": counted})))
    reader._page = AsyncMock(side_effect=[[object()] * size for size in pages])
    assert len(await reader.read("STREAM", "subject.>", 1)) == sum(pages)


def reader_of_one_message(unrouted_pulls):
    """A cluster answers so many pulls with "no responders" before it knows the new consumer."""
    delivery = NatsMessage("subject.a", "$JS.ACK.STREAM.headers.1.7.1.0.0", b"")
    end, no_responders = (NatsMessage("inbox", "", b"", {"Status": one}) for one in ("404", "503"))
    connection = Mock(silences=Silences(lambda: True))

    def answer(subject, body, inbox):
        _, deliver = connection.add_subscriber.call_args.args
        is_routed = connection.send.call_count > unrouted_pulls
        for message in (delivery, end) if is_routed else (no_responders,):
            deliver(message)

    connection.send.side_effect = answer
    call = AsyncMock(return_value={"num_pending": 1})
    return HeaderReader(SimpleNamespace(call=call, connection=connection))


@pytest.mark.certifies(4400)
@pytest.mark.parametrize("unrouted_pulls", [0, 1, 5])
@virtual
async def test_a_pull_that_overtakes_the_route_to_its_consumer_is_repeated(unrouted_pulls):
    found = await reader_of_one_message(unrouted_pulls).read("STREAM", "subject.>", 1)
    assert [(one.subject, one.sequence) for one in found] == [("subject.a", 7)]


@pytest.mark.certifies(4400)
@virtual
async def test_a_consumer_that_never_answers_is_an_error_and_no_empty_list():
    with pytest.raises(Unavailable, match="STREAM"):
        await reader_of_one_message(10_000).read("STREAM", "subject.>", 1)


@pytest.mark.certifies(4425)
@pytest.mark.parametrize("on_replica", [0, 1, 2, 3])
@virtual
async def test_a_listing_has_the_dead_letters_that_a_lagging_replica_lacks(on_replica):
    at, event = datetime(2027, 1, 1, tzinfo=UTC), msgspec.json.encode(event_head(b"{}")).decode()
    headers = {TOPIC: "topic", GROUP: "group", EVENT: event}

    async def from_leader(stream, question):
        return StreamMessage("subject", question["seq"], at, b"{}", headers)

    state = {"messages": 3, "first_seq": 1, "last_seq": 3}
    api = SimpleNamespace(call=AsyncMock(return_value={"state": state}), message=from_leader)
    letters = DeadLetters(api, history=None)
    found = [StreamMessage("subject", one, at, b"", headers | {SIZE: "2"}) for one in (1, 2, 3)]
    letters._headers.read = AsyncMock(return_value=found[:on_replica])
    listed = [(one.id, one.size) for one in await letters.heads(10, "")]
    assert listed == [("3", 2), ("2", 2), ("1", 2)]
