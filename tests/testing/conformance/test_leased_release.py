"""A node that freezes while it releases a seat, until another has taken that seat."""

import asyncio

import pytest

from actors.delivery import Done, Requeue
from actors.system.virtual import VirtualLoop
from tests.testing.conformance.scripted_log import MAILBOX, ScriptedLog, Storage


async def fetched_by_new_owner(storage):
    node = ScriptedLog(storage)
    node.announce()
    attachment = await node.leased.attach(MAILBOX, epoch=storage.claim + 1)
    deliveries = await node.leased.fetch(attachment, 10, 1.0)
    await node.leased.begin(deliveries)
    return node, attachment, deliveries


def test_a_release_that_waits_for_a_purge_leaves_the_next_owners_attempts():
    async def play():
        storage = Storage()
        storage.publish()
        storage.settled.add(storage.publish())
        storage.faults["remove_fails"] = 1000
        former, attachment, (first, second) = await fetched_by_new_owner(storage)
        await former.leased.settle([(first, Requeue()), (second, Done())])
        releasing = asyncio.create_task(former.leased.release(attachment))
        await asyncio.sleep(1)
        await fetched_by_new_owner(storage)
        assert not releasing.done()
        await releasing
        assert storage.attempts[0].deliveries == 2

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(play())


@pytest.mark.parametrize(("purge_s", "expected"), [(0, 1), (30, 2)])
@pytest.mark.certifies(1102)
def test_the_write_of_attempts_after_a_purge_is_fenced(purge_s, expected):
    async def play():
        storage = Storage()
        storage.publish()
        storage.settled.add(storage.publish())
        former, _, (first, second) = await fetched_by_new_owner(storage)
        remove = former.remove

        async def remove_and_freeze(*args):
            await remove(*args)
            await asyncio.sleep(purge_s)

        former.remove = remove_and_freeze
        await former.leased.settle([(first, Requeue())])
        await former.leased.settle([(second, Done())])
        if purge_s:
            await asyncio.sleep(purge_s / 2)
            await fetched_by_new_owner(storage)
        await asyncio.sleep(60)
        assert [one.deliveries for one in storage.attempts] == [expected]

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(play())
