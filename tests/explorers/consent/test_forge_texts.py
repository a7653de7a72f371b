"""Texts on a forge that reach an item by a detour. The oracle judges each story."""

import pytest

from tests.explorers.consent.moves import LOG, TEXTS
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
@pytest.mark.parametrize("field", TEXTS)
def test_an_edit_of_an_issue_is_not_taken_for_its_authors(story, field):
    story.describe("bob", KEY, "issue", "Wait for Friday.", field)
    story.wait(65)
    story.automerge("ada", KEY)
    assert not merges(story)


@pytest.mark.certifies(4551)
@pytest.mark.parametrize(("editor", "field"), [("ada", "body"), ("bob", "body"), ("bob", "title")])
def test_a_key_that_is_edited_into_another_issue_is_its_editors(story, editor, field):
    story.edit_other(editor, KEY, None, "Wait for Friday.", field)
    story.automerge("ada", KEY)
    assert merges(story) == (editor == "ada")


@pytest.mark.certifies(4551)
def test_equal_words_count_again_in_a_further_issue(story):
    story.open_issue("ada", KEY, "Wait for Friday.")
    story.automerge("ada", KEY)
    story.open_issue("ada", KEY, "Wait for Friday.")
    assert not merges(story)


@pytest.mark.certifies(4551)
@pytest.mark.parametrize("is_closed", [False, True])
def test_a_key_counts_in_a_description_that_its_item_has_no_copy_of(story, is_closed):
    story.hand_over("ada", "lead")
    if is_closed:
        story.set("ada", OTHER, state="dropped")
    story.edit_other("bob", KEY, OTHER, "Wait." if is_closed else LOG * 2)
    assert not merges(story)
