"""Texts on a forge that reach an item by a detour. The oracle judges each story."""

import pytest

from tests.explorers.consent.moves import LOG
from tests.explorers.consent.story import Story

pytestmark = [pytest.mark.real, pytest.mark.quick]

KEY, OTHER = "ENG-1", "ENG-2"


@pytest.fixture
def story():
    with Story("auto", forge=True) as story:
        story.hand_over("ada", "dev")
        yield story


def merges(story):
    story.settle()
    return story.is_merged(KEY)


@pytest.mark.certifies(4542)
def test_a_key_in_the_description_of_another_issue_counts_once(story):
    story.open_issue("ada", KEY, "Wait for Friday.")
    assert not merges(story)
    story.hold_checks()
    story.automerge("ada", KEY)
    story.world.forge.api("bob", "POST", "issues/2/comments", body="Why?")
    story.wait(65)
    assert merges(story)


@pytest.mark.certifies(4542)
def test_a_key_counts_beyond_the_part_of_a_comment_that_its_item_gets(story):
    story.hand_over("ada", "lead")
    story.post_on_other("bob", KEY, OTHER, LOG)
    assert not merges(story)


@pytest.mark.certifies(4543)
@pytest.mark.parametrize("writer", ["ada", "bob"])
def test_a_post_on_a_closed_issue_stays_its_writers_after_the_reopening(story, writer):
    story.post_while_closed(writer, KEY, "Wait for Friday.")
    story.automerge("ada", KEY)
    assert merges(story) == (writer == "ada")


@pytest.mark.certifies(4543)
def test_an_edit_of_an_issue_is_not_taken_for_its_authors(story):
    story.describe("bob", KEY, "issue", "Wait for Friday.")
    story.wait(65)
    story.automerge("ada", KEY)
    assert not merges(story)
