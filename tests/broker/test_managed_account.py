"""The permissions in docs/reference/broker.md are enough for a user of a managed account."""

import asyncio
import json
import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from actors.delivery import Dead, Mailbox, Requeue
from crewlet.broker.coordination.store import LEASES
from crewlet.broker.jetstream.client import JetStreamBroker
from tests.broker.real import box, emptied, send, shared, started, work
from tests.broker.servers import JETSTREAM, plain_server

GUIDE = Path(__file__).parents[2] / "docs" / "reference" / "broker.md"
SUBJECTS = ["crewlet.>", "dlq.crewlet.>", "_ASK.>", "_INBOX.>", "$KV.>", "$JS.>"]

ACCOUNT = f"""{JETSTREAM}
logfile: "server.log"
accounts {{
  company {{
    jetstream: enabled
    users: [{{
      user: node, password: secret
      permissions: {{ publish: {json.dumps(SUBJECTS)}, subscribe: {json.dumps(SUBJECTS)} }}
    }}]
  }}
}}
"""


def test_the_guide_lists_these_permissions() -> None:
    assert set(SUBJECTS) <= set(re.findall(r"[$\w.]+\.>", GUIDE.read_text()))


@pytest.mark.real
@pytest.mark.certifies(8, 284, 289)
def test_seats_copies_and_deletion_work_with_the_listed_permissions(tmp_path: Path) -> None:
    audit, log = Mailbox(box().topic, "audit"), tmp_path / "server.log"

    async def play() -> None:
        async with plain_server(tmp_path, ACCOUNT) as address:
            client = JetStreamBroker(replace(address, user="node", password="secret"))
            async with started(client):
                for mailbox in (box(), audit, shared()):
                    assert await client.ensure(mailbox)
                await send(client, box(), *"abc")
                await send(client, shared(), "s")
                attachment = await client.attach(box(), 1)
                a, b, c = await client.fetch(attachment, 3, 5.0)
                await client.begin([a])
                await client.settle([(a, Requeue()), (b, Dead("poison")), (c, Requeue())])
                assert await work(client, attachment, 2) == ["a", "c"]
                await emptied(client, box().topic)
                assert await work(client, await client.attach(audit, 0), 3) == ["a", "b", "c"]
                assert await work(client, await client.attach(shared(), 0), 1) == ["s"]
                assert len(await client.dead_letters(5)) == 1
                await client.store.create(LEASES, "seat.dev", b"node")
                assert len(await client.list(">")) == 3
                for mailbox in (box(), audit, shared()):
                    assert await client.delete(mailbox)
                assert await client.list(">") == []
                assert "Violation" not in log.read_text()
                client._connection.send(
                    "unlisted.subject"
                )  # shows that the server enforces the list
                await client._connection.barrier(5.0)
                assert "Violation" in log.read_text()

    asyncio.run(play())
