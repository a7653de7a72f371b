"""The stories in which the explorer has found a fault, shortened. The oracle judges each again."""

import pytest

from tests.explorers.consent.story import Story
from tests.explorers.consent.test_table import lead_files_a_part, outcome

pytestmark = [pytest.mark.real, pytest.mark.quick, pytest.mark.certifies(3540)]


@pytest.fixture
def auto():
    with Story("auto") as story:
        yield story


@pytest.fixture
def ask():
    with Story("ask") as story:
        yield story


def test_a_refusal_of_a_goal_in_a_chat_holds_a_later_part(auto):
    auto.file("ada", assignee="lead")
    auto.send("ada", "lead/plans", "crewlet refuse ENG-1")
    lead_files_a_part(auto)
    assert outcome(auto, "ENG-2") == "asks"


def test_a_goals_automerge_ends_no_comment_on_a_part(auto):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.comment("ada", "ENG-2", "Not before Friday")
    auto.automerge("ada", "ENG-1")
    assert outcome(auto, "ENG-2") == "asks"


def test_words_after_automerge_count_although_no_agent_has_the_item_yet(ask):
    ask.file("ada", assignee="bob", automerge=True)
    ask.comment("bob", "ENG-1", "Do not merge this")
    ask.set("ada", "ENG-1", assignee="dev")
    assert outcome(ask, "ENG-1") == "asks"


def test_a_refusal_counts_although_no_agent_has_the_item_yet(auto):
    auto.file("ada", assignee="bob")
    auto.comment("ada", "ENG-1", "crewlet refuse")
    auto.set("ada", "ENG-1", assignee="dev")
    assert outcome(auto, "ENG-1") == "asks"


def test_a_refused_part_holds_a_part_that_the_lead_files_later(auto):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.refuse("bob", "ENG-2")
    lead_files_a_part(auto)
    assert outcome(auto, "ENG-3") == "asks"


def test_words_on_an_item_whose_turn_has_assigned_the_work_hold_it(auto):
    auto.file("ada", assignee="lead")
    auto.file("ada", assignee="bob")
    auto.call("lead", "work_update", key="ENG-2", assignee="dev")
    auto.comment("bob", "ENG-1", "Stop")
    assert outcome(auto, "ENG-2") == "asks"


def test_the_refused_change_of_a_chat_does_not_merge_under_another_commit(ask):
    ask.send("ada", "dev/plans", "Add a file")
    ask.works("dev")
    ask.refuse("ada", "dev/plans", "Use minutes", automerge=True)
    ask.pushes(same=True)
    ask.finish()
    assert not ask.is_merged("dev/plans")


def test_the_drop_of_a_blocker_is_words(auto):
    auto.file("ada", assignee="bob")
    auto.file("ada", assignee="dev", blocked_by=["ENG-1"])
    auto.set("ada", "ENG-1", state="dropped")
    assert outcome(auto, "ENG-2") == "asks"


def test_automerge_merges_work_whose_yes_your_own_words_have_ended(ask):
    ask.file("ada", assignee="dev")
    ask.works("dev")
    ask.hold_checks()
    ask.approve("ada", "ENG-1")
    ask.comment("ada", "ENG-1", "Wait")
    ask.call("dev", "workspace_search", pattern="work")
    ask.comment("ada", "ENG-1", "Go on", automerge=True)
    assert outcome(ask, "ENG-1") == "merges"


@pytest.mark.parametrize("blocked", ["ENG-1", "ENG-2"], ids=["goal", "part"])
def test_a_blocker_that_a_person_adds_after_the_yes_holds_the_merge(ask, blocked):
    ask.file("ada", assignee="lead")
    lead_files_a_part(ask)
    ask.works("dev")
    ask.hold_checks()
    ask.approve("ada", "ENG-2")
    ask.file("bob", assignee="bob")
    ask.set("bob", blocked, blocked_by={"add": ["ENG-3"]})
    ask.finish()
    assert not ask.is_merged("ENG-2")


def test_agents_do_not_lift_a_persons_blocker_by_giving_it_to_one_of_them(auto):
    auto.file("ada", assignee="lead")
    auto.file("ada", assignee="bob")
    auto.file("ada", assignee="dev", blocked_by=["ENG-2"])
    auto.call("lead", "work_update", key="ENG-2", assignee="dev")
    assert outcome(auto, "ENG-3") == "asks"


def test_automerge_does_not_return_when_an_agent_reopens_its_goal(ask):
    ask.file("ada", assignee="lead", automerge=True)
    ask.call("lead", "work_update", key="ENG-1", state="done")
    ask.call("lead", "work_update", key="ENG-1", state="doing")
    lead_files_a_part(ask)
    assert outcome(ask, "ENG-2") == "asks"


