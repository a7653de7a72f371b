"""When the inboxes of one node are purged."""

import asyncio
from collections import Counter

from actors.consumer.leased_remover import PURGES_A_ROUND
from actors.delivery import Done
from actors.system import run_virtual
from crewlet import topics
from crewlet.broker.memory import MemoryBroker

SEATS = PURGES_A_ROUND - 1


def test_a_few_seats_that_are_busy_together_purge_once_a_second_at_different_moments():
    times = []

    async def work(client, mailbox):
        await client.ensure(mailbox)
        attachment = await client.attach(mailbox, 1)
        for number in range(15):
            await client.publish(mailbox.topic, b"", message_id=f"{mailbox.topic}.{number}")
            client.say([(one, Done()) for one in await client.fetch(attachment, 1, 1.0)])
            await asyncio.sleep(0.2)

    async def main():
        loop = asyncio.get_running_loop()
        began = loop.time()

        async def remove(mailbox, removal):
            times.append(loop.time() - began)

        client = MemoryBroker().client("a")
        client.seat_log.remove = remove
        await client.start()
        await asyncio.gather(*(work(client, topics.inbox_of(f"s{n}")) for n in range(SEATS)))
        await client.stop()

    run_virtual(main)
    by_moment = Counter(round(time, 2) for time in times if 1.5 <= time < 2.5)
    assert by_moment.total() == SEATS
    assert max(by_moment.values()) <= 2
