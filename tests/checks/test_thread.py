"""What each comment does in its thread, and what its writer is told."""

import json
from datetime import timedelta

import pytest
from msgspec.structs import replace

from crewlet.features.approvals.grammar import has_typed_id, is_plain_yes, read_comment
from crewlet.features.checks.machine import hint, inputs, pull_inputs, rules, stored
from crewlet.features.checks.machine.pull import Head, Pull, PullRequest, Review
from crewlet.features.checks.machine.row import NEVER
from crewlet.features.checks.machine.thread import Asked, Post, Thread, effects
from crewlet.features.checks.machine.verdict import Finding
from crewlet.features.checks.machine.yes import Pass, Remark, Taken, Yes
from crewlet.sources.mentions import has_question
from crewlet.turns.runs.request import Verdict
from tests.checks.exploration import ITEM, START, work

pytestmark = pytest.mark.quick


def at(seconds):
    return NEVER + timedelta(seconds=seconds)


ID = "approval-0123456789"
IN_CI = replace(
    START,
    state="submitted",
    work=replace(work("a"), check=Finding(verdict="passed", head="a", text="Passed", at=at(0))),
    claim="a",
    items=(replace(ITEM, claim="done"),),
    pull=Pull(state="open", number=2, merge="ask"),
    passed=Pass(at=at(0), turn="first", shown_at=at(0)),
)
ASKING = replace(IN_CI, state="waiting", request=ID)
REQUEST = Asked(run_id=ID, of=("ada",), since=at(0))


def approved(second):
    return replace(IN_CI, yes=Yes(by="ada", commit="a", at=at(second)))


def thread(lines, *requests, merge="ask"):
    """Line N is written in second 10 N. `first` is the answer that passed, and carol is unknown."""
    posts = []
    for number, line in enumerate(lines.split(" | "), 1):
        by, _, text = line.partition(": ")
        read = read_comment(text)
        commit = {"(approves)": "a", "(approves the commit before)": "z"}.get(text)
        post = Post(by=by, at=at(10 * number), meaning=read.meaning, run_id=read.run_id)
        post = replace(post, says_more=read.meaning == "yes" and not is_plain_yes(text))
        post = replace(post, quotes_id=bool(read.run_id) and not has_typed_id(text))
        post = replace(post, asks=has_question(text), is_approver=by == "ada")
        post = replace(post, turn=by) if by in ("first", "dev") else replace(post, place=2)
        post = replace(post, is_approval=True, review=number, commit=commit) if commit else post
        posts.append(post if commit or by == "carol" else replace(post, position=number))
    return Thread(posts=tuple(posts), now=at(99), requests=requests, merge=merge)


def last_effect(row, lines, *requests):
    requests = requests or ((REQUEST,) if row.request else ())
    return effects(row, thread(lines, *requests))[-1][1]