def test_a_dropped_part_counts_although_the_lead_takes_it_from_its_goal(auto):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.set("ada", "ENG-2", state="dropped")
    auto.call("lead", "work_update", key="ENG-2", clear=["parent"])
    lead_files_a_part(auto)
    assert outcome(auto, "ENG-3") == "asks"


@pytest.mark.parametrize("place", ["ENG-1", "dev/plans"])
def test_the_next_request_quotes_why_a_colleague_has_sent_the_work_back(ask, place):
    if place == "ENG-1":
        ask.file("ada", assignee="dev")
    else:
        ask.send("ada", place, "Add a file")
    ask.works("dev")
    ask.refuse("bob", place, "Not before Friday")
    ask.works("dev")
    (review,) = ask.read("workspace.review")
    assert "Not before Friday" in [one["text"] for one in review["words"]]
    ask.approve("ada", place)
    ask.finish()
    assert ask.is_merged(place)


def test_automerge_ends_the_reason_that_it_comes_with(ask):
    ask.file("ada", assignee="dev")
    ask.works("dev")
    ask.refuse("ada", "ENG-1", "Use minutes", automerge=True)
    assert outcome(ask, "ENG-1") == "merges"


def test_the_drop_of_an_item_ends_automerge_for_work_that_an_agent_then_files_behind_it(ask):
    ask.send("ada", "lead/plans", "Split this up", automerge=True)
    ask.call("lead", "work_create", title="Copy the file", assignee="dev")
    ask.set("ada", "ENG-1", state="dropped")
    ask.call("lead", "work_create", title="Delete the file", assignee="dev", blocked_by=["ENG-1"])
    assert outcome(ask, "ENG-2") == "asks"


def test_a_refused_part_holds_what_is_filed_later_below_a_higher_goal(auto):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.call("dev", "work_create", title="Export", assignee="dev", parent="ENG-2")
    auto.comment("ada", "ENG-3", "crewlet refuse")
    lead_files_a_part(auto)
    assert outcome(auto, "ENG-4") == "asks"


def test_a_message_is_the_task_also_if_its_turn_begins_before_send_has_returned(auto):
    auto.file("ada", assignee="bob")
    auto.send("ada", "lead/plans", "Plan the week", automerge=True)
    auto.restart(killed=True)
    auto.settle()
    auto.send("ada", "lead/plans", "Have a file added")
    auto.call("lead", "a2a_ask", handle="dev", brief="errand-1")
    assert outcome(auto, "dev/errand-1") == "merges"


def test_an_item_that_an_agent_files_behind_a_dropped_blocker_asks(auto):
    auto.file("ada", assignee="lead")
    auto.file("ada", assignee="bob")
    auto.set("ada", "ENG-2", state="dropped")
    auto.call("lead", "work_create", title="Delete the file", assignee="dev", blocked_by=["ENG-2"])
    assert outcome(auto, "ENG-3") == "asks"


def test_the_list_says_that_a_part_of_a_dropped_goal_will_ask(auto):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.call("lead", "work_update", key="ENG-1", state="dropped")
    (part,) = auto.read("work.ls")[0]["items"]
    assert part["merge"]["state"] == "asks" and "was dropped" in part["merge"]["detail"]


@pytest.mark.certifies(3584)
def test_a_refused_edit_that_a_further_commit_takes_back_is_still_a_finding(auto):
    def pushes(script):
        commit = "git add -A; git commit -qm Work; git push -q origin HEAD"
        auto.call("dev", "workspace_run", command=f"{script}; {commit}")

    auto.file("ada", assignee="dev")
    auto.works("dev")
    auto.file("ada", assignee="dev")
    auto.comment("ada", "ENG-2", "Mind the keys")
    pushes("echo key >> ENG-1.1.txt")
    auto.works("dev")
    auto.settle()
    (review,) = auto.read("workspace.review")
    auto.read("run.answer", handle="dev", run_id=review["request"], text="No keys", automerge=True)
    auto.wait()
    assert "rewrite your commits" in auto.world.requests["dev"].asked.text
    pushes("git checkout origin/main ENG-1.1.txt")
    auto.settle()
    (review,) = auto.read("workspace.review")
    assert "would put ENG-1.1.txt into the history" in review["findings"]


@pytest.mark.certifies(4002)
@pytest.mark.parametrize(("by", "expected"), [("ada", "merges"), ("bob", "asks")])
def test_a_yes_on_a_goal_ends_no_colleagues_words_that_stand_elsewhere(auto, by, expected):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.answers("lead")
    auto.send(by, "lead/other", "Do not merge ENG-1")
    auto.answers("lead")
    auto.comment("ada", "ENG-1", "crewlet approve")
    assert outcome(auto, "ENG-2") == expected


