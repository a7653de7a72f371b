"""Messages reach their routes through nats-py's parser, and large ones are noticed."""

import asyncio

import pytest
from nats.aio.client import Client
from nats.aio.subscription import Subscription

from crewlet.broker.jetstream.wire.nats_client import NatsClient
from crewlet.broker.jetstream.wire.parser import LARGE_BYTES
from crewlet.broker.jetstream.wire.subscription import (
    Deliver,
    NatsMessage,
    Subscriber,
    read_headers,
)


def parsed(deliver: Deliver, *bodies: bytes) -> NatsClient:
    client = NatsClient()
    client._subs[1] = Subscription(client, 1, "a.b", pending_bytes_limit=0)
    client._subs[1]._pending_queue = Subscriber("a.b", deliver)
    data = b"".join(b"MSG a.b 1 %d\r\n%s\r\n" % (len(body), body) for body in bodies)

    async def read() -> None:
        for at in range(0, len(data), 1024):
            await client._ps.parse(data[at : at + 1024])

    asyncio.run(read())
    return client


def test_only_the_reads_of_a_large_message_are_counted() -> None:
    got: list[NatsMessage] = []
    assert parsed(got.append, b"x" * (LARGE_BYTES - 1))._ps.large_reads == 0
    assert parsed(got.append, b"x" * LARGE_BYTES, b"after")._ps.large_reads == LARGE_BYTES // 1024
    assert [len(message.data) for message in got] == [LARGE_BYTES - 1, LARGE_BYTES, 5]


def test_a_receiver_that_raises_does_not_stop_the_parser() -> None:
    got: list[int] = []
    parsed(lambda message: got.append(int(message.data)), b"no number", b"2")
    assert got == [2]


def test_an_invalid_header_line_is_skipped() -> None:
    block = b"NATS/1.0 \r\nnone\r\nA B: c\r\nX: one\r\n\xff: y\r\nX : \t two \xff\r\nY:\r\n\r\n"
    assert dict(read_headers(block)) == {"X": "two \ufffd", "Y": ""}
    assert read_headers(b"") == {} == read_headers(b"NATS/1.0\r\n\r\n")


@pytest.mark.parametrize(
    "block",
    [
        None,
        b"NATS/1.0\r\n\r\n",
        b"NATS/1.0 503\r\n\r\n",
        b"NATS/1.0 404 No Messages\r\n\r\n",
        b"NATS/1.0 409 Exceeded MaxRequestBatch of 10\r\nNats-Pending-Messages: 3\r\n\r\n",
        b"NATS/1.0 100 Idle Heartbeat\r\nNats-Last-Consumer: 10\r\nNats-Last-Stream: 12\r\n\r\n",
        b"NATS/1.0\r\nNats-Msg-Id: a:b \xc3\xbc\r\nNats-Time-Stamp: 2027-01-05T08:00:00Z\r\n\r\n",
    ],
)
def test_headers_are_read_as_nats_py_reads_them(block: bytes | None) -> None:
    ours, theirs = (asyncio.run(kind()._process_headers(block)) for kind in (NatsClient, Client))
    assert ours == theirs
