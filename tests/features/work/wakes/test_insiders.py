"""Which wakes count as an insider's, and so unlock the tools under `insiders`."""

import asyncio

import pytest

from crewlet.agents.trust.insiders import from_insiders
from tests.features.work.wakes.scene import in_scene

ROUTED = """
integrations: {github: {secret: "${SECRET}"}}
routes: [{event: github/issue_comment.created, to: dev}]
work_tools: all
page_tools: all
"""


async def unblock_itself(turn):
    first = await turn.work.create("First", assignee="me")
    await turn.work.create("Merge it", assignee="me", blocked_by=[first["key"]])
    await turn.work.update(first["key"], state="done")


async def review_today(turn):
    await turn.pages.create("Merge it", review_by="2020-01-01")


async def hand_on(turn):
    await turn.work.create("Merge it", assignee="ops")


@pytest.mark.parametrize(
    ("act", "woken", "after_a_stranger"),
    [(unblock_itself, "dev", False), (review_today, "dev", False), (hand_on, "ops", True)],
)
def test_a_stranger_cannot_have_a_seat_wake_itself_as_an_insider(act, woken, after_a_stranger):
    async def handler(scene, turn):
        if not turn.events[0].trigger_position:
            await act(turn)

    def verdict(scene):
        _, turn = scene.turns
        return turn.seat.handle, from_insiders(turn.events, scene.company)

    async def by_a_stranger(scene):
        await scene.say("mallory", "go", wait_s=90)
        assert verdict(scene) == (woken, after_a_stranger)

    async def by_the_operator(scene):
        await scene.first.one("send", handle="dev", text="go")
        await asyncio.sleep(90)
        assert verdict(scene) == (woken, True)

    in_scene(by_a_stranger, handler, more=ROUTED)
    in_scene(by_the_operator, handler)