THREADS = [
    (ASKING, "bob: Use 90 | first: Done. | ada: yes", "yes"),
    (ASKING, "first: Done. | bob: LGTM | ada: no", "no"),
    (ASKING, "ada: Does it break? | dev: It does. Shall I fix that? | ada: yes", "words"),
    (ASKING, "dev: Tell me if I should fix that. | ada: yes", "words"),
    (ASKING, "bob: @ada hold it? | ada: Yes.", "words"),
    (ASKING, "carol: Hold it? | ada: yes", "words"),
    (ASKING, "first: Done. Shall I update the docs? | ada: no", "words"),
    (ASKING, "bob: Postpone? | first: Done. | ada: yes", "words"),
    (ASKING, "dev: Red? | ada: Blue | first: Done. | ada: yes", "yes"),
    (ASKING, "dev: Shall I? | ada: approve", "yes"),
    (ASKING, f"dev: Shall I? | ada: yes {ID}", "yes"),
    (ASKING, "ada: approve approval-aaaaaaaaaa", "words"),
    (ASKING, "bob: merge it", "courtesy"),
    (ASKING, "bob: no", "words"),
    (ASKING, "dev: Shall I? | bob: merge it", "words"),
    (IN_CI, "ada: yes", "words"),
    (IN_CI, "carol: yes", "words"),
    (START, "first: Done. | carol: yes", "words"),
    (ASKING, "bob: yes", "words"),
    (ASKING, "ada: Yes please", "words"),
    (ASKING, "ada: Yes, thanks!", "words"),
    (ASKING, "ada: ok yes", "words"),
    (ASKING, "ada: **Yes!**", "yes"),
    (ASKING, "ada: Yes please | ada: yes", "words"),
    (ASKING, "ada: Yes, please merge", "yes"),
    (ASKING, "ada: yes | ada: Yes please", "courtesy"),
    (ASKING, "ada: Wait | dev: Say if I should drop it. | bob: (approves) | ada: yes", "words"),
    (approved(5), "ada: Yes please", "courtesy"),
    (IN_CI, "bob: (approves) | ada: yes", "courtesy"),
    (IN_CI, "ada: no", "words"),
    (IN_CI, "ada: LGTM, merge it", "yes"),
    (START, "first: Hold it? | carol: Yes.", "words"),
    (START, "first: Done. | carol: Thanks", "courtesy"),
    (replace(ASKING, last_yes=approved(15).yes), "dev: Red? | first: Done. | ada: yes", "yes"),
    (IN_CI, "carol: Thanks", "courtesy"),
    (IN_CI, "ada: Why? | dev: So. | ada: (approves) | ada: Thanks!", "courtesy"),
    (IN_CI, "dev: Shall I? | ada: (approves) | bob: ok", "words"),
    (approved(25), "ada: Why? | dev: So. Clear? | ada: Thanks!", "courtesy"),
    (approved(5), "dev: I can undo it. | ada: ok", "words"),
    (replace(IN_CI, passed=Pass(at=at(0), shown_at=at(11))), "ada: approve", "words"),
    (replace(IN_CI, passed=Pass(at=at(0))), "ada: approve", "words"),
    (replace(IN_CI, state="failed"), "ada: ok", "words"),
    (replace(START, taken=(Taken(1, "courtesy", "e"),)), "ada: Thanks", "courtesy"),
]


@pytest.mark.certifies(1501, 1502, 1503)
def test_a_short_comment_is_for_the_node_only_in_a_quiet_thread():
    for row, lines, effect in THREADS:
        assert last_effect(row, lines) == effect, lines


@pytest.mark.certifies(1501)
@pytest.mark.parametrize("row", [ASKING, IN_CI], ids=["asking", "in-ci"])
@pytest.mark.parametrize("words", ["dev: I can fix that.", "first: Done. Shall I fix that?"])
def test_a_short_comment_rests_only_on_a_review_of_the_waiting_commit(row, words):
    in_quiet_thread = last_effect(row, "ada: (approves) | ada: yes")
    assert last_effect(row, f"{words} | ada: (approves) | ada: yes") == in_quiet_thread
    for short in ("no", "ok", "thanks | ada: yes", "yes"):
        lines = f"{words} | ada: (approves the commit before) | ada: {short}"
        assert last_effect(row, lines) == "words"
    (told,) = hint.hints(row, thread(lines), ["ada"])
    assert told.step == hint.BY_COMMENT


@pytest.mark.certifies(1501)
def test_a_comment_answers_neither_a_later_request_nor_past_another():
    assert last_effect(ASKING, "ada: yes", replace(REQUEST, since=at(11))) == "words"
    assert last_effect(ASKING, "ada: approve", REQUEST, replace(REQUEST, run_id="x")) == "answer"


@pytest.mark.certifies(1503)
@pytest.mark.parametrize(("run_id", "waives"), [(ID, "slow"), ("", "")])
def test_a_go_ahead_waives_ci_only_as_the_answer_to_its_request(run_id, waives):
    row = replace(ASKING, pull=replace(ASKING.pull, head=Head(commit="a", waiver="slow")))
    verdict = Verdict(answer="yes", at=at(1), by="ada", event_id="e")
    assert rules.step(row, inputs.Decided("a", row.base, verdict, run_id)).yes.waives == waives


@pytest.mark.certifies(1503)
def test_a_go_ahead_from_before_an_earlier_versions_last_change_is_none():
    fields = json.loads(stored.encode(replace(IN_CI, changed_at=at(15))))
    del fields["passed"]
    row = stored.decode(json.dumps(fields).encode())
    found = effects(row, thread("ada: ship it | ada: ship it"))
    assert [effect for _, effect in found] == ["words", "yes"]


