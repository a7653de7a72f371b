"""The connection against a scripted server, for cases that a real server cannot produce on
demand."""

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator

import pytest

from actors.ports import Unavailable
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.dial import PENDING_BYTES, Address
from crewlet.broker.jetstream.wire.subscription import NatsMessage
from tests.broker.real import until

pytestmark = pytest.mark.real

INFO = b'INFO {"version": "2.15.1", "max_payload": 9000000, "headers": true}\r\n'


class Scripted:
    """A server that completes the handshake and answers PINGs. `received` holds what all clients
    wrote afterwards. It stops reading while `reading` is cleared."""

    def __init__(self) -> None:
        self.received = bytearray()
        self.connections: list[asyncio.StreamWriter] = []
        self.reading = asyncio.Event()
        self.reading.set()
        self.answers_pings = True

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(INFO)
        await reader.readuntil(b"PING\r\n")
        writer.write(b"PONG\r\n")
        if not self.connections:  # at its first connect, the client waits for the account's limits
            await reader.readuntil(b"PING\r\n")
            writer.write(b"PONG\r\n")
        self.connections.append(writer)
        while True:
            await self.reading.wait()
            data = await reader.read(1 << 20)
            if not data:
                return
            self.received += data
            if self.answers_pings:
                writer.write(b"PONG\r\n" * data.count(b"PING\r\n"))

    def say(self, data: bytes) -> None:
        self.connections[-1].write(data)

    async def break_off(self) -> None:
        self.connections[-1].close()
        await self.connections[-1].wait_closed()


@contextlib.asynccontextmanager
async def scripted() -> AsyncIterator[tuple[Scripted, NatsConnection]]:
    script = Scripted()
    server = await asyncio.start_server(script.serve, "127.0.0.1", 0, limit=1 << 16)
    port = server.sockets[0].getsockname()[1]
    connection = NatsConnection(Address((f"nats://127.0.0.1:{port}",)))
    await connection.open(5)
    try:
        yield script, connection
    finally:
        script.reading.set()
        await connection.close()
        server.close()


def _bodies(number: int) -> list[bytes]:
    return [b"%04d" % at for at in range(number)]


def test_a_message_cut_by_a_lost_connection_is_discarded() -> None:
    async def play() -> None:
        async with scripted() as (script, connection):
            delivered: list[bytes] = []
            subscriber = connection.add_subscriber(
                "a.b", lambda message: delivered.append(message.data)
            )
            await until(lambda: b"SUB a.b" in script.received)
            script.say(
                b"MSG a.b %d 4\r\n0000\r\nMSG a.b %d 400\r\nbro" % (subscriber.sid, subscriber.sid)
            )
            await until(lambda: delivered)
            await script.break_off()
            await until(lambda: len(script.connections) == 2 and connection.connected)
            await until(lambda: script.received.count(b"SUB a.b") == 2)
            script.say(b"MSG a.b %d 4\r\n0001\r\n" % subscriber.sid)
            await until(lambda: len(delivered) == 2)
            assert delivered == [b"0000", b"0001"]

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_barrier_ends_after_all_earlier_messages_are_delivered() -> None:
    async def play() -> None:
        async with scripted() as (script, connection):
            delivered: list[bytes] = []
            subscriber = connection.add_subscriber(
                "a.b", lambda message: delivered.append(message.data)
            )
            await until(lambda: b"SUB a.b" in script.received)
            script.answers_pings = False
            connection.send("c.d", b"before")
            barrier = asyncio.create_task(connection.barrier(10))
            await until(lambda: b"PING" in script.received)
            assert script.received.index(b"before") < script.received.index(b"PING")
            wanted = _bodies(500)
            data = b"".join(b"MSG a.b %d 4\r\n%s\r\n" % (subscriber.sid, body) for body in wanted)
            seen: list[int] = []
            barrier.add_done_callback(lambda _: seen.append(len(delivered)))
            for piece in (data[:700], data[700:] + b"PO", b"NG\r\n"):
                script.say(piece)
                await asyncio.sleep(0.01)
            assert await barrier and seen == [500] and delivered == wanted

    asyncio.run(asyncio.wait_for(play(), 30))


