"""A yes ends a post on a forge only if its giver was shown all of it."""

from asyncio import sleep

import pytest

from actors.admin import Refused
from crewlet.features.landing.checks.storage import texts
from crewlet.features.landing.forge import copying, sweep
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.threads import LinkedThreads
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.work.tracker.writes.commands import PURGE_ITEM, Purge
from tests.explorers.consent.story import Story
from tests.features.landing.forge import graphql
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import rows, submit
from tests.features.landing.forge.test_long_pauses import catch_up
from tests.features.work.wakes.scene import ADA

pytestmark = pytest.mark.certifies(3500, 4000)

BOB = "  - {name: Bob, kind: human, contact: {github_login: reviewer}}\napprovers: [ada]\n"
STOP = "Do not merge ENG-1"
LONG = "Fine. " * 3000 + STOP


def rename(forge, by):
    forge.server._event(by, 1, "renamed", rename={"from": "Work", "to": STOP})


POSTS = {
    "a triager's comment": lambda forge: forge.comment("tom", 1, STOP),
    "a triager's long comment": lambda forge: forge.comment("tom", 1, LONG),
    "a triager's title": lambda forge: rename(forge, "tom"),
    "an unrelated thread": lambda forge: forge.comment(
        "reviewer", forge.open_issue("ada", "Other"), STOP
    ),
    "two comments in one second": lambda forge: [
        forge.comment("tom", 1, text) for text in ("Fine", STOP, "Finer")
    ],
}


async def asking(scene, post):
    """Return the review of a green pull request under `auto`, after the post."""
    await submit(scene, claimed_commit=scene.forge.server.git.tip("crewlet/dev/eng-1"))
    await scene.polled()
    post(scene.forge)
    await scene.polled()
    scene.forge.protect()
    for _ in range(3):
        await scene.polled()
    (review,) = await scene.first.ask("workspace.review")
    return review


async def merges_after_yes(scene, shown=""):
    yes = {"handle": "dev", "run_id": rows(scene)[0].request, "text": "yes"}
    await scene.first.ask("run.answer", **yes, shown=shown)
    return await merges(scene)


async def merges(scene):
    for _ in range(3):
        await scene.polled()
    return "PUT pulls/1/merge" in scene.forge.writes


@pytest.mark.parametrize("name", POSTS)
def test_a_review_shows_the_end_of_each_post_and_so_gives_the_yes(name):
    async def story(scene, forge):
        review = await asking(scene, POSTS[name])
        assert any(STOP in one["text"] for one in review["words"])
        assert STOP not in str((await scene.first.ask("todo"), await scene.said("ENG-1")))
        with pytest.raises(Refused, match="only `crewlet review`"):
            await merges_after_yes(scene)
        assert await merges_after_yes(scene, review["listing"])

    played(story, more=BOB)


@pytest.mark.real
@pytest.mark.parametrize("step", [pytest.param("post", marks=pytest.mark.quick), "describe"])
def test_a_review_shows_the_end_of_a_writers_long_text(step):
    with Story("auto", forge=True) as story:
        story.hand_over("ada", "dev")
        getattr(story, step)("bob", "ENG-1", "issue", LONG[:-20] + LONG)
        story.settle()
        (review,) = story.read("workspace.review")
        assert STOP not in str(story.read("work.show", key="ENG-1"))
        assert review["words"][-1]["text"].endswith(STOP)
        story.approve("ada", "ENG-1")
        story.settle()
        assert story.is_merged("ENG-1")


def test_a_text_that_is_too_long_to_keep_is_ended_only_on_the_forge(monkeypatch):
    monkeypatch.setattr(texts, "MAX_KEPT_BYTES", 17_000)

    async def story(scene, forge):
        review = await asking(scene, POSTS["a triager's long comment"])
        assert "your yes merges nothing" in review["why"]
        with pytest.raises(Refused, match="cannot show all that"):
            await merges_after_yes(scene, review["listing"])
        await scene.comment("crewlet approve", "ENG-1", ADA, 1)
        assert not await merges(scene)
        forge.comment("ada", 1, "crewlet approve")
        assert await merges(scene)

    played(story, more=BOB)


def test_a_flood_of_later_posts_hides_no_earlier_one(monkeypatch):
    monkeypatch.setattr(copying, "MAX_REMEMBERED_POSTS", 2)

    async def story(scene, forge):
        flood = (STOP, "Fine", "Finer")
        review = await asking(scene, lambda _: [forge.comment("tom", 1, one) for one in flood])
        with pytest.raises(Refused, match="cannot show all that github:tom wrote"):
            await merges_after_yes(scene, review["listing"])

    played(story, more=BOB)


def test_a_kept_text_goes_with_its_item():
    async def story(scene, forge):
        await asking(scene, POSTS["a triager's comment"])
        forges = scene.host.find(LinkedThreads)._forges
        await sweep.sweep(forges)
        assert len(await texts.TEXTS.keys(scene.host.store)) == 1
        await scene.host.state_logs.write(PURGE_ITEM, Purge(key="ENG-1"), by=ADA)
        await sweep.sweep(forges)
        assert not await texts.TEXTS.keys(scene.host.store)

    played(story, more=BOB)


@pytest.mark.certifies(4660)
@pytest.mark.parametrize(("by", "is_quoted"), [("reviewer", True), ("tom", False)])
def test_an_edit_on_a_closed_item_is_quoted_only_if_its_author_may_push(monkeypatch, by, is_quoted):
    monkeypatch.setattr(graphql, "OPERATIONS", {})  # the forge names no editor, like Gitea

    async def story(scene, forge):
        issue = await scene.labelled()
        await scene.set("ENG-1", by=ADA, state="dropped")
        id = forge.api(by, "POST", f"issues/{issue}/comments", {"body": "Hm."})["id"]
        await sleep(10)
        forge.api(by, "PATCH", f"issues/comments/{id}", {"body": STOP})
        await catch_up(scene, issue)
        forges = Forges(scene.host)
        link = await forges.links.of_item((await ForgeTracker(scene.host).item("ENG-1")).id)
        assert any(one.is_objection and one.is_cut for one in link.uncopied)
        assert any(STOP in one.text for one in link.uncopied) == is_quoted

    played(story)