PROTECTED = replace(approved(5), pull=replace(IN_CI.pull, needs_review="it is protected"))
HINTS = [
    (IN_CI, "ask", "ada: go ahead", f"`ada` may approve. {hint.BY_COMMENT}"),
    (IN_CI, "ask", "ada: Thanks", f"it needs an approval. `ada` may approve. {hint.BY_COMMENT}"),
    (IN_CI, "ask", "bob: merge it", hint.BY_REVIEW),
    (IN_CI, "ask", "first: Done.", ""),
    (IN_CI, "ask", "ada: approve", ""),
    (IN_CI, "ask", "bob: (approves) | bob: Thanks!", ""),
    (IN_CI, "auto", "ada: Thanks!", ""),
    (IN_CI, "auto", "ada: go ahead", hint.BY_COMMENT),
    (IN_CI, "off", "ada: go ahead", ""),
    (approved(5), "auto", "bob: Wait", "`bob` wrote after the last approval"),
    (approved(15), "ask", "bob: Wait", ""),
    (PROTECTED, "ask", "ada: Thanks", hint.BY_REVIEW),
]


@pytest.mark.certifies(1505)
def test_the_state_decides_whether_a_person_is_told():
    for row, merge, lines, part in HINTS:
        told = "".join(one.text for one in hint.hints(row, thread(lines, merge=merge), ["ada"]))
        assert part in told if part else not told, lines


def test_a_quoted_reply_with_a_hint_does_not_pass_for_the_request():
    row = replace(ASKING, pull=None)
    [told] = hint.hints(row, thread("bob: It breaks", REQUEST), ["ada"])
    reply = f"> Say so if I should fix that.\n>\n> {told.text}\n\nyes"
    assert last_effect(row, f"bob: It breaks | ada: {reply}") == "words"


def test_work_that_was_set_back_no_longer_needs_a_review_that_was_dismissed():
    row = replace(IN_CI, state="passed", claim="", pull=PROTECTED.pull)
    found = PullRequest(number=2, head=row.head, base=row.base)
    seen = pull_inputs.Seen(at=at(20), found=found, base="base")
    assert not rules.step(row, seen).pull.needs_review


@pytest.mark.certifies(1501)
@pytest.mark.parametrize(("row", "effect"), [(ASKING, "yes"), (IN_CI, "courtesy")])
def test_a_yes_cannot_be_for_a_handler_without_a_model(row, effect):
    whole = replace(thread("ada: Yes please", *[REQUEST] * bool(row.request)), has_model=False)
    assert effects(row, whole)[-1][1] == effect


UNCLAIMED = replace(IN_CI, claim="")
BOTH = ", and also approve in a review, to merge."


@pytest.mark.certifies(1535)
@pytest.mark.parametrize(
    ("row", "lines", "approvers", "step"),
    [
        (UNCLAIMED, "bob: Wait", ["ada"], hint.BY_REVIEW),
        (UNCLAIMED, "bob: Wait | ada: Why", ["ada"], hint.BY_COMMENT),
        (UNCLAIMED, "ada: Wait | bob: Why", ["ada"], "Ask `ada` to comment `approve` to merge."),
        (UNCLAIMED, "ada: Wait | bob: Why", [], "Run `crewlet approve ENG-1` to merge."),
        (replace(UNCLAIMED, pull=PROTECTED.pull), "bob: Wait | ada: Why", ["ada"], BOTH),
        (PROTECTED, "bob: Wait | ada: Why", ["ada"], BOTH),
    ],
)
def test_the_named_step_is_one_that_ends_the_hold(row, lines, approvers, step):
    (told,) = hint.hints(row, thread(lines), approvers)
    assert told.step.endswith(step)
    assert hint.without_hint(f"Reply\n\n{told.text}") == "Reply"


@pytest.mark.certifies(1535)
@pytest.mark.parametrize("has_model", [True, False])
def test_a_change_of_the_task_holds_an_agents_work_against_a_review(has_model):
    edits = (Remark(by="ada", position=1, at=at(1)),)
    whole = replace(thread("bob: Why"), edits=edits, has_model=has_model)
    assert (hint.hints(UNCLAIMED, whole, ["ada"])[0].step != hint.BY_REVIEW) == has_model

    review = Review(by="bob", commit="a", approves=True, id=1, at=at(20))
    found = PullRequest(number=2, head="a", base=IN_CI.base)
    seen = pull_inputs.Seen(at=at(30), found=found, base="b", reviews=(review,), remarks=edits)
    row = rules.step(UNCLAIMED, replace(seen, has_model=has_model))
    assert row.approved_by == ("" if has_model else "bob")
