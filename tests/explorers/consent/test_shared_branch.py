"""A turn on one item claims another, so that one branch has the work of both."""

import pytest

from tests.explorers.consent.story import Story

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
    story.file("ada", assignee="dev")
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
