"""The start of a reflect turn costs a synced write only if there is a function to run."""

import asyncio

import pytest

from actors.consumer.leased_mailbox import LeasedMailbox
from actors.delivery import Mailbox
from crewlet import Node, topics
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from tests.broker.real import until

pytestmark = pytest.mark.real

COMPANY = "name: T\nroles: [{name: Dev, handle: dev}]\n"


async def nothing(_):
    return None


@pytest.mark.parametrize("reflect", [None, nothing])
def test_a_reflect_turn_is_counted_only_with_a_reflect_function(reflect, tmp_path, monkeypatch):
    begun, settled = [], []
    begin, apply = LeasedMailbox.begin, LeasedMailbox.apply

    def noted_begin(box, positions):
        begun.append(box.mailbox.topic)
        return begin(box, positions)

    def noted_apply(box, *verdict):
        settled.append(box.mailbox.topic)
        apply(box, *verdict)

    monkeypatch.setattr(LeasedMailbox, "begin", noted_begin)
    monkeypatch.setattr(LeasedMailbox, "apply", noted_apply)

    async def main():
        async with Node(
            parse_company(COMPANY),
            turn=nothing,
            reflect=reflect,
            settings=NodeSettings(stream=StreamSettings(store_dir="")),
            data=tmp_path,
            web=False,
            admin=False,
        ) as node:
            await node.broker.ensure(Mailbox(topics.reflect("dev"), "audit"))  # so it is stored
            await node.send("dev", "hello")
            await until(lambda: topics.reflect("dev") in settled, 30.0)

    asyncio.run(main())
    assert begun == [topics.inbox("dev"), *([topics.reflect("dev")] if reflect else [])]
