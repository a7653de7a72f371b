"""The queue of the pull requests for one base, without git or a forge."""

from datetime import timedelta
from random import Random

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import pull_inputs, queue
from crewlet.features.landing.checks.machine.landing import Ask, AskForHelp, Wake
from crewlet.features.landing.checks.machine.pull import MergeResult
from tests.features.landing.forge.test_rules import APPROVAL, CANCELLED, GREEN, RED, RUNNING, Story


def postpone(story, outcome, said="", **facts):
    facts = {"base": "m", "jobs": (GREEN,), "retries": 2, **facts}
    seen = pull_inputs.PullSnapshot(at=story.now, pull_request=story.found(), **facts)
    story.give(pull_inputs.Postponed(story.now, MergeResult(outcome, said), seen))


def on_new_base(story, base, **facts):
    story.fetch(story.landing.head, base=base)
    return story.read(base=base, is_checked=False, **facts)


def updated(merge="auto", **facts):
    story = Story(merge)
    story.read(**facts)
    postpone(story, "behind")
    story.fetch("a+")
    return story


def holds_up_others(story, minutes=0):
    other = replace(Story().landing, repo="another")
    return queue.waits_in_queue(other, [story.landing], story.now + timedelta(minutes=minutes))


@pytest.mark.certifies(1400)
@pytest.mark.parametrize("seed", range(5))
def test_eight_merge_with_seven_updates_in_any_order_of_reads(seed):
    random = Random(seed)
    waiting = [Story() for _ in range(8)]
    for number, one in enumerate(waiting):
        one.landing = replace(one.landing, repo=str(number))
        one.checked = one.contains = "m"
    base, dues = "m", []
    for _ in range(40):
        for one in random.sample(waiting, len(waiting)):
            one.fetch(one.landing.head, base=base)
            waits_in_queue = queue.waits_in_queue(
                one.landing, [other.landing for other in waiting], one.now
            )
            due = one.read(
                1, base=base, is_checked=one.checked == base, waits_in_queue=waits_in_queue
            )
            dues.append(due)
            if due == "check":
                one.passes()
                one.checked = base
                due = one.read(1, minutes=0, base=base)
            if due == "merge" and one.contains == base:
                waiting.remove(one)
                base += "m"
            elif due == "merge":
                postpone(one, "behind")
                dues.append(one.landing.pull.due)
                one.fetch(f"{one.landing.head}+")
                one.contains = base
    assert waiting == []
    assert (dues.count("check"), dues.count("update")) == (7, 7)


@pytest.mark.certifies(1400)
def test_a_forge_that_misses_the_update_is_quoted_to_a_person():
    """Gitea counts the missing commits once after a push, and keeps the old count if that fails."""
    story = updated()
    assert story.read() == "merge"
    for _ in range(2):
        postpone(story, "behind", "The head branch is behind the base branch")
        story.now += queue.UNDECIDED_FOR
    assert "can merge: The head branch is behind the base branch" in story.landing.waits_for
    assert not holds_up_others(story)


@pytest.mark.certifies(1400)
def test_an_update_keeps_the_pass_the_review_and_the_place():
    story = updated("ask", reviews=(APPROVAL,))
    assert story.read(60, jobs=(RUNNING,), reviews=(APPROVAL,)) == ""
    assert holds_up_others(story)
    assert story.read(reviews=(APPROVAL,)) == "merge"


@pytest.mark.certifies(1400)
def test_new_settings_cost_no_place_and_are_checked_before_the_merge():
    story = Story("auto")
    story.read(waits_in_queue=True)
    changed = {"has_new_settings": True, "is_checked": False}
    assert story.read(waits_in_queue=True, **changed) == ""
    assert holds_up_others(story)
    assert story.read(**changed) == "check"


