"""Long threads, hidden rows and reopened pull requests on the real Gitea."""

# ruff: noqa: F401, F811 - fixtures of other files
import asyncio

import httpx2
import pytest

from actors.system.clock import SystemClock
from crewlet.company.sections.forge import address_of
from crewlet.features.landing.forge.vendors.connection import connect
from crewlet.features.landing.polling.history import HistoryReader
from crewlet.features.landing.polling.other_posts import ENTRY
from crewlet.features.outbound.failure import PostFailed
from tests.features.landing.checks.shop import claim, work
from tests.features.landing.forge.rig import SMALL_PAGE
from tests.features.landing.forge.team import working
from tests.real.forges import gitea, gitea_server
from tests.real.gitea import REPO
from tests.real.gitea_pages import Pages
from tests.real.test_stopped_work import forge
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import stays_open
from tests.web.dashboard.browser import chromium, chromium_path

STOP = "Do not merge this. It breaks billing."
APPROVE = "crewlet approve"
paged = pytest.mark.parametrize("page", [SMALL_PAGE], ids=["paged"])


def history(forge, number):
    """Return each event as its action, or each post as its text, without the raw entries."""

    async def read():
        address = address_of("gitea", forge.clone_url)
        async with connect(address, forge.server.tokens["triage"], SystemClock()) as client:
            return await HistoryReader(client.api, REPO, with_all_acts=True).of(
                await client.issue(number)
            )

    payloads = (one.payload for one in asyncio.run(read()) if one.event != ENTRY)
    return [
        (one.get("comment") or one.get("review") or {}).get("body", one["action"])
        for one in payloads
    ]


def remarks(forge, by, pull, event):
    """They fill five pages, of which the timeline shows nothing."""
    lines = [("a.txt", 1, f"Remark {n}") for n in range(5 * SMALL_PAGE)]
    forge.server.review(by, pull, event, "Remarks", lines)


def private_references(forge, number):
    new = {"name": "secret", "private": True}
    forge.server.api("ada", "POST", "/user/repos", new)
    for _ in range(5 * SMALL_PAGE):
        issue = {"title": "See", "body": f"{REPO}#{number}"}
        forge.server.api("ada", "POST", "/repos/ada/secret/issues", issue)


@pytest.fixture
def pull(forge):
    forge.push("work", "echo a > a.txt")
    return forge.open_pull("fixer", "work")


@pytest.mark.certifies(2600)
@pytest.mark.parametrize("hidden", ["submitted remarks", "drafts", "private references"])
def test_what_follows_pages_of_hidden_rows_is_read(forge, pull, hidden, request):
    if hidden == "private references":
        request.addfinalizer(lambda: forge.server.api("ada", "DELETE", "/repos/ada/secret"))
        private_references(forge, pull)
    else:
        remarks(forge, "reviewer", pull, "PENDING" if hidden == "drafts" else "COMMENT")
    forge.comment("ada", pull, STOP)
    assert history(forge, pull)[-1] == STOP


@pytest.mark.certifies(2600)
def test_a_closing_after_pages_of_drafts_is_read(forge, pull):
    """Gitea shows everyone the text of a draft that was sent by its API, but not its lines."""
    remarks(forge, "reviewer", pull, "PENDING")
    forge.edit_issue("ada", pull, state="closed")
    assert history(forge, pull) == ["opened", "Remarks", "closed"]


@pytest.mark.certifies(2600)
@pytest.mark.parametrize("page", [1])
def test_a_review_after_a_page_of_drafted_reviews_is_read(forge, pull):
    forge.server.review("reviewer", pull, "PENDING", "Draft")
    forge.request_changes("ada", pull, STOP)
    assert history(forge, pull) == ["opened", "Draft", STOP]


