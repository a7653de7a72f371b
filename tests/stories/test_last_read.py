"""What the read just before a merge finds on a forge: a lost yes, an edit, words on the goal."""

# ruff: noqa: F401, F811 - a fixture of another file
import httpx2
import pytest

from tests.features.landing.checks.shop import call, claim, work
from tests.features.landing.forge.github import BOT
from tests.features.landing.forge.team import working
from tests.stories.test_latest_word import hide_from_polls, is_asked, next_second, opened
from tests.stories.test_pull_requests import forge

pytestmark = pytest.mark.real

AGAIN = (claim(), "Noted.")
AUTOMERGE, APPROVE = "crewlet automerge", "crewlet approve"
UNSET = "That has not set automerge"


def commented(team, key, number, text):
    """Return the path of a comment of Ada, once the item has its copy."""
    id = team.forge.api("ada", "POST", f"issues/{number}/comments", {"body": text})["id"]
    team.wait(lambda: text in team.comments(key))
    return f"issues/comments/{id}"


def merges(team, key, pull):
    team.wait(lambda: team.forge.pull(pull)["merged"] or team.waiting(key))
    return team.forge.pull(pull)["merged"]


def part(goal, title="A part"):
    return call("work_create", title=title, assignee="dev", parent=goal)


def with_part(team, *later):
    """Return a goal's issue, and its part's key, pull request and commit, whose CI runs."""
    team.plans["ENG-2"] = [*work("echo one > a.txt"), *later]
    _, issue = team.hand_over(part("ENG-1"), "Filed.", label="goal")
    team.wait(lambda: "ENG-2" in team.filed())
    return issue, "ENG-2", team.pull("ENG-2"), team.ci("ENG-2", "pending")


TAKING_BACK = {"deleted": ("DELETE",), "edited": ("PATCH", {"body": "Thanks!"})}


@pytest.mark.certifies(3552)
@pytest.mark.parametrize(
    ("yes", "how"),
    [
        pytest.param(AUTOMERGE, "deleted", marks=pytest.mark.quick),
        (AUTOMERGE, "edited"),
        (APPROVE, "deleted"),
        (APPROVE, "edited"),
    ],
)
def test_a_yes_that_is_taken_back_merges_nothing(forge, yes, how):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *AGAIN, *AGAIN)
        next_second(team)
        comment = commented(team, key, pull, yes)
        team.after_reads(pull)
        forge.fault = hide_from_polls
        method, *body = TAKING_BACK[how]
        forge.api("ada", method, comment, *body)
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert "was edited or deleted" in str(team.waiting(key)[0]["words"])

        forge.fault = None
        next_second(team)
        forge.comment("ada", pull, APPROVE)
        team.until_state(key, "done")


@pytest.mark.certifies(3552)
def test_deleted_thanks_and_a_deleted_repeat_end_no_yes(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *AGAIN)
        next_second(team)
        others = [commented(team, key, pull, text) for text in ("Thanks!", f"{APPROVE}.")]
        commented(team, key, pull, APPROVE)
        for one in others:
            forge.api("ada", "DELETE", one)
        forge.status(head, "success")
        team.until_state(key, "done")


@pytest.mark.certifies(3553)
@pytest.mark.parametrize("merge", [pytest.param("auto", marks=pytest.mark.quick), "ask"])
def test_an_edited_description_asks(forge, merge):
    with working(forge, merge=merge) as team:
        key, _, pull, head = opened(team, *AGAIN)
        if merge == "ask":
            forge.approve("ada", pull)
        forge.fault = hide_from_polls
        next_second(team)
        forge.edit_issue("ada", pull, body=f"DO NOT MERGE\n\n{forge.pull(pull)['body']}")
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert "DO NOT MERGE" in str(team.waiting(key)[0]["words"])

        forge.fault = None
        next_second(team)
        forge.comment("ada", pull, APPROVE)
        team.until_state(key, "done")


