"""Words count as read only if their reader had them, however early they were written."""

import pytest

from tests.explorers.consent.people import APPROVE, AUTOMERGE
from tests.explorers.consent.story import Story
from tests.explorers.consent.test_table import GOAL, PART, lead_files_a_part, outcome

pytestmark = [pytest.mark.real, pytest.mark.quick]


def merges_after_reading(story, key, word):
    return outcome(story, key) == "merges" and word in story.history.work[key].read_at_claim


def test_the_agent_is_told_of_a_post_that_is_polled_after_a_later_automerge():
    with Story("ask", forge=True) as story:
        story.hand_over("ada", "lead")
        story.call("lead", "work_create", title="Some work", assignee="dev")
        story.settle()
        story.post("ada", "ENG-1", "issue", f"Wait, see note-1.\n{AUTOMERGE}")
        story.wait(5)
        story.refuse("ada", "ENG-2", "Wait, see note-2.", automerge=True)
        assert merges_after_reading(story, "ENG-2", "note-1")


def test_the_agent_is_told_of_early_words_that_the_last_automerge_ends():
    with Story("ask") as story:
        story.send("ada", "lead/plans", "Plan the work")
        story.call("lead", "work_create", title="Some work", assignee="bob")
        story.send("bob", "lead/plans", "Wait, see note-1.")
        story.send("ada", "lead/plans", "Wait, see note-2.", automerge=True)
        story.set("ada", "ENG-1", assignee="dev")
        story.works("dev")
        story.automerge("bob", "ENG-1")
        assert merges_after_reading(story, "ENG-1", "note-1")


def test_the_agent_is_told_of_early_words_in_a_chat_that_joins_the_lineage_late():
    with Story("ask") as story:
        story.send("ada", "lead/plans", "Tidy the board")
        story.send("ada", "lead/plans", "Wait, see note-1.")
        story.file("ada", assignee="dev", automerge=True)
        story.call("lead", "work_update", key="ENG-1", labels={"add": ["tidy"]})
        story.works("dev")
        story.automerge("ada", "ENG-1")
        assert merges_after_reading(story, "ENG-1", "note-1")


def test_a_claim_before_a_crash_does_not_count_for_words_that_only_the_retry_knows():
    with Story("ask") as story:
        story.send("ada", "lead/plans", "Tidy the board")
        story.send("ada", "lead/plans", "Wait, see note-1.")
        story.file("ada", assignee="dev", automerge=True)
        story.pushes()
        story.call("dev", "work_update", key="ENG-1", state="done")
        story.call("lead", "work_update", key="ENG-1", labels={"add": ["tidy"]})
        story.restart(killed=True)
        story.answers("dev")
        assert merges_after_reading(story, "ENG-1", "note-1")


@pytest.mark.parametrize("on", ["issue", "pull"])
def test_a_yes_on_the_item_does_not_cover_a_post_that_the_item_got_later(on):
    with Story("ask", forge=True) as story:
        story.hand_over("ada", "dev")
        story.settle()
        story.post("ada", "ENG-1", on, "Wait, see note-1.")
        story.wait(5)
        story.comment("bob", "ENG-1", APPROVE)
        assert outcome(story, "ENG-1") == "asks"


def test_nor_does_a_yes_on_the_goal():
    with Story("auto", forge=True) as story:
        story.hand_over("ada", "lead")
        lead_files_a_part(story)
        story.comment("bob", GOAL, "Wait, see note-1.")
        story.settle()
        story.post("ada", GOAL, "issue", "Wait, see note-2.")
        story.wait(5)
        story.comment("bob", GOAL, APPROVE)
        assert outcome(story, PART) == "asks"


def last_post(story, number):
    posts = story.world.forge.api("ada", "GET", f"issues/{number}/comments")
    return [one["body"] for one in posts if "says:" not in one["body"]][-1]


@pytest.mark.parametrize("is_too_long", [False, True])
@pytest.mark.certifies(4700)
def test_a_yes_on_the_forge_does_not_cover_a_trackers_comment_that_no_request_quotes(is_too_long):
    with Story("ask", forge=True) as story:
        story.hand_over("ada", "dev")
        story.works("dev")
        story.world.processes.checks_run.clear()  # while CI runs, no request waits
        story.comment("bob", "ENG-1", "Wait. " * 1200 if is_too_long else "Wait, see note-1.")
        story.works("dev")
        story.settle() if is_too_long else story.wait(65)
        story.post("ada", "ENG-1", "pull", APPROVE)
        story.wait(130)
        assert f"Comment `{APPROVE}` on ENG-1 in the tracker to merge." in last_post(story, 2)
        story.settle()
        assert not story.is_merged("ENG-1")
        story.comment("ada", "ENG-1", APPROVE)
        assert outcome(story, "ENG-1") == "merges"


@pytest.mark.parametrize(("writer", "merges"), [("ada", True), ("bob", False)])
@pytest.mark.certifies(4700)
def test_a_yes_on_a_goals_issue_does_not_cover_a_colleagues_comment_in_the_tracker(writer, merges):
    with Story("auto", forge=True) as story:
        story.hand_over("ada", "lead")
        lead_files_a_part(story)
        story.comment(writer, GOAL, "Wait, see note-1.")
        story.settle()
        story.post("ada", GOAL, "issue", APPROVE)
        story.settle()
        assert story.is_merged(PART) == merges
        advice = f"`{APPROVE}` on {GOAL} in the tracker" if writer == "bob" else "merges by itself"
        assert advice in last_post(story, 1)
        story.comment("ada", GOAL, APPROVE)
        assert outcome(story, PART) == "merges"


@pytest.mark.certifies(4700)
def test_a_yes_on_the_forge_covers_what_its_giver_could_read_at_their_yes_in_the_tracker():
    with Story("ask", forge=True) as story:
        story.hand_over("ada", "dev")
        story.works("dev")
        story.world.processes.checks_run.clear()
        story.comment("bob", "ENG-1", "Wait, see note-1.")
        story.works("dev")
        story.wait(65)
        story.comment("ada", "ENG-1", APPROVE)
        story.wait(65)
        story.post("ada", "ENG-1", "pull", APPROVE)
        story.wait(130)
        assert outcome(story, "ENG-1") == "merges"
