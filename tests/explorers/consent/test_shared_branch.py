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
