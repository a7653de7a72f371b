"""What the node has not read is no consent, and one thread stops no other. In virtual time.

The double's merge queue shows what the node would merge."""

from asyncio import sleep
from unittest.mock import AsyncMock

import httpx2
import pytest

from crewlet.features.landing.forge import posts
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.outbound import lists
from crewlet.storage.statelog.domain import Rejected
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import rows, submit
from tests.features.landing.forge.test_long_pauses import STOP, failing, said, start, stop
from tests.features.work.wakes.scene import ADA, seat

pytestmark = pytest.mark.slow


async def offered(scene, forge, number=1):
    """Return an issue and its pull request, which lacks only an approval."""
    forge.server.rules = [{"type": "merge_queue"}]
    issue = await scene.labelled()
    scene.new = AsyncMock()  # the issue has filed the item
    await submit(scene, number)
    await sleep(100)
    return issue, forge.pulls()[-1]["number"]


def merged(forge):
    return [number for number, _ in forge.server.queue]


def answering(path, status, body):
    def answer(request, send):
        is_hit = request.url.path.endswith(path)
        return httpx2.Response(status, json=body) if is_hit else send(request)

    return answer


async def report(scene):
    return str((await scene.nodes[0].one("report"))["needs_you"])


@pytest.mark.certifies(2600)
def test_a_short_page_of_github_is_not_the_last():
    async def story(scene, forge):
        forge.server.largest_page = 3
        issue = await scene.labelled()
        texts = [f"Point {n}" for n in range(7)]
        for text in texts:  # a page that was the last one gains a next
            forge.comment("ada", issue, text)
            await scene.polled()
        assert await said(scene) == texts

    played(story)


@pytest.mark.quick
@pytest.mark.certifies(2601)
@pytest.mark.parametrize("place", [0, 1], ids=["issue", "pull request"])
def test_words_that_the_polls_have_passed_over_hold_the_merge(place):
    async def story(scene, forge):
        threads = await offered(scene, forge)
        forge.fault = answering("/issues", 200, [])
        forge.comment("ada", threads[place], STOP)
        await sleep(900)
        forge.approve("reviewer", threads[1])
        await sleep(300)
        assert (merged(forge), await said(scene)) == ([], [STOP])

    played(story)


@pytest.mark.certifies(2601)
def test_words_on_a_closed_item_hold_its_merge_after_a_reopening_in_the_tracker():
    async def story(scene, forge):
        forge.server.rules = [{"type": "merge_queue"}]
        issue = await scene.labelled()
        await scene.set("ENG-1", by=ADA, state="dropped")
        forge.comment("ada", issue, STOP)
        await sleep(900)
        await scene.set("ENG-1", by=ADA, state="todo")
        scene.new = AsyncMock()
        await submit(scene)
        await sleep(100)
        forge.approve("reviewer", forge.pulls()[0]["number"])
        await sleep(300)
        assert (merged(forge), await said(scene)) == ([], [STOP])

    played(story)


@pytest.mark.certifies(2600, 2601)
def test_the_threads_of_open_items_are_read_when_too_many_issues_have_changed(monkeypatch):
    monkeypatch.setattr(lists, "MAX_ENTRIES", 100)

    async def story(scene, forge):
        issue = await scene.labelled()
        await stop(scene)
        forge.comment("ada", issue, STOP)
        for n in range(250):
            forge.open_issue("triage", f"Spam {n}")
        await start(scene, after_days=1)
        assert await said(scene) == [STOP]

    played(story)


@pytest.mark.certifies(2600)
def test_the_bytes_written_for_the_cursor_grow_with_the_changes(monkeypatch):
    async def story(scene, forge):
        await stop(scene)
        for n in range(500):
            issue = forge.open_issue("triage", f"Bug {n}")
            for _ in range(6):
                forge.comment("triage", issue, "Me too")
        kind = type(scene.broker.client("other").store)
        put = kind.put

        async def counting(self, bucket, key, value):
            sizes.append(len(value) if bucket.name in ("forge", "polls") else 0)
            return await put(self, bucket, key, value)

        monkeypatch.setattr(kind, "put", counting)
        await start(scene, after_days=1)

    sizes = []
    played(story)
    print(f"{sum(sizes):,} bytes")
    assert 0 < sum(sizes) < 2_000_000


FAULTS = {
    "error": (500, {"message": "Oops"}),
    "hidden": (404, {"message": "Not Found"}),
    "no list": (200, {"message": "Hello"}),
    "odd entry": (200, [{"event": ["labeled"]}]),
}


