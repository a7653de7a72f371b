"""The record of attempts on real servers, with an owner that does not know that it was replaced."""

import asyncio

import pytest

from actors.delivery import Requeue, Retry
from actors.fleet.lease import Lease
from crewlet.broker.coordination.leases import BucketLeases
from crewlet.broker.jetstream import names
from tests.broker.real import connected, eventually, send, started
from tests.broker.test_undone_deletions import DEV, broker, on_one_and_three

pytestmark = [pytest.mark.real, pytest.mark.certifies(1102)]


async def begin(client, attachment):
    (delivery,) = await client.fetch(attachment, 1, 30.0)
    await client.begin([delivery])
    return delivery


async def recorded(client):
    return [one.deliveries for one in await client._seats.load_attempts(DEV)]


@on_one_and_three
@pytest.mark.parametrize("opens_late", [False, True])
def test_a_former_owner_cannot_change_the_attempts(tmp_path, servers, opens_late):
    async def play():
        async with (
            broker(tmp_path, servers) as (client, _),
            started(client()) as former,
            started(client()) as owner,
        ):
            await former.ensure(DEV)
            await send(former, DEV, "a")
            lost = await former.attach(DEV, 1)
            stale = None if opens_late else await begin(former, lost)
            attachment = await owner.attach(DEV, 2)
            current = await begin(owner, attachment)

            former.say([(stale or await begin(former, lost), Retry(60.0))])
            await former.release(lost)
            assert await recorded(owner) == [current.count]

            await owner.settle([(current, Requeue())])
            await begin(owner, attachment)
            assert await recorded(owner) == [current.count + 1]

    asyncio.run(play())


@on_one_and_three
def test_the_last_of_many_unconfirmed_writes_is_stored(tmp_path, servers):
    async def play():
        async with broker(tmp_path, servers) as (client, _), started(client()) as owner:
            await owner.ensure(DEV)
            await send(owner, DEV, *"abcdefgh")
            for delivery in await owner.fetch(await owner.attach(DEV, 1), 8, 30.0):
                owner.say([(delivery, Retry(60.0))])

            async def has_all():
                return await recorded(owner) == [1] * 8

            await eventually(has_all)

    asyncio.run(play())


def test_an_owner_claims_again_if_the_broker_has_lost_its_claim(tmp_path):
    async def play():
        async with connected(tmp_path) as owner:
            await owner.ensure(DEV)
            await send(owner, DEV, "a")
            delivery = await begin(owner, await owner.attach(DEV, 1))
            await owner._api.call(f"STREAM.PURGE.{names.ATTEMPTS}")
            owner.say([(delivery, Retry(60.0))])
            await eventually(lambda: recorded(owner))

    asyncio.run(play())


def test_attempts_are_recorded_after_the_epochs_have_begun_anew(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            await client.ensure(DEV)
            await send(client, DEV, "a")
            await begin(client, await client.attach(DEV, 7))
            lease = Lease(resource="seat:dev", owner="a", node="a", epoch=1, session=1)
            await BucketLeases(client.store).write(lease)
            await begin(client, await client.attach(DEV, 1))
            assert await recorded(client) == [2]

    asyncio.run(play())
