"""What a turn's steps demand replaces the handler's outcome, but never a person's stop."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from crewlet.turn import Ack, Nak
from crewlet.turns.runner import Stopped, TurnRunner
from tests.guards.virtual import virtual

AGAIN = Nak("a step's value was not stored")


@pytest.mark.parametrize(
    ("outcome", "instead", "wanted"),
    [
        (Ack("Done."), None, Ack("Done.")),
        (Ack("Done."), AGAIN, AGAIN),
        (Stopped("ada"), AGAIN, Stopped("ada")),
    ],
)
@virtual
async def test_a_stopped_turn_is_not_tried_again_for_its_steps(outcome, instead, wanted):
    runner = SimpleNamespace(
        _call_handler=AsyncMock(return_value=outcome), _end_steps=AsyncMock(return_value=instead)
    )
    attempt = MagicMock()
    attempt.context.used_steps.explained = lambda outcome: outcome
    assert await TurnRunner._call_with_steps(runner, attempt, None) == wanted
