"""An instruction counts as told only if a briefing that the agent gets has its text."""

from types import SimpleNamespace
from unittest import mock

import pytest

from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.features.landing.checks.machine.verdict import CheckNote
from crewlet.features.landing.checks.turn import reading
from crewlet.turns.context import NodeTurnContext
from tests.guards.merging.rows import remark

pytestmark = [pytest.mark.anyio, pytest.mark.quick]

TABS, LOST = remark(1, position=1, text="Use tabs"), remark(2, position=2)


@pytest.fixture
def log(monkeypatch):
    session = mock.Mock(AgentSession, log=ConversationLog())
    monkeypatch.setattr(reading, "state_of", lambda turn: SimpleNamespace(session=session))
    return session.log


async def told_after(log, instructions, adopted=None):
    turn = SimpleNamespace(desk=mock.Mock(NodeTurnContext, adopted=adopted))
    await reading.record_instructions(turn, instructions)
    return CheckNote.of(log).told_act_ids


async def test_an_instruction_whose_text_is_lost_is_not_told(log):
    assert await told_after(log, [TABS, LOST]) == (TABS.id,)


@pytest.mark.parametrize("first", [[], [TABS]])
async def test_a_program_that_already_runs_is_told_nothing_new(log, first):
    told = await told_after(log, first)
    later = remark(3, position=3, text="Use spaces")
    assert await told_after(log, [*first, later], adopted=object()) == told


async def test_a_briefing_that_no_agent_has_got_gives_way_to_the_next(log):
    await told_after(log, [TABS])
    assert await told_after(log, []) == ()


async def test_a_turn_without_instructions_adds_no_row(log):
    await told_after(log, [])
    assert log.last == 0
