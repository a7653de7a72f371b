"""Each shape of GitHub's reviews and comments reaches the agent, or a documented rule omits it.

In virtual time, without git: work that `auto` would merge enters GitHub's merge queue.
"""

from asyncio import sleep

import pytest

from tests.features.landing.forge.github import BOT, COPILOT
from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import submit

pytestmark = pytest.mark.slow

WORDS = "This drops the last row"


async def opened(scene, forge):
    forge.server.rules = [{"type": "merge_queue"}]
    await submit(scene, claimed_commit=forge.server.git.tip("crewlet/dev/eng-1"))
    forge.protect(approvals=0)
    await sleep(10)


def review(forge, by, text="", line=WORDS, event="COMMENT"):
    lines = [{"path": "a.py", "line": 7, "body": line}] if line else []
    new = {"event": event, "body": text, "comments": lines}
    return forge.api(by, "POST", "pulls/1/reviews", new)["id"]


def on_a_line(forge):
    review(forge, "ada")


def drafted_for_a_week(forge):
    forge.server.drafting_s = 7 * 86_400
    review(forge, "ada")


def dated_after_its_approval(forge):
    forge.server.line_delay_s = 2
    review(forge, "ada", event="APPROVE")


def outdated(forge):
    review(forge, "ada")
    forge.server.outdate_lines(1)


def without_a_review(forge):
    review(forge, "ada")
    forge.server.detach_lines(1)


def reply_to_a_stranger(forge):
    review(forge, "triage", line="Why?")
    path = f"pulls/1/comments/{forge.server.lines[1][0]['id']}/replies"
    forge.api("ada", "POST", path, {"body": WORDS})


def of_a_bot(forge):
    review(forge, BOT)


def of_copilot(forge):
    review(forge, COPILOT, "An overview")


def of_copilot_with_one_login(forge):
    review(forge, COPILOT)
    forge.server.reviews[1][0]["user"]["login"] = "Copilot"


@pytest.mark.certifies(1405, 1570)
@pytest.mark.parametrize(
    "write",
    [
        on_a_line,
        drafted_for_a_week,
        dated_after_its_approval,
        outdated,
        without_a_review,
        reply_to_a_stranger,
        of_a_bot,
        of_copilot,
        of_copilot_with_one_login,
    ],
)
def test_auto_does_not_merge_over_a_comment_on_a_line(write):
    async def story(scene, forge):
        await opened(scene, forge)
        write(forge)
        await sleep(200)
        assert not forge.server.queue
        assert WORDS in str(scene.asked())

    played(story)


def test_what_a_rule_leaves_out_stops_no_merge():
    async def story(scene, forge):
        await opened(scene, forge)
        review(forge, COPILOT, "An overview", line="")
        forge.comment(COPILOT, 1, WORDS)
        review(forge, "reviewer", WORDS, event="REQUEST_CHANGES")
        forge.comment("reviewer", 1, WORDS)
        forge.server.delete_account("reviewer")
        await sleep(200)
        assert forge.server.queue
        assert scene.asked() == []
        assert len(await scene.items()) == 1

    played(story)


@pytest.mark.certifies(3006)
def test_a_comment_that_its_writer_deleted_before_it_was_read_holds_nothing():
    async def story(scene, forge):
        await opened(scene, forge)
        forge.comment("ada", 1, WORDS)
        forge.server.delete_comment("ada", 1, forge.server.timelines[1][-1]["id"])
        await sleep(200)
        assert forge.server.queue
        assert [text for by, text in await scene.said() if by == "ada"] == []

    played(story)


def test_a_new_time_is_news_only_with_new_words():
    async def story(scene, forge):
        forge.server.dates_review_edits = True
        await opened(scene, forge)
        id = review(forge, "ada", "One remark")
        await sleep(400)
        forge.api("ada", "PUT", f"pulls/1/reviews/{id}", {"body": "Two remarks"})
        forge.server.outdate_lines(1)
        await sleep(140)
        said = [text for by, text in await scene.said() if by == "ada"]
        assert said == ["One remark", f"On a.py, line 7:\n{WORDS}", "Two remarks"]

    played(story)
