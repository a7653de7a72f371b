"""What colleagues read and do on the real Gitea and on GitHub's double."""

import httpx2
import pytest
from hypothesis import given, settings

from tests.features.landing.checks.shop import call, claim, mend, run, work
from tests.features.landing.forge.team import working
from tests.features.landing.forge.test_texts import ACTIVE, TEXTS, effects_of, posted
from tests.real.forges import forge, gitea, gitea_server, github  # noqa: F401 - fixtures
from tests.stories.test_latest_word import next_second

# ruff: noqa: F811

DESCRIPTION = "## What\n\nIt adds `a.txt`."


def described(message):
    return [run("echo 1 > a.txt"), call("workspace_push", message=message), claim(), DESCRIPTION]


def reword(message):
    push = call("workspace_push", message=message, force=True)
    return [run(f"git commit -q --amend -m '{message}'"), push, claim(), "Reworded."]


@pytest.mark.certifies(1370, 1371, 1373, 1374)
def test_a_pull_request_reads_like_a_colleagues(forge):
    with working(forge, account="ada", protection={"approvals": 1}, merge="ask") as team:
        key = "ENG-1"
        mends = [*mend("echo 2 > a.txt"), *mend("echo 3 > a.txt")]
        team.plans[key] = [*described("fix: add a\n\nIt was missing."), *mends]
        issue = forge.open_issue("reviewer", "broken??")
        forge.label("reviewer", issue, "crewlet")
        pull = team.pull(key)
        opened = forge.pull(pull)
        assert opened["title"] == "fix: add a"
        assert f"\n\n{DESCRIPTION}\n\n" in opened["body"]

        team.ci(key, "failure")
        team.ci(key)
        team.wait(lambda: "a review** by `reviewer`" in forge.standing(issue))
        assert team.waiting(key) == []
        assert not team.work(key)["mergeable"]
        assert team.work(key)["answer"].startswith(DESCRIPTION)
        assert "Mended." in "".join(forge.comments(pull))
        assert not any("Mended." in one or "It adds" in one for one in forge.comments(issue))

        forge.edit_issue("reviewer", pull, title="feat: add a")
        forge.request_changes("reviewer", pull, "Write 3")
        team.ci(key)
        team.wait(lambda: len(forge.requested(pull)) == 2)
        team.after_reads(pull, 1)
        assert "a new review by reviewer" in team.work(key)["waits_for"]
        with pytest.raises(AssertionError, match="A second yes merges") as unseen:
            team.text("approve", key)  # no request has shown the reviewer's words yet
        assert all(words in str(unseen.value) for words in ('to "feat: add a"', "Write 3"))
        team.text("approve", key)
        forge.approve("reviewer", pull)
        team.wait(lambda: forge.standing(issue).startswith("**Merged.**"))

        assert forge.requested(pull) == ["reviewer", "reviewer"]
        assert forge.pull(pull)["body"] == opened["body"]
        message = forge.git("git log -1 --format=%B origin/main")
        assert message.startswith(f"feat: add a (#{pull})\n\n* fix: add a\n\nIt was missing.")
        assert "Branch: crewlet/dev/eng-1\nApproved-by: operator" in message


@pytest.mark.certifies(1370)
def test_the_title_follows_a_reworded_commit_until_a_person_edits_it(forge):
    with working(forge) as team:
        key, _ = team.hand_over(
            *described("WIP: Add a"), *reword("fix: add a"), *reword("chore: a")
        )
        pull = team.pull(key)
        assert forge.pull(pull)["title"] == "Add a"
        team.ci(key, "failure", "The title needs a type")
        team.wait(lambda: forge.pull(pull)["title"] == "fix: add a", 40)
        forge.edit_issue("ada", pull, title="feat: add a")  # this wakes dev, who rewords again
        team.wait(lambda: str(team.comments(key)).count("Reworded.") == 2)
        team.ci(key)
        (quote,) = team.wait(lambda: team.waiting(key))[0]["words"]  # the node's own title is none
        assert 'Changed the title to "feat: add a"' in quote
        team.say(key, "yes")
        team.until_state(key, "done")
        assert forge.git("git log -1 --format=%s origin/main") == f"feat: add a (#{pull})"


@pytest.mark.certifies(1376)
def test_a_pull_request_that_a_person_has_taken_over_stays_open(forge):
    with working(forge) as team:
        key, issue = team.hand_over(*work("echo 1 > a.txt"))
        pull = team.pull(key)
        forge.push("crewlet/dev/eng-1", "echo mine > a.txt")
        forge.label("ada", issue)
        team.wait(
            lambda: "dropped" in str(forge.comments(pull)) or forge.pull(pull)["state"] != "open"
        )
        assert "stays open" in str(forge.comments(pull))
        team.wait(lambda: forge.standing(issue).startswith("**Dropped.**"))
        assert forge.pull(pull)["state"] == "open"


