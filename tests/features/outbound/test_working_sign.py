"""A chat shows that an agent works on its answer."""

import asyncio
from itertools import pairwise

import httpx2
import pytest

from .scene import COMPANY, WEBHOOKS, mattermost, play, slack

pytestmark = pytest.mark.certifies(1141)


def work_for(scene, seconds, answer="Done."):
    async def handle(turn):
        await asyncio.sleep(seconds)
        return answer

    scene.work = handle


@pytest.mark.parametrize(("vendor", "shown_s"), [("slack", 120), ("mattermost", 5)])
def test_the_sign_is_renewed_before_it_expires_and_not_after_the_turn(vendor, shown_s):
    async def test(scene):
        work_for(scene, 200)
        began = scene.node.clock.now()
        await scene.hear(WEBHOOKS[vendor](), wait_s=400)
        (answer,) = scene.vendors.posts
        times = [began, *(at for at, _ in scene.vendors.signs), answer.at]
        for earlier, later in pairwise(times):
            assert 0 <= (later - earlier).total_seconds() < shown_s

    play(test)


@pytest.mark.parametrize("channel", [{}, {"channel": "D1", "channel_type": "im"}])
def test_a_turn_without_an_answer_clears_the_status_in_slack(channel):
    async def test(scene):
        work_for(scene, 10, answer=None)
        await scene.hear(slack(**channel), wait_s=20)
        shown = [(sign["thread_ts"], sign["status"]) for _, sign in scene.vendors.signs]
        assert shown == [("1718.001", "is working..."), ("1718.001", "")]

    play(test)


def test_a_reply_in_mattermost_gets_the_sign_in_its_thread():
    async def test(scene):
        work_for(scene, 3)
        await scene.hear(mattermost("reply"), wait_s=20)
        ((_, sign),) = scene.vendors.signs
        assert sign == {"channel_id": "town", "parent_id": "root"}

    play(test)


@pytest.mark.parametrize("status", [403, 429, 500])
def test_a_refused_sign_is_not_repeated_and_the_answer_is_posted(status):
    async def test(scene):
        work_for(scene, 30)
        scene.vendors.refuse["typing"] = httpx2.Response(status, json={"message": "no"})
        await scene.hear(mattermost(), wait_s=40)
        assert scene.shown == ["Done."]
        assert sum("typing" in line for line in scene.vendors.requests) == 1

    play(test)


def test_a_seat_that_posts_no_answers_shows_no_sign():
    async def test(scene):
        work_for(scene, 10)
        await scene.hear(slack(), wait_s=20)
        assert scene.vendors.requests == []

    play(test, COMPANY.replace("answers: post", ""))
