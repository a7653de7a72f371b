"""A failed message joins its conversation's next turn, wherever in the inbox it waits."""

import msgspec
import pytest

from actors.delivery import Ack, Partition, Retry
from crewlet import topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.queue.decode import CONVERSATION_IDENTITY, PARTITION_KEY, read
from crewlet.turns.failed_messages import FailedMessages
from tests.guards.virtual import virtual

INBOX = topics.inbox_of("dev")


@pytest.mark.certifies(886)
@virtual
async def test_a_failed_message_is_found_behind_another_conversations_backlog():
    client = MemoryBroker().client("n1")
    await client.start()
    await client.ensure(INBOX)
    attachment = await client.attach(INBOX, 1)
    attachment.box.skip({"big"}, read)

    async def send(id, conversation):
        payload = dict.fromkeys((CONVERSATION_IDENTITY, PARTITION_KEY), conversation)
        event = {"id": id, "type": "note", "timestamp": "2030-01-01T00:00:00Z", "payload": payload}
        await client.publish(INBOX.topic, msgspec.json.encode(event), message_id=id)

    async def run(partition):
        return Ack(" ".join(message.id for message in partition.messages))

    for number in range(150):
        await send(f"big{number}", "big")
    await send("deploy", "small")
    (failed,) = await client.fetch(attachment, 10, 1)
    await client.settle([(failed, Retry(300))])
    await send("stop", "small")
    (newer,) = await client.fetch(attachment, 10, 1)
    outcome = await FailedMessages(client, run).run(Partition("small", (read(newer),)))
    assert outcome == Ack("deploy stop")
    await client.stop()
