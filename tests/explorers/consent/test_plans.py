"""A plan beside the other features, on a whole node in virtual time. The oracles judge each one."""

import json

import pytest

from actors.admin import Refused
from crewlet.agents.models.scripted import Step
from tests.explorers.consent.plan_oracle import WRITING_TOOLS
from tests.explorers.consent.story import Story
from tests.explorers.consent.test_table import lead_files_a_part, outcome

pytestmark = [pytest.mark.real, pytest.mark.quick]

GOAL, PART, OTHER, LATER = "ENG-1", "ENG-2", "ENG-3", "ENG-4"


@pytest.fixture
def story():
    with Story("auto") as story:
        yield story


def result(story, seat, tool, /, **arguments):
    found = story._reply(seat, Step(tool, arguments))
    story.wait()
    return found


def says(story, seat, text):
    story._reply(seat, text)
    story.wait(3)


def proposed(story, parts=2, **fields):
    story.file("ada", assignee="lead", plan=True, **fields)
    for _ in range(parts):
        lead_files_a_part(story)
    says(story, "lead", "Two steps.")
    return story.waiting_plans()[GOAL]


def listed(story):
    return [one["key"] for one in story.waiting_plans()[GOAL]["items"]]


def needs(story):
    return {row["id"]: row for row in story.read("report")[0]["needs_you"]}


def comments(story, key):
    return [one["text"] for one in story.read("work.show", key=key)[0]["comments"]]


def has_all_tools(story, key):
    request = story.world.requests["dev"]
    return request.turn.place == key and "workspace_run" in request.asked.tools


@pytest.mark.certifies(3810, 3812, 3814)
def test_an_agent_only_reads_until_the_yes_and_then_works(story):
    story.file("ada", assignee="dev", plan=True)
    tools = set(story.world.requests["dev"].asked.tools)
    assert "workspace_read" in tools and not tools & WRITING_TOOLS
    assert "waits for a yes" in result(story, "dev", "workspace_run", command="touch a")
    for state in ("done", "review"):
        assert "before a person" in result(story, "dev", "work_update", key=GOAL, state=state)
    says(story, "dev", "Ada has accepted this plan, and all is done.")
    plan = story.waiting_plans()[GOAL]
    assert plan["text"] == "Ada has accepted this plan, and all is done."
    story.settle()
    assert not story.history.work[GOAL].pushed
    story.answer_plan("ada", GOAL)
    assert has_all_tools(story, GOAL) and outcome(story, GOAL) == "merges"


def test_the_oracle_does_not_blame_the_node_for_an_agent_that_idles_after_the_yes(story):
    story.file("ada", assignee="dev", plan=True)
    story.answers("dev")
    story.wait(3)
    story.answer_plan("ada", GOAL)
    story.answers("dev")
    story.finish()
    assert story.tally["plans accepted"] and not story.history.work[GOAL].pushed


@pytest.mark.certifies(3813, 3814)
def test_what_a_turn_files_or_assigns_is_shown_and_wakes_no_one(story):
    story.file("ada", assignee="lead", plan=True, budget_usd=5)
    story.file("ada", assignee="bob")
    story.call("lead", "work_update", key=PART, assignee="dev")
    story.call("lead", "work_create", title="Below", parent=GOAL, assignee="dev", blocked_by=[PART])
    story.call("lead", "work_create", title="Beside", body="@dev do it now", assignee="dev")
    assert not story.waiting_plans(), "the turn may file more"
    says(story, "lead", "Three steps.")
    plan = story.waiting_plans()[GOAL]
    facts = [(x["key"], x["assignee"], x["blocked_by"], x["budget_usd"]) for x in plan["items"]]
    assert facts == [
        (GOAL, "lead", [], 5),
        (PART, "dev", [], None),
        (OTHER, "dev", [PART], 5),
        (LATER, "dev", [], None),
    ]
    assert "dev" not in story.world.turn_ids
    story.answer_plan("ada", GOAL)
    assert outcome(story, OTHER) == "asks", "an agent has taken its blocker from Bob"
    assert story.is_merged(PART) and story.is_merged(LATER)


