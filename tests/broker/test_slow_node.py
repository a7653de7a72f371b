"""A node on a slow link gets messages of 8 MiB, each read once, and delays no other node."""

import asyncio
import tracemalloc
from pathlib import Path

import pytest

from actors.consumer.leased_reader import MAX_FETCH_BYTES
from actors.ports import Attachment
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import RECORD_BYTES
from tests.broker.real import box, done, send, started, work
from tests.broker.servers import JETSTREAM, plain_server, proxied

MIB = 2**20

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]


async def _drain(client: JetStreamBroker, attachment: Attachment, number: int) -> None:
    while number:
        some = list(await client.fetch(attachment, 20, 200.0))
        assert all(len(one.body) == RECORD_BYTES and one.count == 1 for one in some)
        client.say(done(some))
        number -= len(some)
        del some


@pytest.mark.certifies(34, 44)
@pytest.mark.parametrize(
    ("seats", "each", "mib_per_s"),
    [(1, 3, 2), (10, 1, 6), (1, 24, 50)],
    ids=["one-seat", "many-seats", "long-backlog"],
)
def test_a_slow_node_works_off_large_messages(
    tmp_path: Path, seats: int, each: int, mib_per_s: int
) -> None:
    """The server has its default limits: it drops a client for which 64 MiB are waiting."""
    boxes, size = [box(f"slow-{number}") for number in range(seats)], seats * each * RECORD_BYTES

    async def play() -> None:
        async with (
            plain_server(tmp_path, JETSTREAM) as address,
            started(JetStreamBroker(address)) as other,
        ):
            for mailbox in (*boxes, box()):
                await other.ensure(mailbox)
            for mailbox in boxes:
                for _ in range(each):
                    await other.publish(mailbox.topic, bytes(RECORD_BYTES), message_id="")
            quick, rounds = await other.attach(box(), 1), 0
            async with proxied(address, mib_per_s * MIB) as (proxy, slow):
                attachments = [await slow.attach(mailbox, 1) for mailbox in boxes]
                tracemalloc.start()
                draining = asyncio.gather(*(_drain(slow, one, each) for one in attachments))
                try:
                    async with asyncio.timeout(200):
                        while not draining.done():
                            await send(other, box(), f"{rounds}")
                            assert await work(other, quick, 1, 2.0) == [f"{rounds}"]
                            rounds += 1
                            await asyncio.wait({draining}, timeout=0.2)
                    await draining
                    kept, peak = tracemalloc.get_traced_memory()
                finally:
                    tracemalloc.stop()
                    draining.cancel()
                assert peak < 2 * MAX_FETCH_BYTES
                assert kept < 3 * RECORD_BYTES, "settled messages wait for a garbage collection"
                # How much passes before the server drops the client depends on the machine's load.
                assert proxy.connections <= 2, "the client was dropped again"
                assert proxy.passed_before < size, "messages were read again before the drop"
                assert proxy.passed - proxy.passed_before < 1.1 * size, "messages were read again"

    asyncio.run(play())
