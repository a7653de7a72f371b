"""Neither a model nor a review ends a stop on a pull request. One `approve` does."""

# ruff: noqa: F401, F811 - a fixture of another file
import threading

import pytest

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import WITHIN_S, claim, mend, unclaimed, work
from tests.features.landing.forge.team import working
from tests.stories.test_comments import ASK, ada_says, told
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import forge, stays_open

pytestmark = pytest.mark.real

WAIT = "Please don't merge this until 1.4 is released"
HOLDS = (claim("doing"), "I will wait.")
SOON = {"stalled_after_s": 2}


@pytest.fixture
def keys():
    """tests/real/test_stopped_work.py has the other settings."""
    return {"merge": "ask"}


def held(team, *later):
    """Return an item and its pull request, which Ada has asked the agent to hold."""
    key, _, pull, head = opened(team, *HOLDS, *later)
    team.forge.comment("ada", pull, WAIT)
    team.landing(key, "passed")
    team.forge.status(head, "success")
    return key, pull


def review(team, pull):
    next_second(team)
    team.forge.approve("reviewer", pull)


def chase_of(shop, key):
    """Wait for the row of the inbox with the node's question."""

    def asked():
        (report,) = shop.call("report", history=False)
        return [row for row in report["needs_you"] if (row["kind"], row["id"]) == ("asked", key)]

    return shop.wait(asked)[0]


def merges_only_as_told(team, key, pull):
    assert stays_open(team, pull)
    team.wait(lambda: "omment `crewlet approve` to merge." in str(told(team.forge, pull)[-1:]))
    team.forge.comment("ada", pull, "crewlet approve")
    team.until_state(key, "done")
    assert team.work(key)["reason"] == "ada said yes"


@pytest.mark.parametrize("is_review_first", [True, False], ids=["review-chase", "chase-review"])
@pytest.mark.certifies(1760, 1761)
def test_a_chased_agent_cannot_end_a_hold(forge, keys, is_review_first):
    may_claim = threading.Event()

    def claims_when_chased(key):
        may_claim.wait(WITHIN_S)
        return claim("review" if is_review_first else "done")(key)

    with working(forge, **keys, **SOON) as team:
        key, pull = held(team, claims_when_chased, "It waits for Ada.")
        if is_review_first:
            review(team, pull)
        may_claim.set()
        team.after(key, 3)
        if not is_review_first:
            review(team, pull)
        assert is_asked(team, key, pull)
        merges_only_as_told(team, key, pull)
        assert "nothing will move" in team.requests[key][-1]
        assert "done or review may merge it" in team.requests[key][-1]
        assert len(team.requests[key]) == 8


@pytest.mark.parametrize("no", ["no", "no: Not before 1.4"], ids=["plain", "reason"])
@pytest.mark.certifies(1535)
def test_a_refusal_holds_against_the_only_commenter(forge, keys, no):
    with working(forge, **keys) as team:
        key, _, pull, head = opened(team, claim(), "It is the default.", *HOLDS)
        forge.comment("reviewer", pull, "Why one?")
        team.after(key, 2)
        team.call("workspace.decide", handle="dev", of=key, commit=head, text=no)
        team.landing(key, "declined" if no == "no" else "passed")
        forge.status(head, "success")
        review(team, pull)
        merges_only_as_told(team, key, pull)


@pytest.mark.parametrize("way", ["comment", "command"])
@pytest.mark.certifies(1762)
def test_the_first_approve_after_the_chases_question_merges(forge, keys, way):
    with working(forge, at_terminal=way == "command", **keys, **SOON) as team:
        key, pull = held(team, "It waits for 1.4.")
        chase_of(team, key)
        if way == "comment":
            forge.comment("ada", pull, "crewlet approve")
        else:
            team.text("approve", key)
        team.wait(lambda: team.item(key)["state"] != "doing" or len(team.requests[key]) > 7)
        assert len(team.requests[key]) == 7
        team.wait(lambda: not team.item(key)["questions"])
        if "protection" in keys:
            assert "also approve in a review" in told(forge, pull)[0]
            review(team, pull)
        team.until_state(key, "done")


