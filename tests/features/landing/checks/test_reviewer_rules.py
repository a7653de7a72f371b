"""The rules of `workspace.reviewer`, without git."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace

from crewlet.company import parse_company
from crewlet.errors import ConfigError
from crewlet.features.landing.checks.machine import inputs, rules
from crewlet.features.landing.checks.machine.landing import (
    AgentReview,
    AskReviewer,
    EndReview,
    LastTurn,
    Wake,
)
from crewlet.features.landing.checks.turn.reviewer import verdict_in
from crewlet.features.work.tracker.results import CommentView
from crewlet.features.work.tracker.reviews import options_for
from tests.features.landing.checks.exploration import (
    HOLD,
    ITEM,
    START,
    answered,
    decided,
    finding,
    work,
)


def passed(landing, merge="auto", doubt="", **more):
    found = finding("passed", landing.head, doubt=doubt)
    return inputs.Passed(found, merge, **{"in_turn": True, "reviewer": "critic", **more})


def reviewed(verdict):
    def act(row):
        asked = row.agent_review or AgentReview(reviewer="critic", key=ITEM.key, commit="other")
        return inputs.Reviewed(replace(asked, verdict=verdict, by="critic", reason="Why"), rounds=1)

    return act


ACTS = {
    "push": lambda row: inputs.Pushed(work(f"c{row.head}"), (ITEM,)),
    "replay": lambda row: inputs.Replayed(row.head, work(f"r{row.head}"), ()),
    "claim": lambda row: answered("done"),
    "unclaim": lambda row: answered(""),
    "pass": passed,
    "pass-later": lambda row: passed(row, in_turn=False),
    "pass-ask": lambda row: passed(row, "ask"),
    "pass-doubt": lambda row: passed(row, doubt="It changes the Makefile."),
    "pass-held": lambda row: passed(row, hold=HOLD),
    "pass-forge": lambda row: passed(row, has_forge=True),
    "fail": lambda row: inputs.Failed(finding("failed", row.head), "agent", in_turn=True),
    "yes": reviewed("yes"),
    "no": reviewed("no"),
    "silence": reviewed("none"),
    "person": lambda row: decided(row, "yes"),
    "drop": lambda row: inputs.Withdrawn((ITEM.key,)),
    "move": lambda row: inputs.Reassigned(f"{row.seat}2"),
}


def after(story):
    landing = START
    for name in f"push claim {story}".split():
        landing = rules.step(landing, ACTS[name](landing))
    return landing


def count(landing, effect):
    return sum(isinstance(one, effect) for one in landing.effects)


@pytest.mark.certifies(1160, 1161, 1162)
@pytest.mark.parametrize(
    ("story", "state", "reviews", "wakes"),
    [
        ("pass", "reviewing", 1, 0),
        ("pass-forge", "reviewing", 1, 0),
        ("pass claim pass", "reviewing", 1, 0),
        ("pass-held", "held", 0, 0),
        ("pass yes pass-later", "approved", 1, 0),
        ("pass yes pass-forge", "submitted", 1, 0),
        ("pass yes pass-ask", "waiting", 1, 0),
        ("pass yes pass-doubt", "waiting", 1, 0),
        ("pass yes pass-held", "held", 1, 0),
        ("pass yes fail", "failed", 1, 0),
        ("pass yes replay pass-later", "approved", 1, 0),
        ("pass yes push pass", "reviewing", 2, 0),
        ("pass no", "pushed", 1, 1),
        ("pass no claim pass", "waiting", 1, 1),
        ("pass no push claim pass yes pass-later", "approved", 2, 1),
        ("pass no push pass no pass-later", "waiting", 2, 1),
        ("pass silence pass-later", "waiting", 1, 0),
        ("pass person pass-later", "approved", 1, 0),
    ],
)
def test_a_story_ends_in_its_state(story, state, reviews, wakes):
    landing = after(story)
    assert landing.state == state
    assert count(landing, AskReviewer) == reviews
    assert count(landing, Wake) == wakes


@pytest.mark.certifies(1160, 1161, 1162)
@given(st.lists(st.sampled_from(sorted(ACTS)), min_size=8, max_size=30))
@example(["yes", "push", "pass"])
@example(["no", "pass-forge", "pass-forge"])
def test_no_change_goes_on_without_a_yes_and_no_question_outlasts_its_review(names):
    landing = after("pass")
    has_yes = False
    for name in names:
        try:
            landing = rules.step(replace(landing, effects=()), ACTS[name](old := landing))
        except inputs.Stale:
            continue
        has_yes = name in ("yes", "person") or (has_yes and name != "push")
        assert has_yes or landing.state not in ("approved", "submitted")
        if old.open_review and not landing.open_review and name not in ("yes", "no"):
            assert count(landing, EndReview) == 1


def test_work_without_an_item_goes_to_a_person():
    landing = replace(START, last_turn=LastTurn(conversation="chat:c"), work=work("c"))
    assert rules.step(landing, passed(landing)).state == "waiting"


@pytest.mark.certifies(1162)
@pytest.mark.parametrize(
    ("answer", "verdict"),
    [
        ({"by": "critic", "turn": "t", "choice": "approve abc"}, "yes"),
        ({"by": "critic", "turn": "t", "choice": "send back"}, "no"),
        ({"by": "dev", "turn": "t", "choice": "approve abc"}, "none"),
        ({"by": "crewlet"}, "none"),
        ({"by": "ada", "choice": "approve abc"}, "yes"),
        ({"by": "ada", "text": "yes"}, "yes"),
        ({"by": "ada", "text": "yes, but add VAT first"}, "no"),
    ],
)
def test_only_the_reviewer_or_a_person_gives_a_verdict(answer, verdict):
    asked = {"ask": "critic", "options": options_for("abc"), "answered_in": 2}
    thread = [
        CommentView(number=1, by="crewlet", at="", text="Review", **asked),
        CommentView(number=2, at="", answers=1, **{"text": "Fine"} | answer),
    ]
    opinion = AgentReview(reviewer="critic", key="ENG-1", commit="abc")
    assert verdict_in(thread, opinion).verdict == verdict
    assert verdict_in(thread, replace(opinion, commit="def")) is None


COMPANY = """
name: T
project: ENG
models: {m: {openai: m, base_url: "http://m.test/v1"}}
handler: {agent: {models: [m]}}
workspace: {repo: app, check: make, merge: auto, reviewer: critic}
roles: [{name: Ada, kind: human}, {name: Dev}, {name: Critic}]
"""


def test_the_reviewers_own_work_is_not_reviewed():
    specs = parse_company(COMPANY).workspaces
    assert specs["dev"].reviewer == "critic"
    assert specs["critic"].reviewer == ""


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("reviewer: critic", "reviewer: ada", "the handle of an `agent` or `program`"),
        ("reviewer: critic", "reviewer: critik", "such as critic"),
        ("Critic}", "Critic, handler: {command: [cat]}}", "an `agent` or `program`"),
        ("Critic}", "Critic, workspace: {repo: other}}", "the same `repo`"),
        ("Critic}", "Critic, workspace: {tools: none}}", "the same `repo`"),
        ("merge: auto", "merge: off", "needs `merge`"),
        ("project: ENG", "", "needs a `project`"),
    ],
)
def test_a_reviewer_that_could_not_review_is_refused(old, new, problem):
    with pytest.raises(ConfigError, match=problem):
        parse_company(COMPANY.replace(old, new))


def test_work_after_a_merge_has_all_its_rounds_again():
    landing = after("pass no push pass yes pass-later")
    landing = rules.step(landing, inputs.Merged(finding("merged", landing.head), in_turn=False))
    assert landing.rejections == 1
    assert rules.step(landing, ACTS["push"](landing)).rejections == 0
