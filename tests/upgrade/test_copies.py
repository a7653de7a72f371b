"""The migration that tags logged lessons finishes a log that it has begun to write again."""

import asyncio

import pytest

from crewlet.agents.conversation.transcripts.segments import Segments
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.conversation.transcripts.transcript import key_of
from crewlet.features.knowledge.learning.upgrade.copies import Tagger, _convert_log
from tests.node.erasure.desk import play
from tests.node.erasure.test_copies import ada_teaches, bob_reads, log_of


@pytest.mark.certifies(2521)
def test_a_log_with_nothing_left_to_tag_gets_its_later_turns_back():
    async def test(desk):
        await ada_teaches(desk)
        await bob_reads(desk)
        await desk.node.request("lead", "Thanks.", conversation="bob")
        await asyncio.sleep(700)  # until both turns are segments
        before = await log_of(desk)
        keeping, key = logs_of(desk.node.parts.agents).keeping, key_of("lead", "chat:bob")

        def dies_at_the_second_turn(turn):
            if turn.first > 1:
                raise InterruptedError
            return turn

        with pytest.raises(InterruptedError):
            await Segments(keeping.store, key).rewrite(dies_at_the_second_turn, keeping.clock.now())
        assert "Thanks." not in str(await log_of(desk))

        await _convert_log(keeping, Tagger("lead", [], []), key)
        assert await log_of(desk) == before

    play(test)
