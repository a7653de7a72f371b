"""A program that has answered is started again, as for a note. That never loses its answer."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from crewlet import Abandon, Nak, Suspend
from crewlet.agents.programs.program_turn import ProgramResult, ProgramTurn
from crewlet.turn import Ack
from tests.guards.virtual import virtual

REPORTED = ProgramResult(report=None, session="the new session")


@pytest.mark.parametrize(
    ("result", "later", "wanted"),
    [
        (REPORTED, Ack("Second."), (Ack("Second."), "the new session")),
        (REPORTED, Ack(""), (Ack("First."), "the new session")),
        (REPORTED, Nak("it crashed"), (Ack("First."), None)),
        (REPORTED, Abandon("it was declined"), (Ack("First."), None)),
        (REPORTED, Suspend("approval"), (Suspend("approval"), None)),
        (Ack("No report."), Ack("No report."), (Ack("First."), None)),
    ],
)
@virtual
async def test_only_a_reported_answer_replaces_the_first_one(result, later, wanted):
    turn = SimpleNamespace(
        _save_session=AsyncMock(return_value=result), _outcome=lambda result: later
    )
    stage = SimpleNamespace(answer="First.")
    assert await ProgramTurn._follow_up(turn, None, stage, AsyncMock()) == wanted
