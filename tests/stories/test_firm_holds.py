"""A model's claim ends no hold. The pull request names who objects, and a step that merges."""

# ruff: noqa: F401, F811 - a fixture of another file
import json
import re

import httpx2
import pytest
import yaml

from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import claim, mend, run, work
from tests.features.landing.forge.team import working
from tests.stories.test_comments import told
from tests.stories.test_holds import AUTO, meanwhile
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import forge, stays_open
from tests.stories.test_stopped_work import HOLDS, WAIT, review

pytestmark = pytest.mark.real

CLAIMS = (claim(), "It is finished.")
COMMITS = mend("echo two > a.txt")
EAGER = {"claims": CLAIMS, "commits": COMMITS}


def passes_ci(team, key, head, does):
    if does == "commits":
        team.ci(key)
    else:
        team.forge.status(head, "success")


def advice(team, pull, objector):
    """Return the latest sentence on the pull request, once it names the objector."""

    def named():
        assert not team.forge.pull(pull)["merged"]
        last = "".join(told(team.forge, pull)[-1:])
        return f"`{objector}` may have asked to wait" in last and last

    return team.wait(named)


def merges_by_approve(team, key, pull, objector="ada"):
    assert is_asked(team, key, pull)
    assert re.search("omment `crewlet approve` to merge.$", advice(team, pull, objector))
    team.forge.comment("ada", pull, "crewlet approve")
    team.until_state(key, "done")
    assert team.work(key)["reason"] == "ada said yes"


def hide_rights(request, send):
    """So does a forge for a token that is no admin's."""
    is_asked = request.url.path.endswith("/permission")
    return httpx2.Response(403, json={"message": "Forbidden"}) if is_asked else send(request)


@pytest.mark.parametrize("does", ["claims", "commits"])
@pytest.mark.certifies(2250, 2251)
def test_a_colleagues_review_merges_nothing_over_a_wait(forge, does):
    with working(forge, merge="ask") as team:
        key, issue, pull, head = opened(team, *EAGER[does])
        forge.comment("ada", pull, WAIT)
        team.after(key, 2)
        passes_ci(team, key, head, does)
        review(team, pull)
        assert is_asked(team, key, pull)
        team.wait(lambda: "`ada` may have asked to wait" in forge.standing(issue))
        assert "reviewer" not in forge.requested(pull)
        assert "`ada` may have asked to wait" in team.waiting(key)[0]["check"]
        merges_by_approve(team, key, pull)


@pytest.mark.certifies(2250)
def test_an_earlier_review_merges_nothing_over_a_wait_that_follows_the_next_claim(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *CLAIMS)
        team.call("seat.pause", handle="dev")
        forge.comment("ada", pull, WAIT)
        review(team, pull)
        team.after_reads(pull)
        team.call("seat.resume", handle="dev")
        forge.status(head, "success")
        merges_by_approve(team, key, pull)


@pytest.mark.parametrize("does", EAGER)
@pytest.mark.parametrize("place", ["item", "issue"])
@pytest.mark.certifies(2250, 2251)
def test_auto_asks_after_a_wait_anywhere_in_the_thread(forge, place, does):
    with working(forge) as team:
        key, issue, pull, head = opened(team, *EAGER[does])
        if place == "issue":
            forge.comment("ada", issue, WAIT)
        else:
            team.write("work.comment", key=key, text=WAIT)
        team.after(key, 2)
        passes_ci(team, key, head, does)
        writer = next(one["by"] for one in team.item(key)["comments"] if WAIT in one["text"])
        merges_by_approve(team, key, pull, writer.rpartition(":")[2])


@pytest.mark.certifies(2250)
def test_a_review_merges_nothing_over_a_person_whose_right_is_unknown(forge):
    forge.fault = hide_rights
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team)
        forge.comment("reviewer", pull, WAIT)
        next_second(team)
        forge.approve("ada", pull)
        forge.status(head, "success")
        merges_by_approve(team, key, pull, "reviewer")


def test_with_the_role_that_the_node_offers_a_bots_comment_holds_nothing(forge):
    forge.fault = hide_rights
    with working(forge, merge="ask") as team:
        forge.label("reviewer", forge.open_issue("ada", "Lint"), "crewlet")
        team.wait(team.filed)
        offered = re.search("is a bot, add `(.*?)`", team.item("ENG-1")["body"])[1]
        company = json.loads((team.folder / "company.yaml").read_text())
        company["roles"].append(yaml.safe_load(offered))
        team.call("apply", text=json.dumps(company))
        next(team._numbers)  # that of the node's item
        key, _, pull, head = opened(team)
        forge.comment("reviewer", pull, "Quality gate passed")
        next_second(team)
        forge.approve("ada", pull)
        forge.status(head, "success")
        team.until_state(key, "done")


def test_a_person_whose_right_is_unknown_takes_their_words_back_by_a_review(forge):
    forge.fault = hide_rights
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team)
        forge.comment("reviewer", pull, "Why one?")
        review(team, pull)
        next_second(team)
        forge.approve("ada", pull)
        forge.status(head, "success")
        team.until_state(key, "done")


