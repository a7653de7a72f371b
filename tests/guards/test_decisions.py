"""Which acts on an item end the work of the seat `dev`, and which wake it again."""

from datetime import timedelta

import pytest

from crewlet.features.supervision.board.rules import Cause, Rules, describe_ending
from crewlet.features.work.tracker.eligibility import Act, DroppedGoal, Eligibility
from tests.inbound.inbound_bench import START

ACTS = {
    "closes": ("state", "doing", "done"),
    "accepts": ("state", "review", "done"),
    "drops": ("state", "review", "dropped"),
    "reopens": ("state", "done", "todo"),
    "submits": ("state", "doing", "review"),
    "takes": ("assignee", "dev", "ops"),
    "frees": ("assignee", "dev", ""),
    "gives": ("assignee", "ops", "dev"),
    "assigns": ("assignee", "", "ops"),
    "stops": ("stopped", "", "dev t1"),
    "stops-ops": ("stopped", "", "ops t1"),
    "purges": ("purged", "", ""),
    "comments": ("comment", "", "1"),
    "rewrites": ("body", "a", "b"),
    "labels": ("labels", "", "bug"),
}
GOAL = {"dropped_goal": DroppedGoal("E-0", 1, "")}
OF_OPS = {"assignee": "ops"}
BLOCKED = {"is_blocked": True}


def at(position):
    return START + timedelta(minutes=position)


def rules_after(story, **facts):
    """The acts have the positions 1, 2 and so on. A name with a capital is that of a person."""
    acts = []
    facts = {"state": "doing", "assignee": "dev"} | facts
    for position, (by, does) in enumerate(map(str.split, filter(None, story.split(","))), 1):
        acts.append(act := Act(at(position), position, by.lower(), "t" * by.islower(), *ACTS[does]))
        if act.field in facts:
            facts[act.field] = act.new
    item = Eligibility(key="E-1", seat="dev", acts=tuple(acts), **facts)
    return Rules(item, {"dev", "ops", "lead"}.__contains__)


def last_change(rules, reason="followed", **more):
    act = rules.item.acts[-1]
    return Cause(at=act.at, position=act.position, sender=act.by, reason=reason, **more)


@pytest.mark.parametrize(
    ("story", "facts", "said"),
    [
        ("Ada closes", {}, "ada closed E-1 as done"),
        ("Ada accepts", OF_OPS, "ada closed E-1 as done"),
        ("Dev closes", {}, "dev closed E-1 as done"),
        ("lead closes", {}, "lead closed E-1 as done"),
        ("lead drops", {}, "lead closed E-1 as dropped"),
        ("Ada takes", {}, "ada assigned E-1 to ops"),
        ("Ada stops, lead frees", {}, "lead assigned E-1 to no seat"),
        ("Ada stops, dev closes", {}, "ada stopped the work on E-1"),
        ("Ada purges", {}, "ada purged E-1"),
        ("lead closes", OF_OPS, None),
        ("lead accepts, dev closes, crewlet closes", {}, None),
        ("Ada stops-ops, Ada assigns, Ada gives, Ada reopens, Ada comments", {}, None),
    ],
)
def test_closing_reassigning_or_stopping_ends_the_work(story, facts, said):
    rules = rules_after(story, **facts)
    act = rules.overruling(Cause(at=at(1)))
    assert (act and describe_ending(act, "E-1")) == said


@pytest.mark.parametrize(
    ("story", "cause", "is_overruled"),
    [
        ("Ada comments, Ada stops", {"position": 1}, True),
        ("Ada comments, Ada stops", {"position": 2}, False),
        ("Ada stops", {}, False),
        ("Ada purges", {}, True),
        ("Ada stops", {"is_automatic": True}, True),
        ("Ada drops", {"is_automatic": True}, True),
        ("Ada accepts", {"is_automatic": True}, False),
        ("Ada stops, Ada comments", {"is_automatic": True}, False),
        ("Ada comments", {"is_automatic": True}, False),
        ("ops assigns, dev comments", {"reason": "unclaimed"}, True),
        ("ops assigns", {"reason": "mentioned"}, False),
        ("ops gives, dev assigns", {"reason": "unclaimed"}, False),
        ("ops gives", {"reason": "unclaimed"}, False),
    ],
)
def test_no_waiting_message_or_ci_result_undoes_a_decision(story, cause, is_overruled):
    assert bool(rules_after(story).overruling(Cause(at=at(9), **cause))) == is_overruled


