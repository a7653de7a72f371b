"""After an approval, a writer objects in each place that GitHub's REST reference has."""

# ruff: noqa: F401, F811 - a fixture of another file
import threading

import pytest

from crewlet.agents.conversation.log_store import digest_of
from crewlet.features.landing.forge.links import LINKS
from crewlet.features.landing.polling import poller
from tests.features.landing.checks.shop import claim, work
from tests.features.landing.forge.team import working
from tests.stories.test_latest_word import hide_from_polls, next_second, opened
from tests.stories.test_pull_requests import forge

pytestmark = pytest.mark.real

STOP = "Do not merge"
WAYS = {
    "reply": ("POST", "pulls/{pull}/comments/{line}/replies", "body"),
    "commit": ("POST", "commits/{head}/comments", "body"),
    "edited line": ("PATCH", "pulls/comments/{line}", "body"),
    "edited review": ("PUT", "pulls/{pull}/reviews/{review}", "body"),
    "edited approval": ("PUT", "pulls/{pull}/reviews/{approval}", "body"),
    "dismissal": ("PUT", "pulls/{pull}/reviews/{approval}/dismissals", "message"),
}


def is_stopped(team, key, pull, head):
    team.forge.status(head, "success")
    team.wait(lambda: team.waiting(key) or team.forge.pull(pull)["merged"])
    return not team.forge.pull(pull)["merged"]


def knows_wording(team, text):
    """GitHub gives a review no time of an edit, so only its earlier wording shows one."""
    rows = team.on_node(team.host.store.list(LINKS, "wordings."))
    return any(digest_of(text.encode())[:16].encode() in row.value for row in rows)


def review_a_line(forge, pull):
    line = {"path": "a.txt", "line": 1, "body": "Is this the price?"}
    review = {"event": "COMMENT", "body": "One question", "comments": [line]}
    forge.api("reviewer", "POST", f"pulls/{pull}/reviews", review)


def object_by(way, forge, pull, head):
    first, *_, last = forge.server.reviews[pull]
    ids = {"review": first["id"], "approval": last["id"], "line": forge.server.lines[pull][0]["id"]}
    method, path, field = WAYS[way]
    forge.api("reviewer", method, path.format(pull=pull, head=head, **ids), {field: STOP})


@pytest.mark.certifies(1534)
@pytest.mark.parametrize(
    "way", [pytest.param(way, marks=[pytest.mark.quick] * (way == "edited line")) for way in WAYS]
)
def test_words_in_each_place_end_an_approval_and_the_next_merges(forge, way):
    with working(forge) as team:
        key, _, pull, head = opened(team, *[claim(), "It is right."] * 3)
        review_a_line(forge, pull)
        team.after(key, 2)
        next_second(team)
        forge.approve("reviewer", pull, "LGTM")
        team.wait(lambda: knows_wording(team, "LGTM"))
        object_by(way, forge, pull, head)
        assert is_stopped(team, key, pull, head)
        team.wait(lambda: STOP in team.requests[key][-1])

        next_second(team)
        forge.approve("reviewer", pull)
        team.until_state(key, "done")


@pytest.mark.certifies(1534)
def test_an_edit_that_no_poll_has_listed_counts_however_long_ci_takes(forge, monkeypatch):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *[claim(), "It is right."] * 2)
        said = forge.api("reviewer", "POST", f"issues/{pull}/comments", {"body": "Why one?"})
        team.after(key, 2)
        next_second(team)
        forge.approve("reviewer", pull)
        forge.fault = hide_from_polls
        monkeypatch.setattr(poller, "OVERLAP_S", 0.0)
        next_second(team)
        forge.api("reviewer", "PATCH", f"issues/comments/{said['id']}", {"body": STOP})
        team.after_reads(pull)
        assert is_stopped(team, key, pull, head)


def objects_before_the_link(team):
    """A poll reads the comment while the node still waits for the number of its pull request."""
    forge = team.forge
    was_polled = threading.Event()

    def answer_late(request, send):
        response = send(request)
        if request.method == "POST" and request.url.path.endswith("/pulls"):
            was_polled.wait(60)
        return response

    forge.fault = answer_late
    key, _ = team.hand_over(*work("echo one > a.txt"), claim(), "It is right.")
    pull = team.pull(key)
    forge.comment("ada", pull, STOP)
    polls = forge.reads["issues"]
    team.wait(lambda: forge.reads["issues"] >= polls + 2)
    was_polled.set()
    assert is_stopped(team, key, pull, team.ci(key, "pending"))
    assert STOP in team.requests[key][-1]
    assert team.comments(key).count(STOP) == 1


@pytest.mark.certifies(1314)
def test_a_comment_counts_before_the_node_knows_its_pull_request(forge):
    with working(forge) as team:
        objects_before_the_link(team)


@pytest.mark.certifies(1534)
def test_a_comment_on_a_commit_counts_if_no_poll_has_listed_it(forge, monkeypatch):
    with working(forge) as team:
        key, _, pull, head = opened(team, claim(), "It is right.")
        forge.fault = hide_from_polls
        monkeypatch.setattr(poller, "OVERLAP_S", 0.0)
        next_second(team)
        forge.api("reviewer", "POST", f"commits/{head}/comments", {"body": STOP})
        next_second(team)
        team.after_reads(pull)
        assert is_stopped(team, key, pull, head)