@pytest.mark.certifies(2602)
@pytest.mark.parametrize("fault", FAULTS)
def test_a_thread_that_fails_is_named_stops_no_other_and_loses_nothing(fault):
    async def story(scene, forge):
        first, second = await scene.labelled(), await scene.labelled()
        forge.comment("ada", first, "Before")
        await scene.polled()
        forge.fault = answering(f"/issues/{first}/timeline", *FAULTS[fault])
        forge.comment("ada", first, STOP)
        await sleep(5)
        forge.comment("ada", second, "Other")
        await scene.labelled()
        await sleep(900)
        assert (await said(scene, "ENG-2"), len(await scene.items())) == (["Other"], 3)
        assert f"acme/app#{first} cannot be read" in await report(scene)

        forge.edit_issue("ada", first, state="closed")
        await sleep(900)
        forge.fault = None
        await scene.polled()
        assert await said(scene) == ["Before", STOP]
        assert (await scene.item("ENG-1")).state == "dropped"
        await scene.polled()
        assert "cannot be read" not in await report(scene)

    played(story)


@pytest.mark.certifies(2602)
def test_an_entry_that_is_no_object_is_left_out():
    def with_null(request, send):
        answer = send(request)
        if request.method != "GET" or answer.content[:1] != b"[":
            return answer
        return httpx2.Response(200, json=[None, *answer.json()])

    async def story(scene, forge):
        forge.fault = with_null
        forge.comment("ada", await scene.labelled(), STOP)
        await scene.polled()
        assert await said(scene) == [STOP]

    played(story)


@pytest.mark.certifies(2601, 2602)
@pytest.mark.parametrize("fault", ["error", "hidden"])
def test_a_pull_request_whose_issue_cannot_be_read_waits_and_lets_the_next_go_first(fault):
    async def story(scene, forge):
        issue, first = await offered(scene, forge)
        await scene.set("ENG-1", by=seat("dev"), state="review")
        _, second = await offered(scene, forge, 2)
        forge.fault = answering(f"/issues/{issue}/timeline", *FAULTS[fault])
        for pull in (first, second):
            forge.approve("reviewer", pull)
            await sleep(200)
        assert merged(forge) == [second]
        assert f"acme/app#{issue} cannot be read" in rows(scene)[0].waits_for
        assert f"acme/app#{issue} cannot be read" in await report(scene)
        forge.fault = None
        await sleep(400)
        assert merged(forge) == [second, first]

    played(story)


@pytest.mark.certifies(2601)
def test_a_comment_that_the_tracker_refuses_holds_the_merge(monkeypatch):
    async def story(scene, forge):
        issue, pull = await offered(scene, forge)
        monkeypatch.setattr(
            ForgeTracker, "comment", AsyncMock(side_effect=Rejected("invalid", "no room"))
        )
        forge.comment("ada", issue, STOP)
        await sleep(900)
        forge.approve("reviewer", pull)
        await sleep(300)
        assert merged(forge) == []
        assert "the tracker refuses a post of `ada`" in rows(scene)[0].waits_for

    played(story)


@pytest.mark.certifies(2601)
def test_a_thread_with_too_many_posts_holds_the_merge(monkeypatch):
    monkeypatch.setattr(posts, "MAX_POSTS", 2)

    async def story(scene, forge):
        issue, pull = await offered(scene, forge)
        for _ in range(3):
            forge.comment("triage", issue, "Me too")
        forge.approve("reviewer", pull)
        await sleep(300)
        assert merged(forge) == []
        assert "it has over 2 posts" in rows(scene)[0].waits_for

    played(story)


@pytest.mark.certifies(2602)
def test_a_thread_that_takes_no_comment_holds_up_no_other_reply():
    async def story(scene, forge):
        forge.fault = failing("/issues/1/comments")
        first, second = await scene.labelled(), await scene.labelled()
        forge.comment("ada", first, "And then?")
        await sleep(400)
        assert "Done." in str(forge.comments(second)) and forge.standing(second)
        assert f"acme/app#{first} takes no comment" in await report(scene)
        forge.fault = None
        await sleep(200)
        assert str(forge.comments(first)).count("Done.") == 2 and forge.standing(first)

    played(story)


@pytest.mark.certifies(2605)
@pytest.mark.parametrize("first", ["/issues", "/pulls/2"], ids=["follower first", "poll first"])
@pytest.mark.parametrize("steps", ["merge reopen", "close label", "label close"])
def test_the_order_of_the_two_readers_decides_nothing(steps, first):
    async def story(scene, forge):
        issue, pull = await offered(scene, forge)
        await sleep(600)
        await stop(scene)
        for step in steps.split():
            await sleep(10)
            if step in ("merge", "close"):
                forge.edit_issue("ada", pull, state="closed")
            if step == "merge":
                forge.server.pulls[pull]["merge"] = {"merged_at": "2026-01-01T00:00:00Z"}
                forge.edit_issue("ada", issue, state="closed")
            if step in ("reopen", "label"):
                forge.comment("ada", issue, "This still fails")
                forge.edit_issue("ada", issue, state="open")
            if step == "label":
                forge.label("ada", issue)
                forge.label("ada", issue, "crewlet")
        forge.fault = failing(first)
        await start(scene, after_days=0)
        await sleep(100)
        forge.fault = None
        await sleep(700)
        is_wanted = steps != "label close"
        assert (await scene.item()).state == ("todo" if is_wanted else "dropped")
        assert await said(scene) == (["ada wrote:\nThis still fails"] if is_wanted else [])

    played(story)
