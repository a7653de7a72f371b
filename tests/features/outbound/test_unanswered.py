"""A thread hears that no answer will come, and the sender of a command gets its answer."""

from asyncio import sleep
from unittest.mock import patch

import httpx2
import pytest

from crewlet.agents.models.scripted import Step
from crewlet.turns.settling.settler import TurnSettler
from tests.features.outbound import scene
from tests.features.outbound.vendors import LOSE
from tests.features.supervision.report.desk import FILTERED, following, play

pytestmark = pytest.mark.slow

ASK = Step("a2a_ask", {"handle": "ops", "brief": "Why?"})
MISSING = Step("work_get", {"key": "ENG-99"})
NO_ANSWER = "I could not finish this"
COMMAND = {"command": "/deploy", "text": "now", "channel_id": "C9", "user_id": "UANN"}
THREADS = {
    "github": scene.github(),
    "review": scene.github("pull_request_review_comment", "pull_request"),
    "confidential": scene.gitlab(event_type="confidential_note", internal=True),
    "direct": scene.slack(channel="D1", channel_type="im", thread_ts="1700.001"),
    "mattermost": scene.mattermost("reply"),
    "staff": scene.jira(id="66"),
    "command": ("slack", {}, COMMAND),
}


def posts_after(webhook, *steps, refuse=(), **how):
    posts = []

    async def test(desk):
        desk.vendors.faults += refuse
        await desk.hear(webhook)
        await sleep(100)
        posts.extend(desk.vendors.posts)

    play(test, following(*steps), **how)
    return posts


def where(post):
    keys = ("thread_ts", "root_id", "internal", "visibility")
    return post.path, {key: post.sent.get(key) for key in keys}


@pytest.mark.certifies(1962)
@pytest.mark.parametrize("first", [(), (ASK,)], ids=["first", "later"])
@pytest.mark.parametrize("thread", THREADS)
def test_the_notice_goes_where_the_answer_would_have_gone(thread, first):
    (answer,) = posts_after(THREADS[thread], "Done.")
    (notice,) = posts_after(THREADS[thread], *first, FILTERED)
    assert where(notice) == where(answer)
    assert notice.shown.startswith(NO_ANSWER) and "filter" not in notice.text


@pytest.mark.certifies(1962)
def test_only_a_seat_that_posts_its_answers_tells_its_thread():
    assert not posts_after(scene.slack(), FILTERED, dev={"answers": "record"})
    openai = {"handler": {"openai": {"model": "m", "base_url": "http://m.test/v1"}}}
    assert len(posts_after(scene.slack(), FILTERED, dev=openai)) == 1


@pytest.mark.certifies(1962)
def test_an_outage_a_restart_a_replay_and_a_follower_leave_one_notice():
    async def test(desk):
        desk.vendors.refuse["postMessage"] = httpx2.Response(503)
        await desk.slack()
        await sleep(60)
        await desk.node.stop()
        desk.vendors.refuse.clear()
        desk.vendors.faults.append(LOSE)
        await desk.start()
        await sleep(60)
        assert len(desk.posts) == 1
        await desk.ask("dlq.replay", ids=[row["id"] for row in await desk.rows()])
        await sleep(60)
        await desk.hear(scene.slack(text="Oh.", ts="1718.002", thread_ts="1718.001"))
        await sleep(60)
        assert len(desk.posts) == 1
        await desk.hear(scene.slack(ts="1718.003", thread_ts="1718.001"))
        await sleep(60)
        assert len(desk.posts) == 2

    play(test, following(MISSING))


@pytest.mark.certifies(1962)
def test_a_dead_letter_whose_turn_had_no_end_is_told_too():
    with patch.object(TurnSettler, "_run_hooks"):
        (notice,) = posts_after(scene.slack(), MISSING)
    assert notice.sent["thread_ts"] == "1718.001"


NO_MEMBER = httpx2.Response(200, json={"ok": False, "error": "not_in_channel"})
FORBIDDEN = httpx2.Response(403, json={"message": "You do not have the appropriate permissions."})
IN_TOWN = COMMAND | {"channel_id": "town", "user_id": "ann"}
SHORTCUT = {"type": "shortcut", "callback_id": "deploy", "user": {"id": "UANN"}}


@pytest.mark.certifies(1964)
@pytest.mark.parametrize(
    ("vendor", "payload", "first", "refuse", "channel"),
    [
        pytest.param("slack", COMMAND, (), (), "C9", marks=pytest.mark.quick),
        ("slack", COMMAND, (ASK,), (), "C9"),
        ("slack", COMMAND, (Step("ask_person", {"question": "Now?"}),), (), "C9"),
        ("slack", COMMAND, (), (LOSE,), "C9"),
        ("slack", COMMAND, (), (NO_MEMBER,), "DUANN"),
        ("slack", SHORTCUT, (), (), "DUANN"),
        ("mattermost", IN_TOWN, (), (), "town"),
        ("mattermost", IN_TOWN, (), (FORBIDDEN,), "devid__ann"),
    ],
)
def test_a_command_gets_its_answer(vendor, payload, first, refuse, channel):
    top = {"approvals": {"expire_s": 30}}
    posts = posts_after((vendor, {}, payload), *first, "Deployed.", refuse=refuse, top=top)
    assert [(post.path, post.shown) for post in posts] == [(channel, "Deployed.")]
