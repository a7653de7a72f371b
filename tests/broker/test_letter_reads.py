"""Dead letters are counted and listed without their bodies, on each broker and in any number."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

from actors.delivery import Delivery
from crewlet import topics
from crewlet.broker import dead_letter_reads
from crewlet.broker.dead_letter_reads import Counts, LetterCursor, cursor_of, head_of
from crewlet.broker.jetstream import dead_letters, header_reader, stream_reader
from crewlet.events import encode
from tests.broker.real import connected
from tests.inbound.inbound_bench import event

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(3154)]

DEV, OPS = topics.inbox_of("dev"), topics.inbox_of("ops")


async def after(client, place):
    return [letter.id async for letter in dead_letter_reads.letters_after(client, place)]


def test_heads_and_counts_agree_with_the_letters_and_load_no_body(tmp_path, monkeypatch):
    monkeypatch.setattr(header_reader, "PAGE_SIZE", 4)

    async def play():
        async with connected(tmp_path) as client:
            assert await dead_letter_reads.count_letters(client) == Counts()
            assert await dead_letter_reads.letter_heads(client) == []
            assert await dead_letter_reads.last_letter(client) is None
            for number, mailbox in enumerate([OPS, topics.inbound(), *[DEV] * 20], 1):
                body = encode(event(f"é{number}")) + b" " * 100_000 if number % 5 else b"no event"
                await client._dead_letters.store(Delivery(mailbox, body, 1, number, ""), "broken")
            for id in range(8, 18):
                await client.drop_dead_letter(str(id))
            letters = await client.dead_letters(99)
            heads = [head_of(letter) for letter in letters]

            monkeypatch.setattr(stream_reader, "MAX_MESSAGES_PER_REPLY", 3)
            received = client._connection._client.stats
            before = received["in_bytes"]
            for limit in (1, 6, 12, 99):
                assert await dead_letter_reads.letter_heads(client, limit) == heads[:limit]
            assert await dead_letter_reads.letter_heads(client, 1, OPS.topic) == heads[-1:]
            assert await dead_letter_reads.letter_heads(client, 1, topics.inbox("qa")) == []
            counts = await dead_letter_reads.count_letters(client)
            assert counts == Counts({"ops": 1, "": 1, "dev": 10}, letters[-1].at)
            assert await dead_letter_reads.last_letter(client) == cursor_of(letters[0])
            assert 0 < received["in_bytes"] - before < 100_000
            info = await client._api.call("STREAM.INFO.CREWLET_DLQ")
            assert info["state"]["consumer_count"] == 0

            ids = [letter.id for letter in reversed(letters)]
            assert await after(client, None) == ids
            assert await after(client, cursor_of(letters[2])) == ids[-2:]
            assert await after(client, cursor_of(letters[0])) == []
            assert await after(client, LetterCursor(999, letters[2].at)) == ids[-2:], "a new stream"
            later = datetime.now(UTC) + timedelta(days=1)
            assert await after(client, LetterCursor(20, later)) == ids[-2:], (
                "a clock that was set back"
            )

            monkeypatch.setattr(dead_letters, "EVENT_BYTES", 0)
            await client._dead_letters.store(Delivery(DEV, encode(event("e")), 1, 99, ""), "old")
            (head,) = await dead_letter_reads.letter_heads(client, 1)
            assert head.event.id == "e"

    asyncio.run(asyncio.wait_for(play(), 60))