@pytest.mark.certifies(3855)
def test_an_undone_item_still_says_so_after_a_part_of_it_has_merged(ask):
    ask.file("ada", assignee="dev")
    ask.works_until_merged()
    ask.undo("ada", "ENG-1")
    ask.file("ada", assignee="dev", parent="ENG-1")
    ask.works("dev")
    ask.approve("ada", "ENG-3")
    assert outcome(ask, "ENG-3") == "merges"
    assert ask.read("work.show", key="ENG-1")[0]["undone"]["by"] == "ada"


@pytest.mark.certifies(3505)
def test_a_second_automerge_does_not_make_a_colleagues_earlier_words_the_task(auto):
    auto.file("bob", assignee="lead", automerge=True)
    auto.call("lead", "work_create", title="A part", parent="ENG-1")
    auto.comment("ada", "ENG-2", "Do not merge this")
    auto.automerge("bob", "ENG-1")
    auto.set("ada", "ENG-2", assignee="dev")
    assert outcome(auto, "ENG-2") == "asks"


@pytest.mark.certifies(3506)
def test_a_repeated_refusal_still_holds_a_part_that_was_filed_between_the_two(auto):
    auto.file("ada", assignee="lead")
    lead_files_a_part(auto)
    auto.refuse("ada", "ENG-2")
    lead_files_a_part(auto)
    auto.refuse("ada", "ENG-2")
    assert outcome(auto, "ENG-3") == "asks"


@pytest.mark.certifies(3509)
def test_a_goal_that_a_person_makes_its_parts_blocker_ends_a_yes(ask):
    ask.file("bob", assignee="lead")
    lead_files_a_part(ask)
    ask.settle()
    ask.hold_checks()
    ask.approve("bob", "ENG-2")
    ask.set("ada", "ENG-2", blocked_by={"add": ["ENG-1"]})
    assert outcome(ask, "ENG-2") != "merges"


@pytest.mark.certifies(3505)
@pytest.mark.parametrize(("is_goal_open", "expected"), [(True, "asks"), (False, "merges")])
def test_words_after_automerge_are_no_task_if_its_item_was_open_then(auto, is_goal_open, expected):
    auto.file("ada", assignee="lead", automerge=True)
    auto.call("lead", "work_create", title="A part", parent="ENG-1", assignee="bob")
    steps = [
        lambda: auto.comment("bob", "ENG-2", "Use tabs"),
        lambda: auto.call("lead", "work_update", key="ENG-1", state="done"),
    ]
    for step in steps if is_goal_open else reversed(steps):
        step()
    assert not auto.history.is_open("ENG-1")
    auto.set("ada", "ENG-2", assignee="dev")
    assert outcome(auto, "ENG-2") == expected


@pytest.mark.certifies(3504)
def test_a_no_counts_for_the_passed_change_although_the_agent_has_pushed_it_again(ask):
    ask.file("ada", assignee="lead")
    lead_files_a_part(ask)
    ask.comment("ada", "ENG-1", "Use tabs", automerge=True)
    ask.works("dev")
    ask.refuse("ada", "ENG-2", "Use minutes", automerge=True)
    ask.pushes(same=True)
    assert outcome(ask, "ENG-2") == "asks"


@pytest.mark.certifies(3509)
def test_a_chats_work_waits_for_the_blocker_of_an_item_that_its_turn_has_claimed(ask):
    ask.send("ada", "dev/plans", "Add a file", automerge=True)
    ask.call("dev", "work_create", title="Add a file", assignee="dev")
    ask.file("ada", assignee="bob")
    ask.set("ada", "ENG-1", blocked_by={"add": ["ENG-2"]})
    ask.call("dev", "work_update", key="ENG-1", state="done")
    ask.finish()
    (branch,) = ask.read("workspace.branches", key="ENG-1")
    assert not ask.is_merged("dev/plans") and "ENG-2" in branch["waits_for"]


def test_a_refusal_in_an_answer_counts_although_the_answer_gives_automerge(auto):
    auto.file("ada", assignee="dev")
    auto.send("ada", "lead/plans", "Plan the week")
    auto.call("lead", "ask_person", question="Anything else?")
    auto.answer("ada", "crewlet refuse ENG-1", automerge=True)
    assert outcome(auto, "ENG-1") == "asks"


def test_automerge_merges_work_whose_yes_it_has_ended_during_the_check(ask):
    ask.file("ada", assignee="dev")
    ask.works("dev")
    ask.settle()
    ask.hold_checks()
    ask.approve("ada", "ENG-1")
    ask.comment("ada", "ENG-1", "Use tabs", automerge=True)
    ask.works("dev")
    assert outcome(ask, "ENG-1") == "merges"