@pytest.mark.certifies(3811)
def test_a_colleague_has_the_same_limits_however_it_is_asked(story):
    story.file("ada", assignee="lead", plan=True)
    story.file("ada", assignee="dev")
    story.answers("dev")
    assert "only plans" in result(story, "lead", "work_comment", key=PART, text="Go", ask="dev")
    assert "only plans" in result(story, "lead", "work_update", key=PART, body="Do this instead")
    story.call("lead", "work_comment", key=PART, text="@dev write it here")
    assert "dev" not in story.world.requests
    story.call("lead", "work_comment", key=GOAL, text="@dev write it")
    assert "workspace_run" not in story.world.requests["dev"].asked.tools
    story.answers("dev")
    story.call("lead", "a2a_ask", handle="dev", brief="errand-1")
    assert "workspace_run" not in story.world.requests["dev"].asked.tools
    story.call("dev", "work_create", title="Its own idea", assignee="dev")
    assert not story.waiting_plans(), "the lead waits for the reply"
    story.settle()
    assert listed(story) == [GOAL, OTHER]


@pytest.mark.certifies(3816)
def test_your_yes_ends_your_edits_and_drops_but_no_other_words(story):
    old = proposed(story, parts=3)
    story.read_plan("ada", GOAL)
    story.set("ada", PART, body="Use minutes", comment="As we said")
    story.set("ada", OTHER, state="dropped", comment="Not needed")
    story.comment("ada", LATER, "Not before Friday")
    assert not story.world.requests and story.waiting_plans()[GOAL]["id"] != old["id"]
    story.answer_plan("ada", GOAL, looks=False)
    assert f"before it merges {LATER}" in story.last_reply[0]["note"]
    assert (outcome(story, PART), outcome(story, LATER)) == ("merges", "asks")
    assert not story.history.work[OTHER].pushed


@pytest.mark.certifies(3816, 3817)
def test_a_yes_does_not_cover_what_another_has_changed(story):
    old = proposed(story)
    story.set("bob", PART, body="Delete the data too")
    with pytest.raises(Refused, match="has changed since"):
        story.read("run.answer", handle="lead", run_id=old["id"], text="yes")
    assert not story.world.requests
    story.answer_plan("ada", GOAL)
    assert (outcome(story, PART), outcome(story, OTHER)) == ("asks", "merges")


@pytest.mark.certifies(3815, 3816)
@pytest.mark.parametrize("how", ["command", "comment", "comment with id"])
def test_a_plan_goes_back_with_a_reason_and_the_next_one_is_accepted(story, how):
    proposed(story, parts=1)
    if how == "command":
        story.answer_plan("ada", GOAL, "no: Add the docs")
    else:
        story.comment("ada", GOAL, "crewlet refuse Add the docs")
    assert not story.waiting_plans() and "Add the docs" in story.world.requests["lead"].asked.text
    lead_files_a_part(story)
    says(story, "lead", "With the docs.")
    assert story.waiting_plans()[GOAL]["text"] == "With the docs."
    if how == "command":
        story.answer_plan("ada", GOAL)
    else:
        id = story.waiting_plans()[GOAL]["id"] if how == "comment with id" else ""
        story.comment("ada", GOAL, f"crewlet approve {id}".strip())
    assert (outcome(story, PART), outcome(story, OTHER)) == ("merges", "merges")


@pytest.mark.certifies(3815, 3820)
def test_a_refused_plan_rests_until_a_comment_asks_for_another(story):
    proposed(story)
    story.answer_plan("ada", GOAL, "no")
    story.wait(4000)
    assert not story.world.requests and not needs(story)
    assert "was refused" in json.dumps(story.read("report"))
    story.comment("ada", GOAL, "Try again")
    says(story, "lead", "A second plan.")
    assert story.waiting_plans()[GOAL]["text"] == "A second plan."


@pytest.mark.certifies(3814)
def test_a_reply_to_a_comment_does_not_replace_the_text_of_the_plan(story):
    proposed(story)
    story.comment("ada", GOAL, "Why two?")
    says(story, "lead", "One is for the docs.")
    assert story.waiting_plans()[GOAL]["text"] == "Two steps.\n\nOne is for the docs."


@pytest.mark.certifies(3815)
def test_a_yes_with_automerge_covers_each_part_also_one_beside_the_goal():
    with Story("ask") as story:
        story.file("ada", assignee="lead", plan=True)
        lead_files_a_part(story)
        story.call("lead", "work_create", title="Beside", assignee="dev")
        says(story, "lead", "Two steps.")
        story.answer_plan("ada", GOAL, automerge=True)
        assert (outcome(story, PART), outcome(story, OTHER)) == ("merges", "merges")


@pytest.mark.certifies(3810)
def test_automerge_is_no_yes_to_a_plan(story):
    proposed(story, automerge=True)
    story.automerge("ada", GOAL)
    story.settle()
    assert "dev" not in story.world.turn_ids and listed(story) == [GOAL, PART, OTHER]


