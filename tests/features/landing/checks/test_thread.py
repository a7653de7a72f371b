"""What each comment does in its thread, and what its writer is told."""

import json
from datetime import timedelta

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from crewlet.features.approvals.grammar import read_comment
from crewlet.features.landing.checks.machine import hint, inputs, pull_inputs, rules
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.advice import Audience
from crewlet.features.landing.checks.machine.comment_rules import (
    AskedRequest,
    CommentContext,
    with_effect_on_merge,
)
from crewlet.features.landing.checks.machine.landing import NEVER, HandledComment, Pass
from crewlet.features.landing.checks.machine.pull import Head, Pull, PullRequest, Review
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.landing.checks.upgrade.fields import upgraded
from crewlet.turns.runs.request import Verdict
from tests.features.approvals.test_grammar import without_command
from tests.features.landing.checks.exploration import ANCESTOR, ITEM, START, having, work
from tests.features.landing.checks.hint_texts import BY_COMMENT
from tests.features.landing.checks.history import Play

pytestmark = pytest.mark.quick


def at(seconds):
    return NEVER + timedelta(seconds=seconds)


ID = "approval-0123456789"
IN_CI = replace(
    START,
    state="submitted",
    work=replace(work("a"), check=CheckResult(verdict="passed", head="a", text="Passed", at=at(0))),
    claimed_commit="a",
    items=(replace(ITEM, claimed_state="done"),),
    pull=Pull(state="open", number=2, merge="ask"),
    passed=Pass(at=at(0), shown_at=at(0)),
)
ASKING = replace(IN_CI, state="waiting", request=ID)
REQUEST = AskedRequest(run_id=ID, approvers=("ada",), since=at(0))


def approved(second):
    return replace(IN_CI, approval=Act(effect="yes", by="ada", commit="a", at=at(second)))


def thread(lines):
    """Line N is written in second 10 N. Carol is unknown."""
    posts = []
    for number, line in enumerate(lines.split(" | "), 1):
        by, _, text = line.partition(": ")
        read = read_comment(text, key=ITEM.key)
        post = Act(effect="words", by=by, at=at(10 * number), parsed=read, thread=2)
        if commit := {"(approves)": "a", "(approves the commit before)": "z"}.get(text):
            post = replace(post, effect="yes", review=number, commit=commit)
        elif by != "carol":
            post = replace(post, position=number, field="comment")
        posts.append(post)
    return posts


def last_effect(row, lines, *requests):
    requests = requests or ((REQUEST,) if row.request else ())
    facts = CommentContext(approvers=["ada"], merge="ask", requests=requests)
    return with_effect_on_merge(row, facts, thread(lines)[-1]).handled_as


def hints(row, posts, approvers=("ada",), merge="ask", **audience):
    facts = CommentContext(approvers=["ada"], merge=merge)
    acts = (
        with_effect_on_merge(row, facts, one) if one.field == "comment" else one for one in posts
    )
    situation = hint.Situation(consent=having(*acts), merge=merge, now=at(99), ancestor=ANCESTOR)
    return hint.hints(row, situation, Audience(approvers, **audience))


THREADS = [
    (ASKING, "ada: crewlet approve", "yes"),
    (ASKING, "bob: @ada hold it? | ada: crewlet approve ENG-1", "yes"),
    (ASKING, f"ada: crewlet refuse {ID} add VAT", "no"),
    (ASKING, "ada: crewlet approve approval-aaaaaaaaaa", "words"),
    (ASKING, "ada: crewlet approve ENG-2", "words"),
    (ASKING, "bob: crewlet approve", "words"),
    (ASKING, "carol: crewlet refuse", "words"),
    *((ASKING, f"ada: {one}", "words") for one in ("yes", "approve", f"yes {ID}", "no", "ok")),
    (IN_CI, "ada: LGTM, merge it", "words"),
    (IN_CI, "ada: crewlet approve", "yes"),
    (IN_CI, "ada: crewlet refuse", "no"),
    (approved(5), "ada: Yes please", "words"),
    (approved(5), "ada: \U0001f44d", "words"),
    (START, "carol: Thanks", "courtesy"),
    (IN_CI, "ada: Why? | ada: Thanks!", "courtesy"),
    (replace(IN_CI, passed=Pass(at=at(0), shown_at=at(11))), "ada: crewlet approve", "words"),
    (replace(IN_CI, state="failed"), "ada: crewlet approve", "words"),
    (replace(START, handled_comments=(HandledComment(1, "courtesy", "e"),)), "ada: ok", "courtesy"),
]


@pytest.mark.certifies(1501, 1502, 1503)
def test_only_the_command_and_courtesy_are_for_the_node():
    for row, lines, effect in THREADS:
        assert last_effect(row, lines) == effect, lines


@pytest.mark.certifies(1503)
@pytest.mark.parametrize(("run_id", "waives"), [(ID, "slow"), ("", "")])
def test_a_go_ahead_waives_ci_only_as_the_answer_to_its_request(run_id, waives):
    row = replace(ASKING, pull=replace(ASKING.pull, head=Head(commit="a", waiver="slow")))
    verdict = Verdict(answer="yes", at=at(1), by="ada", event_id="e")
    assert (
        rules.step(row, inputs.Decided("a", row.base, verdict, run_id)).approval.ci_waiver == waives
    )