@pytest.mark.certifies(1376)
@pytest.mark.parametrize("words", ["", "Not like this"])
def test_a_reopened_pull_request_needs_a_turn_only_for_news(forge, words):
    with working(forge) as team:
        key, issue = team.hand_over(*work("echo 1 > a.txt"))
        pull = team.pull(key)
        forge.edit_issue("ada", pull, state="closed")
        team.until_state(key, "dropped")
        if words:
            forge.comment("ada", issue, words)
        forge.status(team.work(key)["head"], "success")
        forge.edit_issue("ada", pull, state="open")
        team.wait(lambda: len(team.requests[key]) > 4 or team.waiting(key))
        assert not forge.pull(pull)["merged"]
        if words:
            team.wait(lambda: words in team.requests[key][-1])
        else:
            team.say(key, "yes")
            team.wait(lambda: forge.pull(pull)["merged"])
            assert len(team.requests[key]) == 4


@pytest.mark.certifies(1375)
def test_the_agent_gets_the_reason_for_a_revert_and_an_edit(forge):
    with working(forge) as team:
        key, issue = team.hand_over(*work("echo 1 > a.txt"), *described("fix: add a again"))
        team.plans[key][-4] = run("echo 2 > a.txt")
        team.ci(key)
        team.until_state(key, "done")
        team.wait(lambda: forge.issue(issue)["state"] == "closed")
        forge.comment("ada", team.pull(key), "It broke the phones")
        forge.edit_issue("ada", issue, state="open")
        team.wait(lambda: len(forge.pulls()) == 2)
        assert "It broke the phones" in team.requests[key][4]
        assert forge.pulls()[1]["title"] == "fix: add a again"
        assert DESCRIPTION in forge.pulls()[1]["body"]
        forge.edit_issue("ada", issue, body="Also on tablets")
        team.wait(lambda: "Also on tablets" in team.requests[key][-1])


@pytest.mark.certifies(1372)
def test_gitea_renders_an_agents_markdown_without_effects(gitea):
    def rendered(text):
        wanted = {"Text": text, "Mode": "comment", "Context": "/acme/app"}
        return http.post(f"{gitea.url}/api/v1/markdown", json=wanted).raise_for_status().text

    @settings(max_examples=600, deadline=None)
    @given(TEXTS)
    def has_none(text):
        page = rendered(posted(text))
        assert effects_of(page) == []
        assert page.strip().endswith(">End</p>")

    headers = {"Authorization": f"token {gitea.tokens['ada']}"}
    with httpx2.Client(headers=headers, trust_env=False) as http:
        for text in ("@reviewer", "Fixes #1", "![a](/a.png)", "[[a.png]]"):
            assert effects_of(rendered(text))
        has_none()

    gitea.api("ada", "POST", "issues", {"title": "Other"})
    for branch, text in (("a", "\n\n".join(map(posted, ACTIVE))), ("b", "Fixes #1")):
        gitea.commit("fixer", f"{branch}.txt", "1", branch)
        gitea.api(
            "fixer", "POST", "pulls", {"title": "A", "head": branch, "base": "main", "body": text}
        )
    events = gitea.api("ada", "GET", "issues/1/timeline")
    assert [one["ref_issue"]["number"] for one in events if one["ref_action"] == "closes"] == [3]


@pytest.mark.certifies(1375)
@pytest.mark.parametrize("part", ["title", "body"])
def test_a_strangers_edit_before_the_first_read_needs_a_new_hand_over(forge, part):
    def hide_from_polls(request, send):
        is_poll = request.url.path.endswith("/issues")
        return httpx2.Response(200, json=[]) if is_poll else send(request)

    with working(forge) as team:
        team.plans["ENG-1"] = ["I look at it."]
        forge.fault = hide_from_polls
        issue = forge.open_issue("triage", "Add it", "Please")
        forge.label("ada", issue, "crewlet")
        if part == "body":  # Gitea does not show an edit of the text in the label's second
            next_second(team)
        forge.edit_issue("triage", issue, **{part: "In blue"})
        forge.fault = None
        team.wait(lambda: forge.comments(issue))
        assert team.filed() == []
        assert "has not taken this issue" in forge.comments(issue)[0]

        next_second(team)
        forge.label("ada", issue)
        forge.label("ada", issue, "crewlet")
        team.wait(lambda: forge.standing(issue))
        assert "In blue" in str(team.item("ENG-1"))
        assert str(forge.comments(issue)).count("has not taken this issue") == 1
