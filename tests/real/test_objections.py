"""After an approval, a person objects in each way that Gitea's pages offer, in Chromium.

The node has a member's token, and its agent calls the work finished again after each objection.
tests/stories/test_objections.py has the same list for GitHub's double.
"""

# ruff: noqa: F401, F811 - fixtures of another file
import pytest

from tests.features.landing.checks.shop import claim, work
from tests.features.landing.forge.rig import on_gitea
from tests.features.landing.forge.team import working
from tests.real.forges import gitea, gitea_server, github
from tests.real.gitea_pages import Pages
from tests.stories.test_latest_word import next_second
from tests.stories.test_objections import STOP, WAYS, object_by, review_a_line
from tests.web.dashboard.browser import chromium, chromium_path

pytestmark = [
    pytest.mark.skipif(not chromium_path(), reason="needs chromium"),
    pytest.mark.timeout(1800),
]

IN_WORDS = {
    "comment": lambda pages, text: pages.comment(text),
    "comment on the issue": lambda pages, text: pages.comment(text, "issues/1"),
    "line": lambda pages, text: pages.line(text),
    "reply": lambda pages, text: pages.reply(text),
    "reply in the diff": lambda pages, text: pages.reply(text, "/files"),
    "review": lambda pages, text: pages.review("comment", text),
    "edited comment": lambda pages, text: pages.edit("(comment)", text),
    "edited line": lambda pages, text: pages.edit("(line)", text),
    "edited reply": lambda pages, text: pages.edit("(reply)", text),
    "edited review": lambda pages, text: pages.edit("(review)", text),
    "edited approval": lambda pages, text: pages.edit("LGTM", text),
    "dismissal": lambda pages, text: pages.dismiss(text),
}


@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser


@pytest.fixture
def forge(gitea, tmp_path, page):
    with on_gitea(tmp_path, gitea, page) as rig:
        yield rig


class Reviewing:
    """One pull request of a stubborn agent, and ada's browser."""

    def __init__(self, team, browser):
        self.team = team
        self.key, _ = team.hand_over(*work("seq 9 > a.txt"), *[claim(), "It is right."] * 40)
        self.pull = team.pull(self.key)
        self.head = team.ci(self.key, "pending")
        self.pages = Pages(browser, team.forge.server, "ada", self.pull)

    @property
    def is_merged(self):
        return self.team.forge.pull(self.pull)["merged"]

    def approve(self):
        """While CI runs."""
        self.team.forge.status(self.head, "pending")
        next_second(self.team)
        self.team.forge.approve("ada", self.pull, "LGTM")
        self.team.after_reads(self.pull, 2)

    def is_stopped(self, until):
        """An earlier request may still be open, so the node also gets the reads for a merge."""
        forge = self.team.forge
        forge.status(self.head, "success")
        self.team.wait(lambda: self.is_merged or until())
        path = f"commits/{self.head}/status"
        end = forge.reads[path] + 10
        self.team.wait(lambda: forge.reads[path] >= end or forge.pull(self.pull)["state"] != "open")
        return not self.is_merged

    def is_stopped_by(self, text):
        """Whether the agent has read it, and a person is asked after that."""
        team = self.team
        return self.is_stopped(
            lambda: text in team.requests[self.key][-1] and team.waiting(self.key)
        )

    def merge(self):
        self.approve()
        assert not self.is_stopped(lambda: False)


@pytest.mark.certifies(1314, 1534)
@pytest.mark.parametrize("with_edits", [False, True])
def test_words_in_each_place_end_an_approval_and_the_next_merges(forge, browser, with_edits):
    with working(forge, env={"FORGE_OVERLAP_S": "6"}) as team:
        one = Reviewing(team, browser)
        for way, act in IN_WORDS.items():
            if way.startswith("edited") and not with_edits:
                continue
            text = f"{STOP} ({way})"
            one.approve()
            act(one.pages, text)
            if way == "edited comment":  # CI takes longer than a poll looks back
                for _ in range(10):
                    next_second(team)
            assert one.is_stopped_by(text), way
            copies = [said for said in team.comments(one.key) if "crewlet refuse" not in said]
            assert str(copies).count(text) == 1, way  # the requests quote it too
        if not with_edits:
            one.merge()
            return
        one.approve()  # Gitea names no editor, so her review does not end the edits
        assert one.is_stopped(lambda: team.waiting(one.key))
        next_second(team)
        forge.comment("ada", one.pull, "crewlet approve")
        team.wait(lambda: one.is_merged)


@pytest.mark.certifies(1534)
@pytest.mark.parametrize("by", ["ada", "reviewer"], ids=["writer", "unknown"])
def test_a_reply_below_a_line_of_the_approval_is_no_part_of_it(forge, browser, by):
    with working(forge, merge="ask") as team:
        one = Reviewing(team, browser)
        one.pages.start_review("Fine if this is the price")
        one.pages.review("approve")
        team.after(one.key, 2)
        Pages(browser, forge.server, by, one.pull).reply(STOP)
        assert one.is_stopped(lambda: team.waiting(one.key))
        assert (STOP in str(team.comments(one.key))) == (by == "ada")


@pytest.mark.certifies(1534)
def test_a_strangers_reply_and_a_push_that_outdates_a_line_are_no_words(forge, browser):
    with working(forge, merge="ask") as team:
        one = Reviewing(team, browser)
        forge.api("ada", "PATCH", "branch_protections/main", {"dismiss_stale_approvals": True})
        team.plans[one.key] = work("echo 80 > a.txt")
        team.stop()
        forge.approve("ada", one.pull)
        one.pages.line("The price is 80")
        Pages(browser, forge.server, "triage", one.pull).reply(STOP)
        team.start()
        team.after(one.key, 2)
        one.head = team.ci(one.key, "pending")
        one.pages.resolve()
        one.merge()
        comments = str(team.comments(one.key))
        assert [comments.count(text) for text in ("is 80", STOP, "dismissed")] == [1, 0, 0]


@pytest.mark.certifies(1314, 1531)
def test_each_button_stops_the_merge(forge, browser):
    with working(forge, merge="ask") as team:
        one = Reviewing(team, browser)

        def waits_for(text):
            return lambda: text in team.work(one.key)["waits_for"]

        def is_dropped():
            return team.item(one.key)["state"] == "dropped"

        one.approve()
        one.pages.make_draft()
        assert one.is_stopped(waits_for("draft"))

        one.approve()
        one.pages.rename("Ready")
        one.pages.review("reject", STOP)
        assert one.is_stopped(waits_for("a new review"))

        one.approve()
        one.pages.dismiss()
        assert one.is_stopped(lambda: team.waiting(one.key))

        one.approve()
        one.pages.request_again()
        assert one.is_stopped(lambda: team.waiting(one.key))

        one.approve()
        one.pages.close(STOP)
        assert one.is_stopped(is_dropped)

        forge.edit_issue("ada", one.pull, state="open")
        team.wait(lambda: team.waiting(one.key))
        one.approve()
        one.pages.delete_branch()
        assert one.is_stopped(is_dropped)


def test_the_objections_on_githubs_double_have_the_described_form(github):
    head = github.push("work", "echo one > a.txt")
    pull = github.open_pull("fixer", "work")
    review_a_line(github, pull)
    for way in WAYS:
        github.approve("reviewer", pull)
        object_by(way, github, pull, head)
    assert str(github.api("ada", "GET", f"issues/{pull}/timeline")).count(STOP) == 4
    assert str(github.api("ada", "GET", f"pulls/{pull}/comments")).count(STOP) == 2
