"""A turn on one item claims another, so that one branch has the work of both."""

import pytest

from tests.explorers.consent.people import APPROVE
from tests.explorers.consent.story import Story
from tests.explorers.consent.test_late_words import last_post

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(3509)]


def test_a_persons_blocker_of_the_unclaimed_item_holds_the_branch():
    with Story("auto") as story:
        story.file("ada", assignee="dev")
        story.file("bob", assignee="bob")
        story.pushes()
        story.set("bob", "ENG-1", blocked_by={"add": ["ENG-2"]})
        story.call("dev", "work_create", title="A part", assignee="dev", parent="ENG-1")
        story.call("dev", "work_update", key="ENG-3", state="done")
        story.answers("dev")
        story.wait(60)
        assert not story.is_merged("ENG-1")
        (review,) = story.read("workspace.review")
        assert "ENG-1 waits for ENG-2" in review["why"]


def finishes_a_part_on_its_goals_branch(story, *further_keys):
    story.hand_over("ada", "dev") if story.world.forge else story.file("ada", assignee="dev")
    story.pushes()
    story.call("dev", "work_create", title="A part", assignee="dev", parent="ENG-1")
    for key in ("ENG-2", *further_keys):
        story.call("dev", "work_update", key=key, state="done")
    story.answers("dev")
    story.wait(60)


@pytest.mark.certifies(4420)
def test_calling_another_item_done_merges_no_items_branch_until_a_yes():
    with Story("auto") as story:
        finishes_a_part_on_its_goals_branch(story)
        assert not story.is_merged("ENG-1")
        (review,) = story.read("workspace.review")
        assert "has not called ENG-1 finished" in review["why"]
        story.approve("ada", "ENG-1")
        story.wait(60)
        assert story.is_merged("ENG-1")
        assert story.history.is_open("ENG-1") and not story.history.is_open("ENG-2")


@pytest.mark.certifies(4420)
def test_a_branch_merges_if_its_own_item_is_called_done_too():
    with Story("auto") as story:
        finishes_a_part_on_its_goals_branch(story, "ENG-1")
        assert story.is_merged("ENG-1")


@pytest.mark.certifies(4420)
def test_a_chats_branch_merges_if_its_turn_files_an_item_and_calls_that_done():
    with Story("auto") as story:
        story.send("ada", "dev/plans", "Round the prices")
        story.pushes()
        story.call("dev", "work_create", title="Round the prices", assignee="dev")
        story.call("dev", "work_update", key="ENG-1", state="done")
        story.answers("dev")
        story.wait(60)
        assert story.is_merged("dev/plans")


def answers_all(story):
    while story.place_of("dev"):
        story.answers("dev")
    story.wait(130)


@pytest.mark.certifies(4701)
def test_a_yes_on_one_item_covers_a_comment_on_the_other_only_once_it_is_quoted():
    with Story("ask") as story:
        finishes_a_part_on_its_goals_branch(story, "ENG-1")
        story.comment("bob", "ENG-2", "Wait, see note-1.")
        story.comment("ada", "ENG-1", APPROVE)  # dev is still answering Bob
        answers_all(story)
        assert not story.is_merged("ENG-1")
        story.comment("ada", "ENG-1", APPROVE)
        story.wait(130)
        assert story.is_merged("ENG-1")


@pytest.mark.certifies(4701)
@pytest.mark.parametrize("keys", [["ENG-2"], ["ENG-1", "ENG-2"]])
def test_the_hint_names_each_item_with_a_comment_that_is_too_long_to_quote(keys):
    with Story("ask", forge=True) as story:
        finishes_a_part_on_its_goals_branch(story, "ENG-1")
        for key in keys:
            story.comment("bob", key, "Wait. " * 1200)
        answers_all(story)
        story.post("ada", "ENG-1", "pull", APPROVE)
        story.wait(130)
        assert f"`{APPROVE}` on {' and on '.join(keys)} in the tracker" in last_post(story, 2)
        for key in keys:
            assert not story.is_merged("ENG-1")
            story.comment("ada", key, APPROVE)
            answers_all(story)
        assert story.is_merged("ENG-1")
