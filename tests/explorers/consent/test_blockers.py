"""A change of a parent neither makes work wait for itself, nor frees it from a person's blocker."""

import pytest

from tests.explorers.consent.story import Story
from tests.explorers.consent.test_table import outcome

pytestmark = [pytest.mark.real, pytest.mark.quick]

BLOCKER = "ENG-1"


@pytest.fixture
def auto():
    with Story("auto") as story:
        yield story


def file(story, assignee="bob", **fields):
    story.file("ada", assignee=assignee, **fields)
    return list(story.history.items)[-1]


def lead_sets(story, key, **fields):
    if "lead" not in story.world.requests:
        story.send("ada", "lead/plans", "Tidy the board")
    story.call("lead", "work_update", key=key, **fields)
    if goal := fields.get("parent"):
        assert story.history.upwards(key)[1] == goal


def end_of(story, key):
    """Give the item to dev, and return '' if its work merges, or else why it does not."""
    story.set("bob", key, assignee="dev")
    return "" if outcome(story, key) == "merges" else story.waits_for(key)


def test_an_item_that_becomes_a_part_of_its_merged_blocker_does_not_wait_for_itself(auto):
    auto.file("ada", assignee="dev")
    auto.file("ada", assignee="bob", blocked_by=["ENG-1"])
    auto.settle()
    auto.comment("ada", "ENG-2", "Wait, see note-1.", automerge=True)
    auto.set("bob", "ENG-2", assignee="dev")
    auto.send("ada", "lead/plans", "> ENG-2\n\nWait, see note-3.")
    auto.call("lead", "work_update", key="ENG-2", parent="ENG-1")
    assert outcome(auto, "ENG-2") == "merges"


@pytest.mark.parametrize("moved", ["item", "its goal", "item, below a merged part"])
def test_nor_does_it_wait_for_the_items_that_come_with_it(auto, moved):
    file(auto, "dev")
    auto.settle()
    below = BLOCKER
    if moved == "item, below a merged part":
        below = file(auto, "dev", parent=BLOCKER)
        auto.settle()
    goal = file(auto)
    file(auto, parent=goal)
    key = file(auto, parent=goal, blocked_by=[BLOCKER])
    file(auto, parent=file(auto, parent=key))
    lead_sets(auto, goal if moved == "its goal" else key, parent=below)
    auto.set("bob", key, assignee="dev")
    auto.pushes()
    assert outcome(auto, key) == "merges"


def test_a_part_that_a_person_files_behind_its_merged_goal_merges(auto):
    file(auto, "dev")
    auto.settle()
    assert end_of(auto, file(auto, parent=BLOCKER, blocked_by=[BLOCKER])) == ""


@pytest.mark.parametrize("is_part_late", [False, True])
@pytest.mark.parametrize(
    "moves",
    [
        [("item", "blocker")],
        [("item", "part")],
        [("part", "item")],
        [("item", "blocker"), ("part", "item")],
        [("part", "item"), ("item", "blocker")],
    ],
    ids=str,
)
def test_no_move_hides_the_unfinished_part_of_a_closed_blocker(auto, moves, is_part_late):
    keys = {"blocker": file(auto, "lead"), "item": file(auto, blocked_by=[BLOCKER])}
    if is_part_late:
        lead_sets(auto, BLOCKER, state="done")
    keys["part"] = file(auto, parent=BLOCKER)
    if not is_part_late:
        lead_sets(auto, BLOCKER, state="done")
    for key, goal in moves:
        lead_sets(auto, keys[key], parent=keys[goal])
    auto.set("bob", keys["item"], assignee="dev")
    auto.pushes()
    auto.settle()
    assert "without the work of its part ENG-3" in auto.waits_for(keys["item"])


def test_a_blocker_that_an_agent_closes_over_the_waiting_part_still_asks(auto):
    file(auto, "lead")
    key = file(auto, blocked_by=[BLOCKER])
    lead_sets(auto, key, parent=BLOCKER)
    lead_sets(auto, BLOCKER, state="done")
    assert "ENG-2 waited for ENG-1" in end_of(auto, key)


@pytest.mark.parametrize("moved", ["part", "goal"])
@pytest.mark.parametrize(
    ("is_closed", "why"), [(False, "ENG-2 waits for ENG-1"), (True, "ENG-1, which lead has closed")]
)
def test_an_agents_move_below_a_goals_blocker_frees_no_part(auto, moved, is_closed, why):
    file(auto)
    goal = file(auto, blocked_by=[BLOCKER])
    part = file(auto, parent=goal)
    if is_closed:
        lead_sets(auto, BLOCKER, state="done")
    lead_sets(auto, part if moved == "part" else goal, parent=BLOCKER)
    assert why in end_of(auto, part)


def test_a_part_that_an_agent_moved_before_the_link_is_the_blockers_own_work(auto):
    file(auto)
    goal = file(auto)
    part = file(auto, parent=goal)
    lead_sets(auto, part, parent=BLOCKER)
    auto.set("ada", goal, blocked_by={"add": [BLOCKER]})
    assert end_of(auto, part) == ""


@pytest.mark.parametrize(
    ("steps", "merges"),
    [
        ("in, out, link", False),
        ("in, link, out", False),
        ("in, out, link, in", False),
        ("in, link, deeper", True),
    ],
)
def test_work_that_an_agent_has_moved_out_of_a_blocker_is_not_its_own(auto, steps, merges):
    file(auto)
    goals = {"in": BLOCKER, "out": file(auto), "deeper": file(auto, parent=BLOCKER)}
    part = file(auto, parent=goals["out"])
    for step in steps.split(", "):
        if step == "link":
            auto.set("ada", goals["out"], blocked_by={"add": [BLOCKER]})
        else:
            lead_sets(auto, part, parent=goals[step])
    why = end_of(auto, part)
    assert not why if merges else "ENG-2 waits for ENG-1" in why


def test_a_later_part_of_a_merged_blocker_makes_the_waiting_work_ask(auto):
    file(auto, "dev")
    key = file(auto, blocked_by=[BLOCKER])
    auto.settle()
    file(auto, parent=BLOCKER)
    assert "without the work of its part ENG-3" in end_of(auto, key)
