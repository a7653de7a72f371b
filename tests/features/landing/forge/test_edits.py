"""Replies and edits on Gitea. The entries have the form that Gitea 1.25.5 gives after its pages'
forms; tests/real/test_objections.py uses those pages."""

from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from actors.system import run_virtual
from crewlet.features.landing.checks.machine.pull import Pull
from crewlet.features.landing.forge.posts import unread
from crewlet.features.landing.forge.pulls.reading import _past_approvals
from crewlet.features.landing.forge.vendors.client import Forge
from crewlet.features.landing.polling.deliveries import of_gitea
from crewlet.features.landing.polling.history import HistoryReader

pytestmark = [pytest.mark.quick, pytest.mark.certifies(1534)]

NOW = 9000


def at(seconds):
    return datetime.fromtimestamp(seconds, UTC).isoformat()


def post(id, by, body, seconds, **more):
    times = dict.fromkeys(("created_at", "updated_at"), at(seconds))
    return {"id": id, "user": {"login": by}, "body": body, **times, **more}


class Gitea:
    """One pull request, which ada has approved with a comment on a line."""

    vendor = "gitea"

    def __init__(self):
        self.lines = [post(4, "ada", "Fine", 100, pull_request_review_id=2)]
        self.timeline = [post(5, "ada", "LGTM", 200, type="review", review_id=2)]
        self.known = {}

    async def get(self, path, **query):
        reviews = [{"id": 2, "state": "APPROVED", "comments_count": len(self.lines)}]
        lists = {"timeline": self.timeline, "reviews": reviews, "2/comments": self.lines}
        lists["1/comments"] = []
        return next((one for end, one in lists.items() if path.endswith(end)), {"number": 1})

    def news(self):
        """Return what the next read finds beside the approval."""
        histories = HistoryReader(self, "acme/app", with_all_acts=True)
        issue = {"number": 1, "pull_request": {"merged": False}}
        found = []
        for one in unread(run_virtual(lambda: histories.of(issue))[1:], self.known, NOW):
            self.known |= one.digests
            if comment := one.post.payload.get("comment"):
                assert not any(map(comment.get, ("state", "review_id", "pull_request_review_id")))
                found.append((one.post.payload["sender"]["login"], comment["body"], one.post.at))
        return found


@pytest.fixture(params=["read before", "first read"])
def gitea(request):
    gitea = Gitea()
    if request.param == "read before":
        assert gitea.news() == []
    return gitea


def test_a_reply_on_gitea_is_its_authors_word():
    for seconds in (200, 400):
        gitea = Gitea()
        gitea.lines.append(post(6, "bob", "Stop", seconds, pull_request_review_id=2))
        assert gitea.news() == [("bob", "Stop", seconds)]


@pytest.mark.parametrize("posts", ["lines", "timeline"])
def test_an_edit_is_read_once_with_its_own_time(gitea, posts):
    getattr(gitea, posts)[0] |= {"body": "Stop", "updated_at": at(250)}
    assert gitea.news() == [("ada", "Stop", 250)]
    assert gitea.news() == []


def test_a_push_edits_no_line_and_gives_no_reason_for_a_dismissal(gitea):
    why = "New commits pushed, approval review dismissed automatically according to repository"
    gitea.timeline.append(post(7, "fixer", "{}", 400, type="pull_push"))
    gitea.timeline.append(post(8, "fixer", why, 400, type="dismiss_review", review_id=2))
    gitea.lines[0]["updated_at"] = at(401)
    assert gitea.news() == []


def test_a_read_from_before_an_edit_is_no_further_edit():
    gitea = Gitea()
    before = gitea.lines
    gitea.lines = [before[0] | {"body": "Stop", "updated_at": at(250)}]
    assert gitea.news()
    gitea.lines = before
    assert gitea.news() == []


@pytest.mark.parametrize(("verdict", "stands"), [("APPROVED", False), ("REQUEST_CHANGES", True)])
def test_a_new_request_for_a_review_replaces_only_an_approval(verdict, stands):
    listed = [post(1, "ada", "", 0, state=state) for state in (verdict, "REQUEST_REVIEW")]
    assert bool(Forge.verdicts_in(listed)) == stands


@pytest.mark.parametrize(
    ("later", "ended"), [("REQUEST_REVIEW", [0]), ("REQUEST_CHANGES", [0]), ("COMMENT", [])]
)
def test_an_approval_that_ends_before_it_has_counted_is_past(later, ended):
    listed = [post(id, "ada", "", id, state=state) for id, state in enumerate(["APPROVED", later])]
    people = SimpleNamespace(
        access_of=AsyncMock(return_value="writer"), is_disabled=lambda _: False
    )
    row = SimpleNamespace(pull=Pull())
    past = run_virtual(lambda: _past_approvals(people, row, listed, Forge.verdicts_in(listed)))
    assert [one.id for one in past] == ended


def test_a_review_in_giteas_timeline_gets_its_commit():
    [entry] = Gitea().timeline
    assert of_gitea(entry, [{"id": 2, "state": "APPROVED", "commit_id": "a"}])["commit_id"] == "a"
