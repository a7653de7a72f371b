"""Whose words an edit on a forge is. The oracle judges each story."""

import pytest

from tests.explorers.consent.moves import LOG
from tests.explorers.consent.people import APPROVE, AUTOMERGE
from tests.explorers.consent.story import POLL_S, Story
from tests.explorers.consent.test_forge_texts import KEY, OTHER, merges
from tests.features.landing.forge import graphql

pytestmark = [pytest.mark.real, pytest.mark.quick]

STOP = "Wait for Friday."


@pytest.fixture
def story():
    with Story("auto", forge=True) as story:
        story.hand_over("ada", "dev")
        yield story


@pytest.fixture
def unnamed(monkeypatch):
    """The forge names no editor, like Gitea."""
    monkeypatch.setattr(graphql, "OPERATIONS", {})


def edit_comment(story, editor, text, *, is_read=True):
    story.post("ada", KEY, "issue", "Use tabs.")
    story.wait(POLL_S if is_read else 3)
    story.edit_post(editor, text)
    story.wait(POLL_S)


def told(story):
    return [one["body"] for one in story.world.forge.api("ada", "GET", "issues/1/comments")]


@pytest.mark.certifies(4620)
@pytest.mark.parametrize(("editor", "is_read"), [("ada", True), ("bob", True), ("bob", False)])
def test_automerge_ends_only_your_own_edit_of_your_comment(story, editor, is_read):
    edit_comment(story, editor, STOP, is_read=is_read)
    story.automerge("ada", KEY)
    assert merges(story) == (editor == "ada")


@pytest.mark.certifies(4620)
def test_your_later_edit_does_not_hide_a_colleagues(story):
    api = story.world.forge.api
    id = api("ada", "POST", "issues/1/comments", body="Use tabs.")["id"]
    story.wait(POLL_S)
    for by in ("bob", "ada"):
        api(by, "PATCH", f"issues/comments/{id}", body=f"{STOP} ({by})")
    story.wait(POLL_S)
    story.automerge("ada", KEY)
    assert not merges(story)


@pytest.mark.certifies(4620)
def test_an_edit_on_a_closed_issue_is_its_editors_after_the_reopening(story):
    story.post("ada", KEY, "issue", "Use tabs.")
    story.world.forge.api("ada", "PATCH", "issues/1", state="closed")
    story.wait(POLL_S)
    story.edit_post("bob", STOP)
    story.world.forge.api("ada", "PATCH", "issues/1", state="open")
    story.wait(POLL_S)
    story.automerge("ada", KEY)
    assert not merges(story)


@pytest.mark.certifies(4620, 4621)
@pytest.mark.parametrize("has_item", [False, True])
@pytest.mark.parametrize("edited", ["comment", "issue"])
def test_a_key_that_an_unnamed_editor_adds_outlasts_automerge(story, unnamed, has_item, edited):
    api = story.world.forge.api
    if has_item:
        story.hand_over("ada", "lead")
        assert OTHER in story.history.items
    else:
        api("ada", "POST", "issues", title="A worry")
    id = api("ada", "POST", "issues/2/comments", body="Hm.")["id"]
    story.wait(POLL_S)
    path = "issues/2" if edited == "issue" else f"issues/comments/{id}"
    api("bob", "PATCH", path, body=f"Do not merge {KEY}.")
    story.wait(POLL_S)
    story.automerge("ada", KEY)
    assert not merges(story)
    story.approve("ada", KEY)
    assert merges(story)


@pytest.mark.certifies(4621)
def test_a_comment_is_no_edit_of_the_issue_that_names_a_key(story, unnamed):
    story.open_issue("ada", KEY, STOP)
    story.world.forge.api("bob", "POST", "issues/2/comments", body="Why?")
    story.wait(POLL_S)
    story.automerge("ada", KEY)
    assert merges(story)


@pytest.mark.certifies(4621)
@pytest.mark.parametrize("field", ["body", "title"])
def test_only_a_new_title_needs_no_named_editor(story, unnamed, field):
    story.describe("bob" if field == "body" else "ada", KEY, "issue", STOP, field)
    story.wait(POLL_S)
    story.automerge("ada", KEY)
    assert merges(story) == (field == "title")


@pytest.mark.certifies(4621)
@pytest.mark.parametrize("text", ["Use spaces.", LOG], ids=["short", "long"])
def test_after_an_unnamed_edit_the_step_that_the_node_names_merges(story, unnamed, text):
    edit_comment(story, "bob", text)
    story.post("ada", KEY, "issue", AUTOMERGE)
    assert not merges(story)
    assert text.strip() in story.waits_for(KEY).replace("\\n", "\n")
    assert any(f"`{APPROVE}`" in one for one in told(story))
    story.post("ada", KEY, "issue", APPROVE)
    assert merges(story)


@pytest.mark.certifies(4621)
def test_an_unnamed_edit_with_automerge_is_told_of_the_yes(story, unnamed):
    edit_comment(story, "ada", f"Use spaces.\n{AUTOMERGE}")
    (reply,) = (one for one in told(story) if "has not set automerge" in one)
    assert f"`{APPROVE}`" in reply


@pytest.mark.certifies(4621)
def test_an_unnamed_edit_of_thanks_holds_nothing(story, unnamed):
    api = story.world.forge.api
    id = api("ada", "POST", "issues/1/comments", body="Thnaks!")["id"]
    story.wait(POLL_S)
    api("ada", "PATCH", f"issues/comments/{id}", body="Thanks!")
    story.wait(POLL_S)
    story.automerge("ada", KEY)
    assert merges(story)
