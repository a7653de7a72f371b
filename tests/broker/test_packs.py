"""Packs of events on real servers. The right values are the lists that the tests have published."""

import asyncio
import random
from datetime import UTC, datetime

import nats
import pytest

from actors.delivery import Mailbox
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.packs import erasure, format, reader
from crewlet.broker.jetstream.stream_reader import PAGE_SIZE
from crewlet.broker.subjects import matches
from crewlet.events.ids import LocalId, derived_id, new_id
from tests.broker.cluster import answered
from tests.broker.real import connected, frozen, serving, started, until, work
from tests.broker.test_undone_deletions import broker, on_one_and_three

pytestmark = pytest.mark.real

STARTED, COMPLETED, DELIVERY, ACTED = format.TOPICS
OTHER = topics.event("seat_paused")
PATTERNS = (topics.EVENTS, "crewlet.events.*", STARTED, COMPLETED, ACTED, OTHER)
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)


async def having(client, text):
    """Return the stored messages with this text, also packs that no reader would take."""
    pages = client._history.since(names.EVENTS, ">", 1)
    return [one async for page in pages for one in page if text in one.body]


async def ready(client):
    """Wait until the client knows that the stream has no consumer, as a busy one does."""
    await until(client._packs._consumers.are_absent)


async def burst(client, events, ids=None):
    """Publish at once. The first event goes alone, and the others wait for it."""
    await ready(client)
    ids = ids or [new_id() for _ in events]
    sends = (client.publish(*one, message_id=id) for one, id in zip(events, ids, strict=True))
    return await asyncio.gather(*sends)


async def fill(client, rounds, seed=1):
    """Store packs and single events in turn, and return them in their order."""
    rng = random.Random(seed)
    sent = []
    for _ in range(rounds):
        kinds = rng.choices((STARTED, COMPLETED), k=rng.randint(1, 12))
        kinds += [ACTED] if rng.random() < 0.1 else []
        for events in (kinds, [OTHER] if rng.random() < 0.3 else []):
            events = [(kind, b"<event %d>" % at) for at, kind in enumerate(events, len(sent))]
            await burst(client, events)
            sent += events
    return sent


async def messages(client):
    return (await client._api.call(f"STREAM.INFO.{names.EVENTS}"))["state"]["messages"]


async def positions(client):
    return {body: at async for page in client.events_after(0) for at, body in page}


async def assert_reads(client, expected):
    for pattern in PATTERNS:
        wanted = [one for one in expected if matches(pattern, one[0])]
        for most in (1, 7, 60, 10_000):
            assert await client.recent(pattern, most) == wanted[-most:], (pattern, most)
        found = [body async for page in client.retained(pattern, LONG_AGO) for body in page]
        assert found == [body for _, body in wanted], pattern
    places = await positions(client)
    assert list(places) == [body for _, body in expected]
    assert list(places.values()) == sorted(set(places.values()))
    for skipped, at in list(enumerate(places.values(), 1))[::17]:
        later = [body async for page in client.events_after(at) for _, body in page]
        assert later == list(places)[skipped:]


@pytest.mark.quick
@pytest.mark.certifies(3900, 3901)
def test_events_that_wait_share_a_write_and_subscribers_get_each_on_its_subject(tmp_path):
    async def play():
        async with serving(tmp_path) as real, started(real.client()) as client:
            address = real.server.address
            plain = await nats.connect(
                list(address.servers), user=address.user, password=address.password
            )
            heard = await plain.subscribe(topics.EVENTS)
            await plain.flush()
            events = [(format.TOPICS[at % 4], b"%d" % at) for at in range(40)]
            await burst(client, events)
            assert await messages(client) == 2
            await burst(client, [(OTHER, b"last")])
            got = [await heard.next_msg(30) for _ in range(41)]
            assert [(one.subject, one.data) for one in got] == [*events, (OTHER, b"last")]
            await plain.close()

    asyncio.run(play())