@pytest.mark.parametrize("merge", ["ask", "auto"])
@pytest.mark.parametrize("stop", ["refuse", "move", "close"])
@pytest.mark.certifies(1760)
def test_no_later_commit_ends_a_stop(forge, stop, merge):
    with working(forge, merge=merge) as team:
        key, issue, pull, _ = opened(team, *COMMITS)
        if stop == "refuse":
            team.text("refuse", key, "Make it two")
        elif stop == "move":
            team.write("work.set", key=key, state="doing")
        else:
            forge.edit_issue("ada", pull, state="closed")
            team.until_state(key, "dropped")
            forge.comment("reviewer", pull, "Make it two")
            forge.edit_issue("ada", pull, state="open")
        team.after(key, 2)
        team.ci(key)
        if merge == "ask":
            review(team, pull)
        assert is_asked(team, key, pull)
        team.wait(lambda: "comment `crewlet approve` merges it" in forge.standing(issue))
        team.wait(
            lambda: str(told(forge, pull)[-1:]).endswith("omment `crewlet approve` to merge.']")
        )
        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")


@pytest.mark.parametrize("news", ["set back", "words"])
@pytest.mark.certifies(2563)
def test_an_approver_merges_set_back_work_whose_pull_request_is_reopened(forge, news):
    with working(forge) as team:
        key, _, pull, head = opened(team, *HOLDS, *HOLDS)
        if news == "set back":
            forge.comment("ada", pull, WAIT)
            team.landing(key, "passed")
            team.after(key, 2)
        forge.edit_issue("ada", pull, state="closed")
        team.landing(key, "withdrawn")
        if news == "words":
            forge.comment("ada", pull, WAIT)
        forge.edit_issue("ada", pull, state="open")
        team.after(key, 3 if news == "set back" else 2)
        forge.status(head, "success")
        review(team, pull)
        team.after_reads(pull)
        assert not forge.pull(pull)["merged"]

        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")
        assert team.work(key)["reason"] == "ada said yes"


@pytest.mark.certifies(1760, 2250)
def test_an_approve_ends_a_hold_also_for_the_next_commit(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *HOLDS, *COMMITS)
        forge.comment("ada", pull, WAIT)
        team.landing(key, "passed")
        next_second(team)
        forge.comment("ada", pull, "crewlet approve")
        team.landing(key, "submitted")
        forge.status(head, "failure")
        team.ci(key)
        review(team, pull)
        team.until_state(key, "done")


@pytest.mark.parametrize("merge", ["ask", "auto"])
@pytest.mark.parametrize("way", ["comment", "review"])
@pytest.mark.certifies(2250, 2251)
def test_a_reviewer_who_asks_for_a_change_and_approves_needs_no_further_step(forge, way, merge):
    with working(forge, merge=merge) as team:
        key, _, pull, _ = opened(team, *COMMITS)
        ask = forge.comment if way == "comment" else forge.request_changes
        ask("reviewer", pull, "Make it two")
        team.after(key, 2)
        team.ci(key)
        team.wait(lambda: forge.requested(pull) == ["reviewer"])
        review(team, pull)
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "two"


@pytest.mark.certifies(2250)
def test_two_reviewers_who_both_approve_need_no_further_step(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, _ = opened(team, *CLAIMS, *COMMITS)
        forge.comment("ada", pull, "Why one?")
        team.after(key, 2)
        forge.comment("reviewer", pull, "Make it two")
        team.after(key, 3)
        team.ci(key)
        team.wait(lambda: {"ada", "reviewer"} <= set(forge.requested(pull)))
        asked = forge.writes.count(f"POST pulls/{pull}/requested_reviewers")
        review(team, pull)
        assert is_asked(team, key, pull)
        advice(team, pull, "ada")
        assert forge.writes.count(f"POST pulls/{pull}/requested_reviewers") == asked
        forge.approve("ada", pull)
        team.until_state(key, "done")


@pytest.mark.certifies(2253)
def test_the_advice_names_the_colleague_whose_request_for_changes_stands(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *CLAIMS)
        forge.request_changes("reviewer", pull, "Is one enough?")
        team.after(key, 2)
        forge.status(head, "success")
        team.until_waits(key, "a new review")
        forge.comment("ada", pull, "crewlet approve")
        step = "Ask `reviewer` to approve in a review without a text to merge."
        team.wait(lambda: told(forge, pull)[-1].endswith(step), 30)
        review(team, pull)
        team.until_state(key, "done")


# -- without a pull request ------------------------------------------------------------


@pytest.mark.parametrize("when", [pytest.param("answer", marks=pytest.mark.quick), "turn"])
@pytest.mark.certifies(2252)
def test_auto_asks_once_claimed_work_was_set_back(when):
    """The wait comes with the agent's last request, or while its turn still goes on."""
    with embedded({"dev": AUTO}, stalled_after_s=0.5) as shop:
        wait = meanwhile(
            shop, "work.comment", run("true") if when == "turn" else "Done.", text=WAIT
        )
        key = shop.file("dev", *work("echo one > a.txt")[:-1], wait, *HOLDS, *CLAIMS)
        shop.wait(lambda: shop.waiting(key) or shop.has("dev", "a.txt"))
        assert not shop.has("dev", "a.txt")
        shop.say(key, "yes")
        shop.reaches(key, "done")


def test_auto_merges_work_that_was_in_doing_before_its_first_claim():
    """New priorities wake it, because a person's words would make `auto` ask."""
    with embedded({"dev": AUTO}) as shop:
        key = shop.file("dev", *work("echo one > a.txt", "doing"), *HOLDS, *CLAIMS)
        for turns, priority in enumerate(("high", "urgent"), 1):
            shop.after(key, turns)
            shop.write("work.set", key=key, priority=priority)
        shop.reaches(key, "done")