@pytest.mark.certifies(1503)
def test_a_go_ahead_from_before_the_last_change_of_a_row_without_a_pass_is_none():
    fields = json.loads(msgspec.json.encode(replace(IN_CI, changed_at=at(15))))
    del fields["passed"]
    row = upgraded(fields)
    assert last_effect(row, "ada: crewlet approve") == "words"
    assert last_effect(row, "ada: crewlet approve | ada: crewlet approve") == "yes"


PROTECTED = replace(approved(5), pull=replace(IN_CI.pull, needs_review="it is protected"))
HINTS = [
    (IN_CI, "ask", "ada: approve", f"`ada` may approve. {BY_COMMENT}"),
    (IN_CI, "ask", "ada: Thanks", f"it needs an approval. `ada` may approve. {BY_COMMENT}"),
    (IN_CI, "ask", "bob: merge it", hint.BY_REVIEW),
    (IN_CI, "ask", "ada: crewlet approve", ""),
    (IN_CI, "ask", "bob: (approves) | bob: Thanks!", ""),
    (IN_CI, "auto", "ada: Thanks!", ""),
    (IN_CI, "auto", "ada: go ahead", BY_COMMENT),
    (IN_CI, "off", "ada: go ahead", ""),
    (approved(5), "auto", "bob: Wait", "`bob` wrote after the last approval"),
    (approved(15), "ask", "bob: Wait", ""),
    (PROTECTED, "ask", "ada: Thanks", hint.BY_REVIEW),
]


@pytest.mark.certifies(1505)
def test_the_state_decides_whether_a_person_is_told():
    for row, merge, lines, part in HINTS:
        told = "".join(one.text for one in hints(row, thread(lines), merge=merge))
        assert part in told if part else not told, lines


def test_work_that_was_set_back_no_longer_needs_a_review_that_was_dismissed():
    row = replace(IN_CI, state="passed", claimed_commit="", pull=PROTECTED.pull)
    found = PullRequest(number=2, head=row.head, base=row.base)
    seen = pull_inputs.PullSnapshot(at=at(20), pull_request=found, base="base")
    assert not rules.step(row, seen).pull.needs_review


UNCLAIMED = replace(IN_CI, claimed_commit="")
BOTH = ", and also approve in a review without a text, to merge."


@pytest.mark.certifies(1535)
@pytest.mark.parametrize(
    ("row", "lines", "approvers", "step"),
    [
        (UNCLAIMED, "bob: Wait", ["ada"], hint.BY_REVIEW),
        (UNCLAIMED, "bob: Wait | ada: Why", ["ada"], BY_COMMENT),
        (
            UNCLAIMED,
            "ada: Wait | bob: Why",
            ["ada"],
            "Ask `ada` to comment `crewlet approve` to merge.",
        ),
        (UNCLAIMED, "ada: Wait | bob: Why", [], "Run `crewlet approve ENG-1` to merge."),
        (replace(UNCLAIMED, pull=PROTECTED.pull), "bob: Wait | ada: Why", ["ada"], BOTH),
        (PROTECTED, "bob: Wait | ada: Why", ["ada"], BOTH),
    ],
)
def test_the_named_step_is_one_that_ends_the_hold(row, lines, approvers, step):
    (told,) = hints(row, thread(lines), approvers)
    assert told.next_step.endswith(step)


@pytest.mark.certifies(1535)
def test_a_change_of_the_task_holds_the_work_against_a_review():
    edit = Act(effect="words", by="ada", position=1, field="title", at=at(1))
    assert hints(UNCLAIMED, [edit, *thread("bob: Why")])[0].next_step != hint.BY_REVIEW

    review = Review(by="bob", commit="a", approves=True, id=1, at=at(20))
    found = PullRequest(number=2, head="a", base=IN_CI.base)
    seen = pull_inputs.PullSnapshot(
        at=at(30), pull_request=found, base="b", reviews=(review,), consent=having(edit)
    )
    assert not rules.step(UNCLAIMED, seen).approved_by


POSTS = st.tuples(
    st.sampled_from(["ada", "ada", "bob", "carol"]), without_command, st.integers(0, 2)
)


@pytest.mark.certifies(2551)
@given(st.lists(POSTS, max_size=6), st.sampled_from(["ask", "auto"]), st.booleans())
def test_no_sequence_of_comments_without_the_command_is_a_yes(comments, merge, has_forge):
    play = Play(merge, has_forge=has_forge)
    for act in ("commit doubtful claim", "rest", "ci-green", "rest"):
        play.do(act)
    for by, text, place in comments:
        if by == "carol" and not (place and has_forge):
            continue  # an unknown person writes only on a forge
        play.write(by, text.replace(ID, play.landing.request), place * has_forge)
        for act in ("rest", "claim", "rest"):
            play.do(act)
        assert not (play.is_merged or play.landing.last_approval)
    for act in ("go-ahead:ada:item", "rest"):
        play.do(act)
    assert play.is_merged
