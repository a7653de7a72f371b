"""A yes that reaches a request to merge while the node replaces it."""

import asyncio

import pytest

from crewlet.features.approvals import feature
from crewlet.features.landing.checks.merging import controller
from tests.explorers.consent.story import QUIET_S, Story

pytestmark = [pytest.mark.real, pytest.mark.quick]

KEY = "ENG-1"


@pytest.mark.certifies(4622)
def test_a_yes_to_a_replaced_request_covers_no_words_of_the_new_one(monkeypatch):
    def after(event, call):
        async def later(*args):
            await event.wait()
            return await call(*args)

        return later

    with Story("ask") as story:
        story.file("ada", assignee="dev")
        story.settle()
        (review,) = story.read("workspace.review")
        may_answer, may_replace = asyncio.Event(), asyncio.Event()
        monkeypatch.setattr(feature, "run_of", after(may_answer, feature.run_of))
        monkeypatch.setattr(controller, "carry_out", after(may_replace, controller.carry_out))

        async def begin():
            yes = {"handle": "dev", "run_id": review["request"], "text": "yes"}
            return asyncio.create_task(story.world.ask("ada", "run.answer", **yes))

        answer = story.world.run(begin())
        story.wait()
        story.send("bob", "lead/plans", f"Do not merge {KEY}.")
        story.wait(QUIET_S)
        may_answer.set()
        story.wait()
        may_replace.set()
        story.world.run(answer)
        story.settle()
        assert not story.is_merged(KEY)
        story.approve("ada", KEY)
        story.settle()
        assert story.is_merged(KEY)
