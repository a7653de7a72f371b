"""How long the node keeps what it knows of an issue, and that a crash repeats no post."""

import json
from asyncio import sleep
from unittest.mock import AsyncMock

import pytest

from crewlet.errors import StoreUnavailable
from crewlet.features.landing.forge.links import LINKS, LinkStore
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.forge.vendors import times
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import submit
from tests.features.landing.forge.test_long_pauses import (
    DAY,
    STOP,
    catch_up,
    dropped,
    expired,
    said,
    start,
    stop,
)
from tests.features.work.wakes.scene import ADA

pytestmark = pytest.mark.slow


async def rows_of(scene, *kinds):
    keys = [one.key for one in await scene.host.store.list(LINKS)]
    return sorted(key.split(".")[0] for key in keys if key.startswith(kinds))


@pytest.mark.certifies(2606)
def test_an_open_item_keeps_its_link_and_a_closed_one_for_a_year():
    async def story(scene, forge):
        open_issue, early, late = [await scene.labelled() for _ in range(3)]
        forge.comment("ada", open_issue, "Read")
        forge.edit_issue("ada", early, state="closed")
        await scene.polled()
        await stop(scene)
        forge.edit_issue("ada", late, state="closed")
        await start(scene, after_days=400)
        await sleep(times.FIRST_SWEEP_S + 100)
        kept = await rows_of(scene, "item.", "thread.", "wordings.")
        assert kept == ["item", "item", "thread", "thread", "wordings", "wordings"]

        forge.comment("ada", open_issue, STOP)
        forge.edit_issue("ada", late, state="open")
        await scene.polled()
        assert await said(scene) == ["Read", STOP]
        assert [(await scene.item(key)).state for key in ("ENG-2", "ENG-3")] == ["dropped", "todo"]

    played(story)


@pytest.mark.certifies(2607)
def test_without_a_cursor_a_reopening_counts_and_no_old_closing_does():
    async def story(scene, forge):
        await scene.labelled()
        second = await scene.labelled()
        for issue in (1, second):
            forge.edit_issue("ada", issue, state="closed")
        await sleep(400)
        await scene.set("ENG-1", by=ADA, state="todo")
        await stop(scene, keep_cursor=False)
        await sleep(2 * DAY)
        forge.edit_issue("ada", second, state="open")
        await start(scene, after_days=35)
        assert [(await scene.item(key)).state for key in ("ENG-1", "ENG-2")] == ["todo", "todo"]

    played(story)


@pytest.mark.certifies(2402)
def test_a_crash_just_after_a_reopening_repeats_no_quoted_post_and_loses_no_other(monkeypatch):
    async def story(scene, forge):
        issue = await dropped(scene, forge)
        forge.comment("ada", issue, STOP)
        await sleep(5)
        forge.edit_issue("ada", issue, state="open")
        forge.comment("ada", issue, STOP)
        monkeypatch.setattr(
            LinkStore, "settle_quoted", AsyncMock(side_effect=StoreUnavailable("off"))
        )
        await scene.polled()
        assert await said(scene) == [f"ada wrote:\n{STOP}"]
        await stop(scene)
        monkeypatch.undo()
        await start(scene, after_days=35)
        assert await said(scene) == [f"ada wrote:\n{STOP}", STOP]

    played(story)


@pytest.mark.certifies(2402)
def test_a_reopening_repeats_no_comment_from_just_before_the_filing():
    async def story(scene, forge):
        issue = forge.open_issue("ada", "Add it", "Please")
        forge.comment("ada", issue, "In blue")
        forge.label("ada", issue, "crewlet")
        await catch_up(scene, issue)
        assert "In blue" in (await scene.item()).body
        await sleep(10)
        forge.edit_issue("ada", issue, state="closed")
        await scene.polled()
        forge.comment("ada", issue, STOP)
        await sleep(5)
        forge.edit_issue("ada", issue, state="open")
        await scene.polled()
        assert await said(scene) == [f"ada wrote:\n{STOP}"]

    played(story)


@pytest.mark.certifies(2402)
def test_a_pull_request_that_is_taken_over_in_two_tries_gives_each_old_comment_once(monkeypatch):
    async def story(scene, forge):
        pull = forge.open_pull("ada", "crewlet/dev/eng-1")
        forge.comment("ada", pull, "First")
        forge.comment("reviewer", pull, "Second")
        await stop(scene)
        await start(scene, after_days=55)
        comment = ForgeTracker.comment

        async def then_fail(*arguments):
            monkeypatch.undo()
            forge.fault = expired
            return await comment(*arguments)

        monkeypatch.setattr(ForgeTracker, "comment", then_fail)
        await submit(scene)
        await sleep(100)
        assert await said(scene) == ["First"]
        await stop(scene)
        forge.fault = None
        await start(scene, after_days=2)  # the operation id of each comment is new
        await sleep(200)
        texts = [text for _, text in await scene.said()]
        assert (texts.count("First"), texts.count("Second")) == (1, 1)

    played(story)


@pytest.mark.certifies(2402)
def test_each_post_is_noted_before_the_next_is_copied(monkeypatch):
    """After a kill and a month, no operation id would find the earlier copies."""

    async def story(scene, forge):
        issue = await scene.labelled()
        comment = ForgeTracker.comment
        noted = []

        async def counting(*arguments):
            [row] = await scene.host.store.list(LINKS, "wordings.")
            noted.append(len(json.loads(row.value)))
            return await comment(*arguments)

        monkeypatch.setattr(ForgeTracker, "comment", counting)
        for text in ("First", "Second", "Third"):
            forge.comment("ada", issue, text)
        await scene.polled()
        assert noted == [0, 1, 2]

    played(story)
