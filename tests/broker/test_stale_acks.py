"""A killed server can keep a pending ack of a deleted message, which `reclaim` acknowledges.

A running server cannot be brought into this state, because deleting a message also deletes its
pending ack. The test therefore raises the count in the server's answer by one, and checks that the
stored messages survive."""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from actors.delivery import Done, Mailbox
from tests.broker.real import connected, shared

pytestmark = pytest.mark.real


@pytest.mark.certifies(42)
def test_acking_deleted_messages_leaves_the_stored_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def play() -> None:
        async with connected(tmp_path) as client:
            await client.ensure(shared())
            for text in ("worked", "held", "held too", "waits"):
                await client.publish(shared().topic, text.encode(), message_id=text)
            attachment = await client.attach(shared(), 1)
            worked, *held = await client.fetch(attachment, 3, 10.0)
            await client.settle([(worked, Done())])
            await client.release(attachment)
            real_info = client._mailboxes.info

            async def one_more(mailbox: Mailbox) -> dict[str, Any] | None:
                info = await real_info(mailbox)
                return info and {**info, "num_ack_pending": info["num_ack_pending"] + 1}

            with monkeypatch.context() as patch:
                patch.setattr(client._mailboxes, "info", one_more)
                assert await client.reclaim(shared()) == len(held)
            again = await client.attach(shared(), 2)
            deliveries = await client.fetch(again, 5, 10.0)
            assert [d.body for d in deliveries] == [b"held", b"held too", b"waits"]
            assert [d.count for d in deliveries] == [2, 2, 1]

    asyncio.run(asyncio.wait_for(play(), 30))