def test_immediate_and_delayed_sends_keep_their_order() -> None:
    async def play() -> None:
        async with scripted() as (script, connection):
            wanted = _bodies(300)
            for at, body in enumerate(wanted):
                if at % 3 == 0:
                    connection.send_soon([("a.b", body)])
                elif at % 3 == 1:
                    connection.send("a.b", body)
                else:
                    assert connection._client is not None
                    await connection._client.publish("a.b", body)  # through nats-py's own flusher
                if at % 7 == 0:
                    await asyncio.sleep(0)
            connection.send_soon([("a.b", b"last")])
            await until(lambda: b"last" in script.received)
            sent = [bytes(line) for line in script.received.split(b"\r\n") if line[:2].isdigit()]
            assert sent == wanted

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.field("L18")
@pytest.mark.parametrize("barriers", [False, True])
def test_the_buffer_behind_a_stalled_socket_is_bounded(barriers: bool) -> None:
    mebibyte = b"x" * (1 << 20)

    async def play() -> None:
        async with scripted() as (script, connection):
            script.reading.clear()
            sent = 0
            with pytest.raises(Unavailable, match="buffer of messages"):
                while sent < 2 * PENDING_BYTES // len(mebibyte):
                    connection.send("a.b", b"%04d" % sent + mebibyte)
                    sent += 1
                    if barriers:  # each moves the buffer into the transport
                        await connection.barrier(0)
                    await asyncio.sleep(0)
            client = connection._client
            assert client is not None and client._transport is not None
            buffered = client._transport._io_writer.transport.get_write_buffer_size()
            assert client._pending_data_size + buffered <= PENDING_BYTES
            script.reading.set()
            # By length first: searching all that arrived at every poll starves the reader.
            await until(lambda: len(script.received) > sent * len(mebibyte))
            await until(lambda: script.received.count(b"PUB a.b") == sent)
            heads = re.findall(rb"\r\n(\d{4})xx", script.received)
            assert heads == [b"%04d" % at for at in range(sent)]

    asyncio.run(asyncio.wait_for(play(), 60))


def test_a_message_withdrawn_while_disconnected_is_never_sent() -> None:
    async def play() -> None:
        async with scripted() as (script, connection):
            await script.break_off()
            await until(lambda: not connection.connected)
            connection.send("a.b", b"first")
            connection.forget(connection.send("a.b", b"regretted"))
            connection.send("a.b", b"last")
            await until(lambda: b"last" in script.received)
            assert b"first" in script.received and b"regretted" not in script.received

    asyncio.run(asyncio.wait_for(play(), 30))


@pytest.mark.field("LB4")
@pytest.mark.parametrize("prefix", ["$JS.ACK", "$JS.ACK._.ACCOUNT"])
def test_only_the_verdicts_of_an_abandoned_consumer_are_withdrawn(prefix: str) -> None:
    def ack(consumer: str, sequence: int) -> tuple[str, bytes]:
        return f"{prefix}.S.{consumer}.1.{sequence}.1.0.0", b"+ACK"

    async def play() -> None:
        async with scripted() as (script, connection):
            await script.break_off()
            await until(lambda: not connection.connected)
            connection.send_soon([ack("gone", 1), ack("kept", 2)])
            connection.send_soon([ack("kept", 3), ack("gone", 4)])
            connection.send(*ack("gone", 5), reply="a.reply")
            connection.send("a.b", b"last")
            connection.forget_verdicts("S", "gone")
            await until(lambda: b"last" in script.received)
            assert b"gone" not in script.received and script.received.count(b"+ACK") == 2

    asyncio.run(asyncio.wait_for(play(), 30))


def test_a_frame_that_only_nats_py_parses_is_delivered() -> None:
    async def play() -> None:
        async with scripted() as (script, connection):
            delivered: list[NatsMessage] = []
            subscriber = connection.add_subscriber("a.b", delivered.append)
            await until(lambda: b"SUB a.b" in script.received)
            head = b"NATS/1.0\r\nA: b\r\n\r\n"
            script.say(b"HMSG  a.b\t%d c.d  %d %d\r\n" % (subscriber.sid, len(head), len(head) + 4))
            script.say(head + b"body\r\n")
            await until(lambda: delivered)
            assert delivered == [NatsMessage("a.b", "c.d", b"body", {"A": "b"})]

    asyncio.run(asyncio.wait_for(play(), 30))
