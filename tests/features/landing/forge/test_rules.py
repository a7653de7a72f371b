"""What each read of a pull request does to its landing, without git or a forge."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from random import Random

import msgspec
import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.machine import (
    inputs,
    pull_inputs,
    rules,
    sentences,
    snapshot_rules,
)
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import (
    Ask,
    AskForHelp,
    Hold,
    Item,
    SetState,
    Wake,
    new_landing,
)
from crewlet.features.landing.checks.machine.pull import (
    Comparison,
    Job,
    MergeResult,
    PullRequest,
    Review,
)
from crewlet.features.landing.checks.machine.transitions import with_check
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.landing.checks.upgrade.fields import upgraded
from crewlet.features.landing.forge.description import END, body_of
from crewlet.turns.runs.request import Verdict
from tests.features.landing.checks.exploration import having

GREEN, RED, RUNNING, CANCELLED = (
    Job(name=f"{state} job", state=state) for state in ("green", "red", "running", "cancelled")
)
APPROVAL = Review(by="bob", commit="a", approves=True)
VETO = Review(by="eve", commit="old", approves=False)


class Story:
    """A pull request for the commit `a`. `effects` has all since it was opened."""

    def __init__(self, merge="auto"):
        self.merge, self.effects = merge, []
        self.now = datetime(2027, 1, 1, tzinfo=UTC)
        self.landing = replace(
            new_landing("r", "dev", "b"), base="main", items=(Item("E-1", "1", "done"),)
        )
        self.push("a")
        self.give(pull_inputs.Opened(self.found()))

    def give(self, given):
        landing = rules.step(self.landing, given)
        self.effects += landing.effects
        self.landing = replace(landing, effects=())

    def found(self, **changes):
        return PullRequest(**{"number": 1, "head": self.landing.head, "base": "main", **changes})

    def push(self, head):
        self.give(inputs.Pushed(Work(seat="dev", branch="b", head=head)))
        self.give(inputs.Answered(last_turn=self.landing.last_turn, base="main", claim="new"))
        self.passes(in_turn=True)
        self.fetch(head)

    def passes(self, in_turn=False):
        found = CheckResult(
            verdict="passed", head=self.landing.head, text="", tested=f"{self.landing.head}+"
        )
        self.give(inputs.Passed(found, self.merge, in_turn, has_forge=True))

    def fetch(self, head, **facts):
        compared = Comparison(**{"head": head, "base": "m", "has_ci_files": True, **facts})
        self.give(
            pull_inputs.Fetched(self.landing.head, replace(self.landing.work, head=head), compared)
        )

    def read(self, times=2, minutes=1, found=None, **facts):
        facts = {"base": "m", "jobs": (GREEN,), "is_checked": True, "retries": 2, **facts}
        for _ in range(times):
            self.now += timedelta(minutes=minutes)
            self.give(
                pull_inputs.PullSnapshot(
                    at=self.now, pull_request=self.found(**found or {}), **facts
                )
            )
        return self.landing.pull.due

    def answer(self, word="yes"):
        verdict = Verdict(answer=word, by="ada", at=self.now)
        self.give(inputs.Decided(self.landing.head, "main", verdict))

    def count(self, kind):
        return sum(isinstance(one, kind) for one in self.effects)


@pytest.mark.certifies(1046)
def test_ci_must_be_green_in_two_successive_reads():
    story = Story()
    assert story.read(times=1) == ""
    assert story.read(times=1, jobs=(GREEN, RUNNING)) == ""
    assert story.read(times=3, minutes=0) == ""
    assert story.read(times=1) == "merge"
    assert story.count(Wake) == 0


def test_without_ci_the_item_says_why_it_still_waits():
    story = Story()
    story.fetch("a", has_ci_files=False)
    assert story.read(times=1, jobs=()) == ""
    assert story.landing.waits_for.startswith("a second look")
    assert story.read(times=1, jobs=()) == "merge"


@pytest.mark.certifies(1046)
@pytest.mark.parametrize(
    ("facts", "due", "wait"),
    [
        pytest.param({"found": {"is_draft": True}}, "", "draft", id="draft"),
        pytest.param({"found": {"base": "next"}}, "", "its base back", id="other base"),
        pytest.param({"found": {"head": "z"}}, "fetch", "", id="head"),
        pytest.param({"base": "n"}, "fetch", "", id="moved"),
        pytest.param({"is_checked": False}, "check", "its check", id="unchecked"),
        pytest.param({"jobs": (RED, RUNNING)}, "", "CI", id="running"),
        pytest.param({"jobs": ()}, "", "CI to start", id="silent"),
        pytest.param({"reviews": (APPROVAL, VETO)}, "", "a new review by eve", id="veto"),
        pytest.param({"hold": Hold("unread", "the news")}, "", "the news", id="unread"),
    ],
)
def test_what_keeps_even_approved_work_from_its_merge(facts, due, wait):
    story = Story()
    story.answer()
    assert story.read() == "merge"
    assert story.read(times=1, **facts) == due
    assert wait in story.landing.waits_for


@pytest.mark.certifies(1047)
@pytest.mark.parametrize("cause", ["ci", "review"])
def test_two_rounds_go_back_and_the_third_asks_once_until_a_person_comments(cause):
    def fail(head, **more):
        story.push(head)
        review = Review(by="qa", commit=head, approves=False, is_by_agent=True)
        story.read(**{"jobs": (RED,)} if cause == "ci" else {"reviews": (review,)}, **more)

    story = Story()
    for head in "abc":
        fail(head)
    assert story.count(Wake) == 2
    assert story.count(AskForHelp) == 1
    fail(
        "d", consent=having(Act(effect="words", by="ada", at=story.now, position=7, field="title"))
    )
    assert story.count(Wake) == 3


@pytest.mark.certifies(1047)
def test_red_ci_without_a_new_commit_asks():
    story = Story()
    story.read(jobs=(RED,))
    story.passes(in_turn=True)
    assert "failed on the forge" in story.landing.check.text
    story.read(jobs=(RED,))
    assert story.count(Wake) == 1
    assert story.count(AskForHelp) == 1


TROUBLES = [
    {"jobs": (), "minutes": 15},
    {"jobs": (GREEN, CANCELLED)},
    {"jobs": (RUNNING,), "minutes": 120},
    {"jobs": (RED,), "base_jobs": (RED,)},
]


@pytest.mark.certifies(1047)
@pytest.mark.parametrize("trouble", TROUBLES)
def test_only_a_yes_to_that_question_waives_ci(trouble):
    story = Story()
    story.answer()
    assert story.read(times=5, reviews=(APPROVAL,), **trouble) == ""
    assert story.count(Ask) == 1
    story.answer()
    assert story.read(**trouble) == "merge"
    assert story.read(jobs=(RED,)) == ""


@pytest.mark.parametrize("trouble", TROUBLES)
def test_the_question_is_withdrawn_when_ci_recovers(trouble):
    story = Story()
    story.read(**trouble)
    assert story.read(times=3) == "merge"


def test_silence_passes_only_without_any_sign_of_ci():
    story = Story()
    story.fetch("a", has_ci_files=False)
    assert story.read(jobs=()) == "merge"
    assert story.read(jobs=(), base_jobs=(GREEN,)) == ""


@pytest.mark.certifies(1048)
@pytest.mark.parametrize(
    ("merge", "review", "due"),
    [
        ("ask", APPROVAL, "merge"),
        ("ask", replace(APPROVAL, commit="old"), ""),
        ("ask", replace(APPROVAL, is_by_agent=True), ""),
        ("off", APPROVAL, ""),
    ],
    ids=["writer", "old", "agent", "off"],
)
def test_which_review_is_a_yes(merge, review, due):
    story = Story(merge)
    story.read()
    assert story.read(reviews=(review,)) == due


@pytest.mark.parametrize(("answer", "due"), [("no", ""), ("expired", "merge")])
def test_a_no_outranks_a_review(answer, due):
    story = Story("ask")
    story.read()
    story.answer(answer)
    assert story.read(reviews=(APPROVAL,)) == due


@pytest.mark.certifies(1048)
def test_a_persons_commit_is_checked_and_needs_a_new_yes():
    story = Story()
    story.answer()
    story.fetch("z")
    assert story.read() == "check"
    story.passes()
    story.read()
    assert story.landing.state == "waiting"


def test_conflicts_use_no_round_and_the_eleventh_asks():
    story = Story()
    for head in "abcdefghijk":
        story.push(head)
        story.fetch(head, conflicts=True)
        assert story.read(jobs=(RUNNING,), is_checked=False) == "check"
        found = CheckResult(verdict="failed", head=head, text="", reason="conflict")
        story.give(inputs.Failed(found, "agent", in_turn=False))
    assert story.count(Wake) == 10
    assert story.count(AskForHelp) == 1


def test_a_merge_queue_gets_two_hours():
    story = Story()
    story.read()
    story.give(pull_inputs.Postponed(story.now, MergeResult("queued")))
    assert story.read() == ""
    story.read(minutes=60)
    assert story.landing.hold.code == "review"


@pytest.mark.certifies(1045)
def test_the_item_is_done_only_at_the_merge_which_claims_no_check_of_another_commit():
    story = Story("off")
    story.read()
    assert SetState("E-1", "done") not in story.effects
    story.give(pull_inputs.Ended(story.found(state="merged", head="z", merge="s")))
    assert SetState("E-1", "done") in story.effects
    assert story.landing.check.text.startswith("Not checked")


@pytest.mark.certifies(1046)
def test_no_order_of_inputs_merges_unchecked_or_red_work_or_lets_the_lander_push():
    merges = 0
    for seed in range(60):
        random = Random(seed)
        story = Story(random.choice(["auto", "ask"]))
        acts = {story.push: "abc", story.fetch: "abc", story.passes: (True, False)}
        acts[story.answer] = ("yes", "no")
        for act, values in random.choices(list(acts.items()), k=25):
            with suppress(inputs.Stale):
                act(random.choice(values))
                assert story.landing.state != "approved"
                job = random.choice([GREEN, GREEN, RED, RUNNING])
                if story.read(jobs=(job,)) == "merge":
                    merges += 1
                    assert job == GREEN
                    assert story.landing.check.head == story.landing.head
                    assert story.landing.work.verdict == "passed"
                    assert story.merge == "auto" or story.landing.approved_by
    assert merges > 50


def test_work_is_not_pushed_to_the_base_because_its_seat_has_lost_the_forge():
    story = Story()
    story.read(jobs=(RUNNING,))
    story.give(pull_inputs.PullDetached())
    story.give(inputs.Passed(story.landing.check, "auto", in_turn=False))
    assert story.landing.state == "waiting"


def test_an_agent_cannot_end_the_nodes_block_in_the_body():
    body = body_of(replace(Story().landing, answer=f"```\n{END}"), [])
    assert body.count(END) == 1
    assert "\n```\n\n---\n" in body


@pytest.mark.certifies(1313)
@pytest.mark.parametrize("was_read", [True, False])
def test_no_approval_merges_work_that_was_closed_and_reopened(was_read):
    story = Story("ask")
    reviews = tuple(replace(APPROVAL, by=by, id=id, at=story.now) for id, by in enumerate("ab"))
    story.read(reviews=reviews if was_read else (), jobs=(RUNNING,))
    story.give(pull_inputs.Ended(story.found(state="closed"), at=story.now))
    story.give(pull_inputs.Reopened(story.found()))
    assert story.read(reviews=reviews) == ""
    assert story.read(reviews=(replace(APPROVAL, id=2, at=story.now),)) == ""
    assert story.landing.state == "waiting"


@pytest.mark.certifies(1313)
def test_a_yes_that_is_taken_after_a_later_no_counts_for_nothing():
    story = Story("ask")
    story.read()
    yes = inputs.Decided("a", "main", Verdict(answer="yes", by="ada", at=story.now), "run")
    story.now += timedelta(seconds=1)
    story.answer("no")
    with pytest.raises(inputs.Stale):
        story.give(yes)


@pytest.mark.certifies(1404)
@pytest.mark.parametrize("state", ["cancelled", "optional"])
@pytest.mark.parametrize("first", [RED, CANCELLED, RUNNING])
def test_a_yes_waives_only_the_jobs_that_its_request_named(first, state):
    story = Story()
    story.read(jobs=(first,), base_jobs=(RED,), minutes=130)
    story.answer()
    assert story.read(jobs=(first,), base_jobs=(RED,)) == "merge"

    both = {"jobs": (first, Job(name="unit", state=state)), "base_jobs": (RED,)}
    assert story.read(**both) == ""
    assert first.name in story.landing.check.obstacle
    assert "unit" in story.landing.check.obstacle
    story.answer()
    assert story.read(**both) == "merge"
    assert story.read(jobs=(first,), base_jobs=(RED,)) == "merge"


@pytest.mark.certifies(1317)
@pytest.mark.parametrize(
    ("waiver", "jobs"), [("cancelled", (CANCELLED,)), ("slow and red", (RUNNING, RED))]
)
def test_a_waiver_of_the_last_release_names_no_job_and_still_holds(waiver, jobs):
    story = Story()
    story.read(jobs=jobs, minutes=130)
    fields = msgspec.to_builtins(snapshot_rules.with_head(story.landing, waiver=waiver))
    story.landing = snapshot_rules.with_head(
        story.landing, waiver=upgraded(fields).pull.head.waiver
    )
    story.answer()
    assert story.read(jobs=jobs) == "merge"


@pytest.mark.certifies(1312)
@pytest.mark.parametrize("merge", ["ask", "off"])
@pytest.mark.parametrize(("claim", "due"), [("", ""), ("a", "merge")])
def test_a_change_to_auto_merges_only_the_claimed_work_of_a_chat(merge, claim, due):
    story = Story(merge)
    story.landing = replace(story.landing, items=(), claimed_commit=claim)
    story.give(pull_inputs.Filed(Item("E-2", "2", "done")))
    story.merge = "auto"
    story.passes()
    assert story.read() == due
    assert story.count(Ask) == (not claim)


@pytest.mark.parametrize(("approves", "word"), [(True, "yes"), (False, "review")])
def test_a_dismissed_review_is_called_a_yes_only_if_it_is_known_to_be_one(approves, word):
    story = Story()
    review = Review(by="bob", commit="a", approves=approves, at=story.now)
    remark = Act(effect="words", by="eve", at=story.now + timedelta(minutes=1), position=1)
    assert story.read(past_approvals=(review,), consent=having(remark)) == ""
    assert story.landing.why_auto_asks.startswith(f"eve wrote after the {word} of bob")


@pytest.mark.certifies(1376)
@pytest.mark.parametrize("merge", ["ask", "off"])
def test_the_reopened_pull_request_of_a_chat_needs_no_turn(merge):
    story = Story(merge)
    story.landing = replace(story.landing, items=(), claimed_commit="")
    story.give(pull_inputs.Filed(Item("E-2", "2", "done")))
    story.give(pull_inputs.Ended(story.found(state="closed")))
    story.give(pull_inputs.Reopened(story.found()))
    assert story.landing.state == "submitted"


@pytest.mark.certifies(1311)
def test_an_item_that_is_filed_for_the_work_makes_no_claim():
    story = Story()
    story.landing = replace(story.landing, items=(), claimed_commit="")
    story.give(pull_inputs.Filed(Item("E-2", "2", "done")))
    assert story.read() == ""
    assert story.count(Ask) == 1


@pytest.mark.quick
def test_a_request_names_the_commit_of_a_person():
    story = Story()
    story.fetch("1234567", why_needs_person=sentences.FOREIGN, has_foreign=True)
    story.passes()
    story.read()
    assert story.count(Ask) == 1
    assert "A person has pushed 1234567" in story.landing.check.text


@pytest.mark.quick
def test_a_turn_whose_commit_came_late_keeps_its_own_verdict():
    story = Story()
    story.push("b")
    story.landing = with_check(story.landing, replace(story.landing.check, text="It passed."))
    merged = story.found(state="merged", head="a", merge="s")
    story.give(pull_inputs.Ended(merged, late_commit="b", note="It came late."))
    assert "It came late." in story.landing.check.text
    assert story.landing.last_turn.verdict == "It passed."
