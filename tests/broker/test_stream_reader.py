"""A listing has every confirmed message, whichever replica answers its direct gets."""

import asyncio
from datetime import UTC, datetime

import pytest

from actors.delivery import Dead
from crewlet import topics
from crewlet.broker.jetstream import names
from tests.broker.real import box, connected, send

pytestmark = [pytest.mark.real, pytest.mark.quick]

BODIES = [b"%d" % number for number in range(12)]

BEHIND = pytest.mark.parametrize("has", [0, 1, 5, 11])


def stay_behind(client, monkeypatch, has):
    """The direct gets of listings end at position `has`."""
    page = client._history.page

    async def stale(stream, pattern, start, most, *limits, **named):
        if stream == names.AGENT:
            return await page(stream, pattern, start, most, *limits, **named)
        everything, _ = await page(stream, pattern, start, 100)
        known = [one for one in everything if one.sequence <= has]
        return known[:most], len(known[most:])

    monkeypatch.setattr(client._history, "page", stale)


async def publish_events(client):
    for number, body in enumerate(BODIES):
        kind = "odd" if number % 2 else "even"
        await client.publish(topics.event(kind), body, message_id=str(number))


@BEHIND
@pytest.mark.parametrize("memory", [True, False])
def test_the_newest_events_are_complete(tmp_path, monkeypatch, has, memory):
    async def play():
        async with connected(tmp_path, memory=memory) as client:
            await publish_events(client)
            stay_behind(client, monkeypatch, has)
            for pattern, matching in (topics.EVENTS, BODIES), (topics.event("even"), BODIES[::2]):
                for most in (1, 2, 5, 100):
                    found = await client.recent(pattern, most)
                    assert [body for _, body in found] == matching[-most:]

    asyncio.run(play())


@BEHIND
def test_the_events_since_a_time_are_complete(tmp_path, monkeypatch, has):
    async def play():
        async with connected(tmp_path) as client:

            async def since(pattern, at):
                return [body async for page in client.retained(pattern, at) for body in page]

            await publish_events(client)
            stored = await client._history.last(names.EVENTS, topics.EVENTS, 100)
            stay_behind(client, monkeypatch, has)
            assert await since(topics.EVENTS, stored[3].at) == BODIES[3:]
            assert await since(topics.event("even"), stored[3].at) == BODIES[4::2]
            assert await since(topics.EVENTS, datetime(2200, 1, 1, tzinfo=UTC)) == []

    asyncio.run(play())


@pytest.mark.certifies(43)
@pytest.mark.parametrize("memory", [True, False])
def test_a_dead_letter_is_listed_once_it_is_settled(tmp_path, monkeypatch, memory):
    async def play():
        async with connected(tmp_path, memory=memory) as client:
            await client.ensure(box())
            attachment = await client.attach(box(), 1)
            stay_behind(client, monkeypatch, 1)
            for body in "abc":
                await send(client, box(), body)
                (one,) = await client.fetch(attachment, 1, 10.0)
                await client.settle([(one, Dead("failed"))])
                assert [letter.body for letter in await client.dead_letters(1)] == [one.body]
            monkeypatch.undo()
            for left in ([b"b", b"a"], [b"a"], []):
                (newest,) = await client.dead_letters(1)
                await client.drop_dead_letter(newest.id)
                assert [letter.body for letter in await client.dead_letters(5)] == left

    asyncio.run(play())