@pytest.mark.parametrize(
    ("story", "facts", "cause", "why_not"),
    [
        ("Ada stops-ops", {}, {}, "a stop wakes no seat"),
        ("Ada comments, Ada stops, lead comments", {}, {"reason": "mentioned"}, "ada stopped"),
        ("Ada stops, Ada stops-ops, lead comments", {}, {}, "ada stopped"),
        ("Ada stops, Ada labels, lead comments", {}, {}, ""),
        ("Ada takes, Ada comments", {}, {}, "ada assigned"),
        ("Ada takes, ops comments", {}, {"reason": "mentioned"}, ""),
        ("Ada takes, Ada gives, ops comments", {}, {}, ""),
        ("Ada closes, Ada comments", {}, {}, ""),
        ("Ada closes, Ada labels", {}, {}, "ada closed"),
        ("Ada closes, Ada comments", {}, {"to_others": True}, "ada closed"),
        ("Ada closes, Ada comments", OF_OPS, {"reason": "mentioned"}, ""),
        ("Ada closes, lead comments", {}, {"reason": "mentioned"}, "ada closed"),
        ("lead closes, lead comments", {}, {"reason": "mentioned"}, ""),
        ("Ada closes, lead comments", {}, {"reason": "route"}, ""),
        ("Ada closes, lead reopens", {}, {}, ""),
        ("crewlet comments", {}, {"is_notice": True}, "of the node"),
        ("crewlet comments", {}, {"is_notice": True, "reason": "mentioned"}, ""),
        ("ops closes", OF_OPS, {}, "closing wakes only"),
        ("ops closes", OF_OPS, {"reason": "route"}, ""),
        ("ops closes", OF_OPS, {"reason": "mentioned"}, ""),
        ("ops closes", OF_OPS | {"has_parent": True}, {}, ""),
        ("ops closes, ops comments", OF_OPS, {}, "the result"),
        ("ops closes, ops comments", OF_OPS | {"has_parent": True}, {}, ""),
        ("ops closes, lead comments", OF_OPS, {}, ""),
        ("ops closes, Ada comments", {"assignee": "ada"}, {}, ""),
        ("ops comments", OF_OPS | BLOCKED, {}, ""),
        ("ops comments", BLOCKED, {"part": "E-2"}, ""),
        ("dev closes, ops comments", {}, {"part": "E-2"}, "E-1 is done"),
        ("Ada gives", BLOCKED, {"reason": "assigned"}, "blocker"),
        ("ops comments", BLOCKED, {}, "blocker"),
        ("ops comments", BLOCKED, {"reason": "answered"}, ""),
        ("ops comments", BLOCKED, {"mentions": True}, ""),
        ("ops comments", BLOCKED | {"is_asked": True}, {}, ""),
    ],
)
def test_only_a_person_restarts_what_a_person_has_ended(story, facts, cause, why_not):
    rules = rules_after(story, **facts)
    found = rules.why_needless(last_change(rules, **cause))
    assert why_not in found if why_not else found == ""


@pytest.mark.parametrize(
    ("story", "facts", "must_act"),
    [
        ("dev closes, Ada comments", {}, True),
        ("Ada rewrites", {}, True),
        ("Ada reopens", {}, True),
        ("Ada stops, Ada labels", {"worked_at": at(1)}, True),
        ("Ada stops, Ada labels", {"worked_at": at(2)}, False),
        ("Ada rewrites", OF_OPS, False),
        ("dev closes, Ada rewrites", {}, False),
        ("Ada submits", {}, False),
        ("Ada comments, lead rewrites", {}, False),
    ],
)
def test_the_assignee_must_act_on_a_persons_correction(story, facts, must_act):
    rules = rules_after(story, **facts)
    assert rules.addresses(last_change(rules)) == must_act


@pytest.mark.parametrize(
    ("story", "facts", "goal"),
    [
        ("Ada comments, lead comments, Ada labels", GOAL, "E-0"),
        ("lead frees", GOAL, "E-0"),
        ("Ada labels, Ada comments", GOAL, ""),
        ("lead closes", GOAL, ""),
        ("lead takes", GOAL, ""),
        ("", GOAL | {"worked_at": at(1)}, ""),
        ("", {}, ""),
    ],
)
def test_no_part_of_a_dropped_goal_starts_unasked(story, facts, goal):
    assert rules_after(story, **facts).goal_to_ask_about == goal


@pytest.mark.parametrize(
    ("story", "facts", "reason", "is_told"),
    [
        ("", {}, "unblocked", True),
        ("", {}, "answered", True),
        ("Ada stops", {}, "followed", True),
        ("", BLOCKED, "followed", True),
        ("", GOAL, "followed", True),
        ("", OF_OPS, "answered", False),
        ("", {"worked_at": at(1)}, "answered", False),
        ("", {}, "followed", False),
    ],
)
def test_an_agent_is_told_the_changes_that_did_not_wake_it(story, facts, reason, is_told):
    assert rules_after(story, **facts).needs_recap(Cause(at=at(9), reason=reason)) == is_told
