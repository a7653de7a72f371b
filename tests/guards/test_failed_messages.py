"""A failed message that waits for its retry never comes after its correction."""

import asyncio

import pytest

from crewlet import Nak
from tests.node.callers.office import COMPANY, Office, reply


@pytest.mark.certifies(886)
def test_a_new_owner_knows_the_failed_messages_of_all_conversations():
    turns = []

    class FailingOnce(Office):
        async def around(self, call, turn):
            turns.append([event.body for event in turn.events])
            return Nak("it broke") if len(turns) == 1 else await call(turn)

    office = FailingOnce(COMPANY + "retry: {first_s: 40}", lead=[reply("Done.")] * 3)

    async def say(text, conversation):
        await office.node.send("lead", text, conversation=conversation)
        await asyncio.sleep(3)

    async def story():
        await say("deploy", "release")
        office.stop(office.node)
        await asyncio.gather(*office.ending)
        await office.start()
        await say("hello", "other")
        await say("do not deploy", "release")
        await asyncio.sleep(45)

    office.play(story)
    assert turns == [["deploy"], ["hello"], ["deploy", "do not deploy"]]