@pytest.mark.certifies(3553)
@pytest.mark.parametrize("editors", [[BOT], ["ada", BOT]], ids=["app", "person, then app"])
def test_on_github_an_apps_edit_of_the_description_holds_nothing(forge, editors):
    with working(forge) as team:
        key, _, pull, head = opened(team, *AGAIN)
        forge.fault = hide_from_polls
        next_second(team)
        for by in editors:
            forge.edit_issue(by, pull, body=f"{forge.pull(pull)['body']}\n\nA summary")
        forge.status(head, "success")
        assert merges(team, key, pull) == (editors == [BOT])


@pytest.mark.certifies(3554)
@pytest.mark.parametrize("goal", [pytest.param("open", marks=pytest.mark.quick), "done"])
def test_stop_on_the_goals_issue_is_read_before_a_part_merges(forge, goal):
    with working(forge, merge="ask", lead=True) as team:
        issue, key, pull, head = with_part(team)
        if goal == "done":
            team.write("work.set", key="ENG-1", state="done")
        forge.status(head, "success")
        team.wait(lambda: team.waiting(key))
        forge.fault = hide_from_polls
        next_second(team)
        forge.comment("ada", issue, "Stop")
        team.say(key, "yes")
        team.wait(lambda: forge.pull(pull)["merged"] or team.waiting(key))
        assert is_asked(team, key, pull)


@pytest.mark.certifies(4427)
def test_a_post_that_was_read_for_a_merge_reaches_its_item_after_a_reopening(forge):
    with working(forge, merge="ask", lead=True) as team:
        issue, key, pull, head = with_part(team)
        team.write("work.set", key="ENG-1", state="done")
        forge.status(head, "success")
        team.wait(lambda: team.waiting(key))
        next_second(team)
        forge.comment("ada", issue, "Use minutes")
        team.say(key, "yes")
        team.wait(lambda: forge.pull(pull)["merged"] or team.waiting(key))
        assert is_asked(team, key, pull)
        team.write("work.set", key="ENG-1", state="todo", assignee="ada")
        next_second(team)
        commented(team, "ENG-1", issue, "See above")
        assert "Use minutes" in team.comments("ENG-1")


@pytest.mark.certifies(3554)
@pytest.mark.parametrize("issue_is", ["quiet", "stopped", "unreadable"])
def test_a_push_to_the_base_reads_the_goals_issue_too(forge, issue_is):
    def refuse(request, send):
        return httpx2.Response(403, json={"message": "Forbidden"})

    with working(forge, lead=True, pushes=True) as team:
        with team.holding():
            team.plans["ENG-2"] = work("echo one > a.txt")
            _, issue = team.hand_over(part("ENG-1"), "Filed.", label="goal")
            team.wait(team.trials)
            forge.fault = refuse if issue_is == "unreadable" else hide_from_polls
            if issue_is == "stopped":
                forge.comment("ada", issue, "Stop")
        team.wait(lambda: team.has("dev", "a.txt") or team.waiting("ENG-2"))
        assert team.has("dev", "a.txt") == (issue_is == "quiet")


@pytest.mark.certifies(3557)
def test_a_refusal_from_before_the_label_counts(forge):
    with working(forge) as team:
        team.plans["ENG-1"] = work("echo one > a.txt")
        issue = forge.open_issue("ada", "Some work")
        forge.comment("ada", issue, "crewlet refuse Not this quarter")
        forge.label("ada", issue, "crewlet")
        pull = team.pull("ENG-1")
        team.ci("ENG-1")
        assert not merges(team, "ENG-1", pull)


@pytest.mark.certifies(3555)
@pytest.mark.parametrize("where", ["review", "sentence"])
def test_automerge_that_sets_nothing_gets_a_reply_on_the_pull_request(forge, where):
    with working(forge, merge="ask") as team:
        key, _, pull, _ = opened(team, *AGAIN, *AGAIN)
        if where == "review":
            line = {"path": "a.txt", "body": "Use tabs", "new_position": 1, "line": 1}
            review = {"event": "COMMENT", "body": AUTOMERGE, "comments": [line]}
            forge.api("ada", "POST", f"pulls/{pull}/reviews", review)
        else:
            forge.comment("ada", pull, f"Fine by me. {AUTOMERGE}")
        team.wait(lambda: any(UNSET in one for one in forge.comments(pull)))
        assert not team.call("workspace.consent", key=key)[0]["automerge"]