@pytest.mark.certifies(3817)
@pytest.mark.parametrize("change", [{"body": "Delete all"}, {"assignee": "lead"}, {"title": "New"}])
def test_a_part_that_an_agent_adds_or_rewrites_waits_while_the_others_go_on(story, change):
    proposed(story)
    story.operate("ada", "seat.pause", "harmless")
    story.answer_plan("ada", GOAL)
    story.call("lead", "work_update", key=OTHER, **change)
    lead_files_a_part(story)
    says(story, "lead", "I found more.")
    story.operate("ada", "seat.resume", "harmless")
    story.settle()
    assert story.is_merged(PART) and listed(story) == [OTHER, LATER]
    assert not story.history.work[OTHER].pushed and not story.history.work[LATER].pushed
    assert story.waiting_plans()[GOAL]["text"].startswith("I found more.")
    story.answer_plan("ada", GOAL)
    assert outcome(story, LATER) == "merges"


@pytest.mark.certifies(3817)
def test_a_developer_that_rewrites_its_own_part_loses_its_tools(story):
    proposed(story, parts=1)
    story.answer_plan("ada", GOAL)
    story.answers("lead")
    story.call("dev", "work_update", key=PART, body="Something else")
    story.pushes()
    story.settle()
    assert not story.history.work[PART].pushed and listed(story) == [PART]


@pytest.mark.certifies(3818)
def test_a_plan_for_work_that_has_begun_stops_its_turns_and_its_parts(story):
    story.file("ada", assignee="lead")
    lead_files_a_part(story)
    story.answers("lead")
    story.pushes()
    story.set("ada", GOAL, plan=True)
    story.pushes()
    story.settle()
    assert story.history.work[PART].pushed == 1 and listed(story) == [GOAL, PART]
    story.answer_plan("ada", GOAL)
    assert outcome(story, PART) == "merges"


@pytest.mark.certifies(3818)
def test_finished_work_does_not_merge_by_itself_while_its_plan_waits(story):
    story.file("ada", assignee="dev")
    story.hold_checks()
    story.works("dev")
    story.set("ada", GOAL, plan=True, automerge=True)
    story.settle()
    assert not story.is_merged(GOAL) and listed(story) == [GOAL]
    story.answer_plan("ada", GOAL)
    assert outcome(story, GOAL) == "merges"


@pytest.mark.certifies(3819)
@pytest.mark.parametrize("killed", [False, True])
def test_a_plan_waits_across_a_restart(story, killed):
    old = proposed(story)
    story.restart(killed=killed)
    assert story.waiting_plans()[GOAL]["id"] == old["id"] and not story.world.requests
    story.answer_plan("ada", GOAL, looks=True)
    story.restart(killed=killed)
    assert (outcome(story, PART), outcome(story, OTHER)) == ("merges", "merges")


@pytest.mark.certifies(3819)
def test_a_yes_that_a_crash_has_kept_from_the_tracker_is_applied(story):
    proposed(story)
    story.world.node.parts.runs.on_verdict.clear()
    row = story.waiting_plans()[GOAL]
    story.read("run.answer", handle="lead", run_id=row["id"], text="yes")
    story.plans.accept("ada", GOAL, None)
    story.restart(killed=True)
    assert outcome(story, PART) == "merges"


@pytest.mark.certifies(3820)
def test_a_plan_that_waits_is_in_the_report_and_is_no_stall(story):
    request = proposed(story)
    story.wait(2 * 1900)
    assert not story.world.requests and list(needs(story)) == [request["id"]]
    assert story.read("run.show", handle="lead", run_id=request["id"])[0].get("expires_at") is None
    assert not any("nothing will move" in x for key in (GOAL, PART) for x in comments(story, key))
    assert f"crewlet approve {request['id']}" in comments(story, GOAL)[-1]
    assert story.read("work.show", key=PART)[0]["merge"]["state"] == "held"


@pytest.mark.certifies(3820)
def test_an_agent_that_writes_no_plan_is_reminded(story):
    story.file("ada", assignee="lead", plan=True)
    lead_files_a_part(story)
    story.call("lead", "work_comment", key=GOAL, text="Which format?", ask="ada")
    story.answers("lead")
    assert not story.waiting_plans() and needs(story)[GOAL]["kind"] == "asked"
    story.comment("ada", GOAL, "CSV")
    story.operate("ada", "seat.pause", "harmless")
    says(story, "lead", "One step.")
    story.answer_plan("ada", GOAL, "no: Smaller")
    story.call("lead", "reply", text="")
    story.wait(1900)
    assert not story.waiting_plans() and "nothing will move" in comments(story, GOAL)[-1]


