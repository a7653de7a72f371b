"""A turn that runs again with other messages beside its own asks each question once."""

import asyncio

import pytest

from crewlet.events import types
from crewlet.turn import Defer
from tests.node.conversing import COMPANY, talking

STUDIO = COMPANY + "  - {name: Qa, handle: qa}\n  - {name: Ops, handle: ops}\n"

pytestmark = pytest.mark.field("R06")


def questions(first, second):
    """dev asks `first` and is interrupted; with one more comment it asks `second`."""
    asked = []

    async def test(talk):
        async def work(turn):
            if turn.events[0].type == types.A2A_REQUEST:
                asked.append((turn.seat.handle, turn.text))
            if turn.events[0].type != types.EXTERNAL_NOTIFICATION:
                return "done"
            for handle in first if len(turn.events) == 1 else second:
                await turn.ask(handle, f"{len(turn.events)} comments")
            return Defer("interrupted", 30) if len(turn.events) == 1 else "asked"

        talk.work = work
        await talk.comment(7, "one")
        await asyncio.sleep(15)
        await talk.comment(7, "two")
        await asyncio.sleep(120)
        assert max(len(turn.events) for turn in talk.turns) == 2

    talking(test, STUDIO)
    return sorted(asked)


def test_a_turn_that_runs_again_with_one_more_message_asks_once():
    assert questions(["qa"], ["qa"]) == [("qa", "1 comments")]


def test_a_rerun_asks_only_its_new_questions():
    assert questions(["qa"], ["ops", "qa", "qa"]) == [
        ("ops", "2 comments"),
        ("qa", "1 comments"),
        ("qa", "2 comments"),
    ]


def test_two_equal_asks_in_one_turn_are_two_questions():
    assert questions(["qa", "qa"], ["qa", "qa"]) == [("qa", "1 comments")] * 2
