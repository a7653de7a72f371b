"""Adds to, and takes back from, the outgoing buffer of a NATS connection.

The buffer is a private list of nats-py's client. It survives a reconnect, so what is still in it
would be sent afterwards.
"""

import asyncio
import re
from typing import Final

from nats.aio.client import Client

from actors.ports import Unavailable
from crewlet.broker.jetstream.wire.dial import PENDING_BYTES

HIGH_WATER_BYTES: Final = 64 * 1024
"""Unsent bytes in the socket above which writing waits: asyncio's high-water mark."""


def queue(client: Client, data: bytes) -> None:
    """Append to the buffer, or raise Unavailable if it is full.

    Bytes that have moved on into the transport count against the limit until the socket takes them.
    """
    if client._pending_data_size + (_unsent(client) or 0) + len(data) > PENDING_BYTES:
        raise Unavailable("the buffer of messages for the broker is full")
    client._pending.append(data)
    client._pending_data_size += len(data)


def take_back(client: Client, data: bytes) -> None:
    """Remove these bytes if they are still in the buffer."""
    for at, waiting in enumerate(client._pending):
        if waiting is data:
            del client._pending[at]
            client._pending_data_size -= len(data)
            return


def take_back_all(client: Client, begins: bytes) -> None:
    """Remove every buffered command with this prefix."""
    client._pending = [data for data in client._pending if not data.startswith(begins)]
    client._pending_data_size = sum(map(len, client._pending))


def take_back_verdicts(client: Client, stream: str, consumer: str) -> None:
    """Remove the buffered acks and naks for one consumer.

    One entry of the buffer may hold those of several consumers. Their subjects may have a domain
    and an account before the stream's name.
    """
    names = re.escape(f"{stream}.{consumer}.").encode()
    verdict = re.compile(rb"PUB \$JS\.ACK\.(?:[^. ]+\.[^. ]+\.)?%s.*\r\n.*\r\n" % names)
    client._pending = [
        verdict.sub(b"", data) if data.startswith(b"PUB $JS.ACK.") else data
        for data in client._pending
    ]
    client._pending = [data for data in client._pending if data]
    client._pending_data_size = sum(map(len, client._pending))


def write(client: Client) -> None:
    """Write the whole buffer now, in one step as nats-py's flusher does, so the order is kept."""
    if client._pending_data_size > 0 and client._transport is not None:
        client._transport.write(b"".join(client._pending))
        client._pending = []
        client._pending_data_size = 0


def write_or_wait(client: Client) -> None:
    """Write the buffer without waking a task. If the socket is behind, leave it to nats-py's
    flusher, so that further messages stay in the buffer, where they are counted and can be
    withdrawn."""
    if not client.is_connected or not client._pending:
        return
    if _is_below_high_water(client):
        write(client)
    elif client._flush_queue is not None and client._flush_queue.empty():
        client._flush_queue.put_nowait(asyncio.get_running_loop().create_future())


def _is_below_high_water(client: Client) -> bool:
    unsent = _unsent(client)
    return unsent is not None and unsent < HIGH_WATER_BYTES


def _unsent(client: Client) -> int | None:
    """Bytes in the transport; None without a connection, or for a websocket."""
    writer = getattr(client._transport, "_io_writer", None)
    if writer is None or writer.transport.is_closing():
        return None
    return int(writer.transport.get_write_buffer_size())