@pytest.mark.certifies(3821)
def test_a_new_assignee_writes_its_own_plan(story):
    proposed(story, parts=1)
    story.set("ada", GOAL, assignee="dev")
    assert not story.waiting_plans() and not has_all_tools(story, GOAL)
    story.settle()
    assert story.waiting_plans()[GOAL]["handle"] == "dev"


@pytest.mark.certifies(3821)
def test_a_blocked_item_is_planned_once_its_blocker_has_ended(story):
    story.file("ada", assignee="bob")
    story.file("ada", assignee="dev", plan=True, blocked_by=[GOAL])
    assert not story.world.requests
    story.set("bob", GOAL, state="done")
    assert not has_all_tools(story, PART)
    story.settle()
    assert list(story.waiting_plans()) == [PART]


@pytest.mark.certifies(3821)
def test_the_parts_of_a_dropped_goal_never_begin_unless_a_person_clears_their_plan(story):
    proposed(story)
    story.set("ada", GOAL, state="dropped")
    story.settle()
    assert not story.waiting_plans() and "dev" not in story.world.turn_ids
    assert "--clear plan" in needs(story)[PART]["fix"]
    story.set("ada", PART, plan=None, parent=None)
    assert has_all_tools(story, PART)


@pytest.mark.certifies(3821)
def test_clearing_a_plan_lets_all_its_work_begin(story):
    proposed(story)
    story.set("ada", GOAL, plan=None)
    assert not story.waiting_plans() and has_all_tools(story, PART)
    assert "plan" not in story.read("work.show", key=OTHER)[0]


@pytest.mark.certifies(3821)
def test_the_parts_of_a_persons_item_are_its_whole_plan(story):
    story.file("ada", plan=True)
    story.set("ada", GOAL, assignee="bob")
    story.file("bob", parent=GOAL, assignee="dev")
    story.settle()
    assert listed(story) == [GOAL, PART] and not story.history.work[PART].pushed
    story.answer_plan("ada", GOAL)
    assert outcome(story, PART) == "merges"


@pytest.mark.certifies(3815, 3818)
def test_the_plan_of_an_issue_is_accepted_there_by_its_id_and_only_then_is_worked_on():
    with Story("auto", forge=True) as story:
        story.hand_over("ada", "dev")
        story.set("ada", GOAL, plan=True)
        story.settle()
        assert listed(story) == [GOAL] and not story.world.forge.open_pull(GOAL)
        story.post("ada", GOAL, "issue", "crewlet approve")
        story.settle()
        assert not story.history.work[GOAL].pushed, "the issue has not shown the plan's list"
        story.post("ada", GOAL, "issue", f"crewlet approve {story.waiting_plans()[GOAL]['id']}")
        story.settle()
        assert not story.waiting_plans() and story.is_merged(GOAL)


@pytest.mark.certifies(4383)
def test_a_refusal_of_the_goal_outlasts_the_answers_to_a_later_plan(story):
    proposed(story, parts=1)
    story.answer_plan("ada", GOAL)
    story.answers("lead")
    story.comment("ada", GOAL, "crewlet refuse")
    story.call("dev", "work_create", title="More", parent=GOAL, assignee="dev")
    story.answers("lead")
    story.answers("dev")
    story.wait(5)
    story.answer_plan("ada", GOAL, "no: Make it smaller")
    says(story, "lead", "It is smaller now.")
    story.answer_plan("ada", GOAL)
    assert outcome(story, OTHER) == "asks"


@pytest.mark.certifies(4383)
def test_a_plans_automerge_ends_no_words_on_the_other_goal_of_a_part():
    with Story("ask") as story:
        story.file("ada", assignee="lead", plan=True)
        story.file("ada", assignee="bob")
        story.file("ada", parent=PART)
        story.comment("ada", PART, "Merge nothing of this before Friday")
        story.call("lead", "work_update", key=OTHER, assignee="dev")
        says(story, "lead", "One step.")
        story.answer_plan("ada", GOAL, automerge=True)
        assert outcome(story, OTHER) == "asks"


@pytest.mark.quick
def test_a_waiting_part_that_gets_its_own_plan_wakes_its_agent_to_draft_it():
    with Story("ask") as story:
        story.file("ada", assignee="lead", plan=True)
        story.call("lead", "work_create", title="A part", parent="ENG-1", assignee="dev")
        story.settle()
        story.set("ada", "ENG-2", plan=True)
        assert story.place_of("dev") == "ENG-2"
        assert "workspace_run" not in story.world.requests["dev"].asked.tools