@pytest.mark.certifies(3003)
def test_another_persons_approve_of_chased_work_first_shows_the_words(forge, keys):
    with working(forge, **keys, **SOON) as team:
        key, _ = held(team, "It waits for 1.4.")
        chase_of(team, key)
        first = team.command("approve", key)
        assert first.returncode == 3
        assert WAIT.encode() in first.stderr and b"A second yes merges" in first.stderr
        team.text("approve", key)
        team.until_state(key, "done")


def test_the_chase_offers_no_merge_where_only_people_merge(forge):
    with working(forge, merge="off", **SOON) as team:
        key, _ = held(team, "It waits for 1.4.")
        assert chase_of(team, key)["commit"] == ""
        assert "answered" in team.text("approve", key)


@pytest.mark.certifies(1760)
def test_a_hold_outlasts_a_closing(forge, keys):
    with working(forge, **keys) as team:
        key, pull = held(team, claim(), "It is finished.")
        forge.edit_issue("ada", pull, state="closed")
        team.until_state(key, "dropped")
        forge.edit_issue("ada", pull, state="open")
        team.after(key, 3)
        review(team, pull)
        assert is_asked(team, key, pull)
        merges_only_as_told(team, key, pull)


@pytest.mark.certifies(1760)
def test_a_hold_that_comes_with_the_reopening_counts(forge, keys):
    def claims_when_chased(asked):
        last = asked.messages[-1]
        if last["role"] == "tool":
            return "It waits for Ada."
        return claim("done" if "nothing will move" in str(asked.messages) else "doing")(key)

    with working(forge, **keys, **SOON) as team:
        key, _, pull, head = opened(team)
        team.plans[key] = claims_when_chased
        forge.edit_issue("ada", pull, state="closed")
        team.until_state(key, "dropped")
        forge.comment("ada", pull, WAIT)
        forge.edit_issue("ada", pull, state="open")
        forge.status(head, "success")
        team.until_state(key, "review")
        review(team, pull)
        assert is_asked(team, key, pull)
        merges_only_as_told(team, key, pull)


@pytest.mark.certifies(1760)
def test_a_requested_change_needs_only_the_next_review(forge, keys):
    with working(forge, **keys) as team:
        key, _, pull, _ = opened(team, claim("doing"), *mend("echo two > a.txt"))
        forge.request_changes("reviewer", pull, "Make it two")
        team.after(key, 2)
        team.ci(key)
        review(team, pull)
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "two"


@pytest.mark.quick
@pytest.mark.certifies(1760)
def test_auto_asks_if_the_agent_claims_what_a_person_has_set_back(forge):
    with working(forge) as team:
        key, issue, pull, head = opened(team, claim(), "It is finished.")
        team.write("work.set", key=key, state="doing")
        team.after(key, 2)
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert len(team.requests[key]) == 6
        team.wait(lambda: "comment `crewlet approve` merges it" in forge.standing(issue))
        assert forge.requested(pull) == []
        forge.comment("ada", issue, "crewlet approve")
        team.until_state(key, "done")


@pytest.mark.quick
@pytest.mark.certifies(1761, 1762)
def test_a_go_ahead_after_the_chase_merges_only_what_was_offered():
    with embedded({"dev": ASK}, stalled_after_s=0.5) as shop:
        draft = shop.file("dev", *unclaimed("echo draft > b.txt"))
        shop.after(key := shop.file("dev", *work("echo one > a.txt"), *HOLDS))
        ada_says(shop, key, WAIT)
        assert chase_of(shop, draft)["commit"] == ""
        assert chase_of(shop, key)["commit"] == shop.branch(key)["head"]
        assert "done or review may merge it" in shop.requests[key][-1]
        ada_says(shop, draft, "crewlet approve")
        ada_says(shop, key, "crewlet approve")
        shop.reaches(key, "done")
        shop.after(draft, 3)
        assert not shop.has("dev", "b.txt")