@on_one_and_three
@pytest.mark.certifies(3900, 3902)
def test_readers_get_the_same_order_after_erasures_and_a_kill(tmp_path, servers, monkeypatch):
    monkeypatch.setattr("crewlet.broker.jetstream.stream_reader.PAGE_SIZE", 5)
    monkeypatch.setattr(reader, "PAGE_SIZE", 5)

    async def play():
        async with broker(tmp_path, servers) as (new_client, kill), started(new_client()) as client:
            events = await fill(client, 30)
            assert await messages(client) < len(events) / 2
            await assert_reads(client, events)
            rng = random.Random(2)
            for share in (0.1, 0.5):
                places = await positions(client)
                erased = {body for body in places if rng.random() < share}
                await client.erase_events([places[body] for body in erased])
                events = [one for one in events if one[1] not in erased]
                await assert_reads(client, events)
            await kill()
            await answered(lambda: assert_reads(client, events))

    asyncio.run(play())


@pytest.mark.certifies(3902)
def test_an_erased_event_leaves_the_stream_and_its_neighbours_expire_on_time(tmp_path):
    async def play():
        async with connected(tmp_path, memory=False) as client:
            texts = [b"first", b"kept", b"secret-one", b"secret-two", b"also kept"]
            await burst(client, [(STARTED, text) for text in texts])
            places = await positions(client)
            for text in (b"secret-one", b"secret-two"):
                await client.erase_events([places[text]])
                assert await having(client, text) == []
            assert list(await positions(client)) == [b"first", b"kept", b"also kept"]
            rest = await reader.next_remainder(client._api, 2, 1)
            assert 720 * 3600 - 300 < int(rest.headers["Nats-TTL"]) <= 720 * 3600

            await client.erase_events(list(places.values()))
            assert await messages(client) == 0

    asyncio.run(play())


@pytest.mark.certifies(3902)
@pytest.mark.parametrize("earlier", [False, True])
def test_an_erasure_that_dies_after_storing_the_rest_is_found_again(tmp_path, monkeypatch, earlier):
    async def play():
        async with serving(tmp_path) as real:
            async with started(real.client()) as client:
                texts = [b"first", b"kept", b"earlier", b"secret", b"also kept"]
                await burst(client, [(STARTED, text) for text in texts])
                places = await positions(client)
                if earlier:
                    await client.erase_events([places.pop(b"earlier")])
                with monkeypatch.context() as patch, pytest.raises(ZeroDivisionError):
                    patch.setattr(erasure, "reached", lambda name: 1 / 0)
                    await client.erase_events([places[b"secret"]])
            await real.restart()
            async with started(real.client()) as client:
                assert await positions(client) == places
                await client.erase_events([places.pop(b"secret")])
                assert await positions(client) == places
                assert await messages(client) == 2
                assert await having(client, b"secret") == []

    asyncio.run(play())


@pytest.mark.certifies(3902)
def test_a_read_that_overlaps_an_erasure_misses_no_other_event(tmp_path, monkeypatch):
    monkeypatch.setattr("crewlet.broker.jetstream.stream_reader.PAGE_SIZE", 3)

    async def play():
        async with connected(tmp_path) as client:
            events = await fill(client, 20)
            places = await positions(client)
            erased = list(places)[60::5]
            pages = client.retained(topics.EVENTS, LONG_AGO)
            found = list(await anext(pages))
            await client.erase_events([places[body] for body in erased])
            found += [body async for page in pages for body in page]
            assert found == [body for _, body in events if body not in erased]

    asyncio.run(play())


