"""What a seat's new owner does with each stored run."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from crewlet.errors import StoreUnavailable
from crewlet.turns.runner import TurnRunner
from crewlet.turns.runs.runs import Runs
from tests.guards.virtual import virtual


def stored(name, *, holds_seat=False, over=False, process=None):
    run = SimpleNamespace(name=name, told=False, holds_seat=holds_seat, over=over, process=process)
    return SimpleNamespace(run=run)


@virtual
async def test_programs_are_left_running_and_waiting_tasks_are_taken_over_last():
    rows = [
        stored("waits"),
        stored("holds", holds_seat=True),
        stored("ended", over=True),
        stored("program", holds_seat=True, process=object()),
        stored("ended program", over=True, process=object()),
    ]
    runs = AsyncMock(_active=MagicMock())
    runs._store.list.return_value = rows

    await Runs.recover(runs, "dev")

    def names(method):
        return [call.args[0].name for call in method.call_args_list]

    assert names(runs._take_over) == ["holds", "ended", "waits"]
    assert names(runs.programs.end_if_over) == ["program", "ended program"]


@virtual
async def test_no_turn_begins_while_the_run_of_its_earlier_attempt_cannot_be_withdrawn():
    services = Mock(steps=None)
    services.runs.waits.before_turn = AsyncMock(side_effect=StoreUnavailable("down"))
    with pytest.raises(StoreUnavailable):
        await TurnRunner._prepare(Mock(_services=services), Mock(messages=[Mock()]))