@pytest.mark.certifies(1401)
@pytest.mark.parametrize(
    "facts",
    [
        {"jobs": (RED, RUNNING)},
        {"jobs": (CANCELLED,)},
        {"jobs": (), "minutes": 15},
        {"jobs": (RUNNING,), "minutes": 120},
        {"required_approvals": 1},
        {"is_paused": True},
        {"found": {"is_draft": True}},
        {"found": {"mergeability": "blocked"}},
        {"found": {"mergeability": "unknown"}, "times": 13},
    ],
    ids=str,
)
def test_what_lets_the_next_go(facts):
    story = updated()
    story.read(**facts)
    assert not holds_up_others(story)


@pytest.mark.certifies(1401)
def test_a_dead_node_and_a_hanging_check_let_the_next_go():
    story = updated()
    assert not holds_up_others(story, minutes=12)
    assert on_new_base(story, "n") == "check"
    assert holds_up_others(story)
    assert not holds_up_others(story, minutes=1)


@pytest.mark.certifies(1402)
@pytest.mark.parametrize(
    ("merge", "facts", "requests"),
    [
        ("auto", {"required_approvals": 2, "approvals": 1}, 0),
        ("ask", {"required_approvals": 1}, 0),
        ("ask", {"found": {"mergeability": "blocked"}}, 0),
        ("auto", {"is_paused": True}, 0),
        ("auto", {"waits_in_queue": True}, 0),
        ("off", {}, 0),
        ("ask", {}, 1),
    ],
)
def test_work_that_lacks_something_else_is_not_checked_again(merge, facts, requests):
    story = Story(merge)
    assert [on_new_base(story, base, **facts) for base in "nopq"] == [""] * 4
    assert story.count(Ask) == requests


def test_a_protection_that_the_node_cannot_read_costs_no_update_before_the_approval():
    story = Story()
    story.read(found={"mergeability": "blocked"})
    assert on_new_base(story, "n", found={"mergeability": "behind"}) == ""
    assert on_new_base(story, "n", found={"mergeability": "behind"}, approvals=1) == "check"


def test_the_wait_for_an_approval_says_why_a_person_decides():
    story = Story()
    story.read(required_approvals=1, why_needs_person="It is a stranger's.")
    assert story.landing.waits_for == "an approving review. It is a stranger's."


def test_an_approval_stays_wanted_while_a_new_base_is_fetched():
    story = Story()
    story.read(required_approvals=1)
    assert story.read(base="n", required_approvals=1) == "fetch"
    assert story.landing.pull.lacks_approval


def test_blocked_work_stays_so_while_github_works_out_its_verdict():
    story = Story("ask")
    story.read(found={"mergeability": "blocked"})
    assert on_new_base(story, "n", found={"mergeability": "unknown"}) == ""
    assert story.count(Ask) == 0


@pytest.mark.certifies(1402)
def test_a_person_is_told_after_three_tries_and_a_yes_gives_three_more():
    story = Story()
    assert [on_new_base(story, base) for base in "nopqr"] == ["check"] * 3 + [""] * 2
    assert not story.landing.is_under_way
    assert "crewlet approve E-1" in story.landing.waits_for
    story.answer()
    assert on_new_base(story, "s") == "check"


@pytest.mark.certifies(1401)
@pytest.mark.parametrize("news", [{"reviews": (APPROVAL,)}, {"jobs": (GREEN, GREEN)}])
@pytest.mark.parametrize("how", ["refused", "blocked"])
def test_refused_work_is_updated_again_only_after_news(how, news):
    story = updated()
    story.read(found={"mergeability": how})
    if how == "refused":
        postpone(story, how)
    assert on_new_base(story, "n", found={"mergeability": "behind"}) == ""
    assert on_new_base(story, "n", **news) == "check"


@pytest.mark.certifies(1407)
def test_a_refused_rebase_goes_back_once_for_each_commit():
    story = Story()
    for _ in range(2):
        story.passes(in_turn=True)
        story.read()
        postpone(story, "rebase")
    assert story.read() == ""
    assert (story.count(Wake), story.count(AskForHelp)) == (1, 1)