def test_a_read_from_a_time_has_the_rests_of_later_packs_only(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            await burst(client, [(STARTED, b"a%d" % at) for at in range(4)])
            since = datetime.now(UTC)
            await burst(client, [(STARTED, b"b%d" % at) for at in range(4)])
            places = await positions(client)
            await client.erase_events([places[one] for one in (b"a1", b"b0", b"b1")])
            assert [page async for page in client.retained(STARTED, since)] == [[b"b2", b"b3"]]

    asyncio.run(play())


@pytest.mark.certifies(3901)
def test_a_mailbox_on_a_topic_of_events_gets_each_event(tmp_path):
    async def play():
        async with serving(tmp_path) as real, started(real.client()) as node:
            async with started(real.client()) as program:
                await ready(node)
                mailbox = Mailbox(COMPLETED, "probe_of_a_user")
                await program.ensure(mailbox)
                texts = []
                for round_ in range(3):
                    some = [f"{round_}.{at}" for at in range(10)]
                    sends = (node.publish(COMPLETED, t.encode(), message_id=new_id()) for t in some)
                    await asyncio.gather(*sends)
                    texts += some
                assert await work(program, await program.attach(mailbox, 0), 30) == texts

    asyncio.run(play())


@pytest.mark.certifies(3900)
def test_an_event_that_is_published_again_is_stored_once(tmp_path, monkeypatch):
    """After a success, after a cancel, and after a write whose answer was lost."""

    async def play():
        async with connected(tmp_path) as client:
            events = [(COMPLETED, b"%d" % at) for at in range(15)]
            ids = [new_id() for _ in events]
            await burst(client, events[:5], ids[:5])

            cancelled = asyncio.ensure_future(burst(client, events[5:10], ids[5:10]))
            while not client._packs._queue:
                await asyncio.sleep(0)
            cancelled.cancel()
            await burst(client, events[5:10], ids[5:10])

            post_pack = client._posting.post_pack

            async def unanswered(*arguments):
                await post_pack(*arguments)
                raise Unavailable("no answer")

            with monkeypatch.context() as patch, pytest.raises(Unavailable):
                patch.setattr(client._posting, "post_pack", unanswered)
                await burst(client, events[10:], ids[10:])

            receipts = await burst(client, events[::-1], ids[::-1])
            assert all(one.duplicate for one in receipts)
            assert await client.recent(COMPLETED, 100) == events

    asyncio.run(play())


def test_an_id_that_another_process_may_repeat_is_left_to_the_server(tmp_path):
    async def play():
        async with serving(tmp_path) as real, started(real.client()) as one:
            async with started(real.client()) as other:
                events = [(DELIVERY, b"%d" % at) for at in range(5)]
                ids = [derived_id(at) for at in range(5)]
                await burst(one, events, ids)
                assert all(receipt.duplicate for receipt in await burst(other, events, ids))

                ids = [LocalId(derived_id("local", at % 4)) for at in range(5)]
                receipts = await burst(one, events, [ids[0], ids[1], ids[2], ids[3], ids[2]])
                assert [receipt.duplicate for receipt in receipts] == [False] * 4 + [True]
                assert await messages(one) == 5 + 2

    asyncio.run(play())


@pytest.mark.certifies(3900)
def test_no_event_is_confirmed_before_the_server_has_its_pack(tmp_path):
    async def play():
        async with serving(tmp_path) as real, started(real.client()) as client:
            await ready(client)
            async with frozen(real.server):
                client._packs._consumers._absent_until = float("inf")
                sends = [client.publish(STARTED, b"x", message_id=new_id()) for _ in range(9)]
                results = await asyncio.gather(*sends, return_exceptions=True)
            assert [isinstance(one, Unavailable) for one in results] == [True] * 9

    asyncio.run(play())


def test_packs_are_bounded_and_a_large_event_goes_alone(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            small = [(STARTED, b"%d" % at) for at in range(2 * PAGE_SIZE)]
            await burst(client, small)
            assert await messages(client) == 1 + 4
            await burst(client, [(ACTED, b"x" * 16_000)] * 41)
            assert await messages(client) == 5 + 1 + 3
            await burst(client, [(COMPLETED, b"x" * 17_000)] * 3)
            assert await messages(client) == 9 + 3
            assert await client.recent(STARTED, 10_000) == small

    asyncio.run(play())


def test_a_damaged_pack_hides_no_other_event(tmp_path):
    async def play():
        async with connected(tmp_path) as client:
            await client._api.ask(format.subject_of({STARTED}), b"\xc1 damaged")
            await burst(client, events := [(STARTED, b"%d" % at) for at in range(3)])
            assert await client.recent(STARTED, 10) == events

    asyncio.run(play())