@pytest.mark.certifies(2601)
@paged
def test_a_timeline_that_lacks_a_listed_comment_is_not_taken_as_read(forge, pull):
    def first_page_only(request, send):
        is_later = (
            request.url.path.endswith("timeline") and request.url.params.get("page", "1") > "1"
        )
        return httpx2.Response(200, json=[]) if is_later else send(request)

    for n in range(SMALL_PAGE):
        forge.comment("ada", pull, f"Point {n}")
    forge.fault = first_page_only
    with pytest.raises(PostFailed, match="timeline lacks"):
        history(forge, pull)


@pytest.mark.certifies(2602)
def test_the_review_of_a_purged_account_keeps_the_thread_readable(forge, pull):
    account = {"username": "gone", "password": "gone-password", "email": "gone@example.org"}
    forge.server.api("ada", "POST", "/admin/users", account | {"must_change_password": False})
    forge.server.tokens["gone"] = forge.server.new_token("gone", "all")
    forge.api("ada", "PUT", "collaborators/gone", {"permission": "write"})
    forge.server.review("gone", pull, "COMMENT", "Hello", [("a.txt", 1, "Why?")])
    forge.comment("gone", forge.open_issue("ada", "Other"), f"See #{pull}")
    forge.server.api("ada", "DELETE", "/admin/users/gone?purge=true")
    forge.comment("ada", pull, STOP)
    assert history(forge, pull)[-1] == STOP


@pytest.mark.certifies(2600, 2601)
@pytest.mark.parametrize("page", [50], ids=["paged"])
def test_an_objection_at_the_end_of_a_long_thread_holds_the_merge(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, claim(), "It is right.")
        for n in range(31):
            forge.edit_issue("ada", pull, title=f"Title {n}")
        forge.approve("reviewer", pull)
        forge.comment("ada", pull, STOP)
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert STOP in team.requests[key][-1]
        forge.comment("ada", pull, APPROVE)
        team.until_state(key, "done")


@pytest.mark.certifies(2600)
@paged
def test_each_labelled_issue_is_taken_from_a_list_of_small_pages(forge):
    with working(forge) as team:
        team.stop()
        issues = [forge.open_issue("ada", f"Bug {n}") for n in range(3 * SMALL_PAGE)]
        for n in range(31):
            forge.edit_issue("ada", issues[0], title=f"Title {n}")
        for issue in (issues[0], issues[-1]):
            forge.label("ada", issue, "crewlet")
        team.start()
        team.wait(lambda: len(team.filed()) == 2)


@pytest.mark.certifies(2602)
def test_a_deleted_comment_that_named_a_thread_stops_nothing(forge):
    def mention_and_delete(number):
        posted = forge.server.comment("ada", other, f"Duplicate of #{number}")
        forge.api("ada", "DELETE", f"issues/comments/{posted['id']}")
        assert None in forge.api("ada", "GET", f"issues/{number}/timeline")

    with working(forge) as team:
        other = forge.open_issue("ada", "Other")
        mention_and_delete(forge.open_issue("ada", "No work"))
        key, _, pull, head = opened(team)
        mention_and_delete(pull)
        forge.status(head, "success")
        team.until_state(key, "done")


@pytest.mark.certifies(2603)
@paged
def test_a_job_that_a_later_version_calls_cancelled_costs_no_round(forge):
    with working(forge) as team:
        key, _, pull, head = opened(team)
        forge.status(head, "failure", "Canceled after 1m4s")
        assert is_asked(team, key, pull)
        assert "CI was cancelled" in str(team.waiting(key))
        assert len(team.requests[key]) == 4


def shown(forge, pull):
    return sorted(one["filename"] for one in forge.api("ada", "GET", f"pulls/{pull}/files"))


def tried_again(team, before_closing=lambda pull: None):
    """Return the item and its first pull request, which ada has closed before the next commit."""
    forge = team.forge
    key, issue, first, _ = opened(team)
    before_closing(first)
    forge.edit_issue("ada", first, state="closed")
    team.until_state(key, "dropped")
    team.wait(lambda: "Dropped" in forge.standing(issue))
    team.plans[key] = work("echo two > b.txt")
    forge.comment("ada", issue, "Try it another way")
    forge.label("ada", issue)
    forge.label("ada", issue, "crewlet")
    return key, first


