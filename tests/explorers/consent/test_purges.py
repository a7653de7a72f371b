"""What a purge and an erasure leave of people's acts, and of their texts."""

import json

import pytest

from tests.explorers.consent.story import Story
from tests.explorers.consent.test_table import lead_files_a_part, outcome
from tests.node.erasure.traces import MARK, in_broker

pytestmark = [pytest.mark.real, pytest.mark.quick]


@pytest.fixture
def story():
    with Story("auto") as story:
        yield story


@pytest.mark.certifies(4381)
@pytest.mark.parametrize(
    ("text", "result"), [("Do not merge ENG-1", "asks"), ("No key here", "merges")]
)
def test_a_text_that_names_an_item_holds_it_after_a_purge(story, text, result):
    story.file("ada", assignee="dev")
    story.file("ada", assignee="bob")
    story.comment("ada", "ENG-2", f"{text}, {MARK}")
    story.purge("ada", "ENG-2")
    assert outcome(story, "ENG-1") == result
    assert MARK not in json.dumps(story.read("workspace.review"))
    story.approve("bob", "ENG-1")
    assert outcome(story, "ENG-1") == "merges"


@pytest.mark.certifies(4381)
@pytest.mark.parametrize("act", ["drop", "refuse", "undo", "none"])
def test_what_a_person_did_to_a_purged_part_holds_a_later_part(story, act):
    story.file("ada", assignee="lead")
    lead_files_a_part(story)
    if act == "drop":
        story.set("ada", "ENG-2", state="dropped")
    elif act == "refuse":
        story.refuse("ada", "ENG-2")
    else:
        story.works("dev")
    if act == "undo":
        story.undo("ada", "ENG-2")
        story.wait(10)
    story.purge("ada", "ENG-2")
    lead_files_a_part(story)
    later = list(story.history.items)[-1]
    story.settle()
    assert story.is_merged(later) == (act == "none")
    assert act == "none" or story.read("workspace.review", of=later)[0]["request"]


@pytest.mark.certifies(4381)
@pytest.mark.parametrize("by", ["ada", "lead"])
def test_a_dropped_blocker_holds_its_work_after_a_purge(story, by):
    story.file("ada", assignee="dev")
    story.file("ada", assignee="lead")
    story.set("ada", "ENG-1", blocked_by={"add": ["ENG-2"]})
    if by == "ada":
        story.set("ada", "ENG-2", state="dropped")
    else:
        story.call("lead", "work_update", key="ENG-2", state="dropped")
    story.purge("ada", "ENG-2")
    assert outcome(story, "ENG-1") == "asks"


@pytest.mark.certifies(4382)
@pytest.mark.parametrize("way", ["automerge", "approve", "note"])
def test_an_erasure_lists_the_work_below_an_item_that_the_chat_has_named(story, way):
    story.file("ada", assignee="lead")
    lead_files_a_part(story)
    story.answers("lead")
    story.file("ada", assignee="bob")
    text = f"Use {MARK} in ENG-1"
    story.send("ada", "lead/plans", "Hello" if way == "note" else text)
    if way == "note":
        story.read("seat.tell", handle="lead", text=text)
    elif way == "automerge":
        story.automerge("ada", "ENG-1")
    story.settle()
    if way == "approve":
        story.approve("ada", "ENG-2")
    assert story.is_merged("ENG-2") == (way != "note")

    (erased,) = story.read("task.erase", handle="lead", conversation="plans")
    keys = [one["command"].removeprefix("crewlet work purge ") for one in erased["kept"]]
    assert "ENG-2" in keys and "ENG-3" not in keys
    assert MARK not in json.dumps(story.read("workspace.review"))
    for key in keys:
        story.read("work.purge", key=key)
    story.wait(45)
    assert not story.world.run(in_broker(story.world.node.broker))