def open_pull(team):
    return team.wait(lambda: team.forge.api("ada", "GET", "pulls?state=open"))[0]["number"]


@pytest.mark.certifies(2604)
@paged
def test_work_after_a_closing_is_shown_and_the_earlier_holds_stand(forge):
    def object_to(pull):
        team.plans["ENG-1"] = [claim(), "It is right."]
        forge.request_changes("reviewer", pull, STOP)
        team.after("ENG-1", 2)

    with working(forge) as team:
        key, first = tried_again(team, object_to)
        pull = open_pull(team)
        assert shown(forge, pull) == ["a.txt", "b.txt"]
        team.wait(lambda: f"goes on in #{pull}" in str(forge.comments(first)))
        team.ci(key)
        team.until_waits(key, "a new review by reviewer")
        team.wait(lambda: "reviewer" in forge.requested(pull))
        forge.approve("reviewer", pull)
        assert is_asked(team, key, pull)  # only an approver ends the hold of the closing
        forge.comment("ada", pull, APPROVE)
        team.until_state(key, "done")
        assert team.on_main("b.txt") == "two"


@pytest.mark.skipif(not chromium_path(), reason="needs chromium")
@pytest.mark.certifies(2604)
@paged
def test_a_pull_request_that_shows_an_old_commit_is_not_merged_until_its_page_reopens_it(forge):
    def hide_the_closing(request, send):
        is_api = request.url.path.startswith(forge.prefix)
        return httpx2.Response(502) if is_api else send(request)

    with working(forge, merge="ask", env={"FORGE_SHOWN_S": "3"}) as team, chromium() as browser:
        key, _, pull, _ = opened(team)
        forge.fault = hide_the_closing
        forge.edit_issue("ada", pull, state="closed")
        team.plans[key] = work("echo two > b.txt")
        team.write("work.comment", key=key, text="Add b")
        team.after(key, 2)
        head = team.work(key)["head"]
        team.wait(lambda: forge.server.api("ada", "GET", f"commits/{head}/status"))
        next_second(team)
        forge.edit_issue("ada", pull, state="open")
        forge.status(head, "success")
        forge.fault = None
        team.until_waits(key, "close and reopen it on its page")
        forge.comment("ada", pull, APPROVE)
        assert stays_open(team, pull) and shown(forge, pull) == ["a.txt"]

        pages = Pages(browser, forge.server, "ada", pull)
        forge.fault = hide_the_closing
        pages.close("")
        pages.close("")  # the same button reopens
        forge.fault = None
        team.until_state(key, "done")
        assert shown(forge, pull) == ["a.txt", "b.txt"]


@pytest.mark.certifies(2605)
@paged
def test_an_issue_that_is_reopened_before_the_node_has_seen_the_merge_is_taken(forge):
    def hide_the_pull(request, send):
        is_pull = request.url.path.endswith(f"/pulls/{pull}")
        return httpx2.Response(502) if is_pull else send(request)

    with working(forge, merge="off") as team:
        key, issue, pull, _ = opened(team)
        team.stop()
        forge.merge(pull)
        team.wait(lambda: forge.issue(issue)["state"] == "closed")
        forge.comment("ada", issue, "This still fails")
        forge.edit_issue("ada", issue, state="open")
        team.plans[key] = work("echo two > a.txt")
        forge.fault = hide_the_pull
        reads = forge.reads[f"issues/{issue}/timeline"]
        team.start()
        team.wait(lambda: forge.reads[f"issues/{issue}/timeline"] > reads + 10)
        forge.fault = None
        assert open_pull(team) != pull
        assert str(team.comments(key)).count("This still fails") == 1
