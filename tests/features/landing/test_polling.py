"""A node in virtual time polls the double of GitHub, and its seats wake as by webhooks."""

import asyncio
from contextlib import asynccontextmanager

import httpx2
import pytest

from actors.system import run_virtual
from actors.system.clock import LoopClock
from crewlet.broker.memory import MemoryBroker
from crewlet.company import check_text, parse_company
from crewlet.features.outbound import api
from crewlet.node import Node
from tests.doubles.github_issues import TOKEN, GitHub, user

pytestmark = pytest.mark.slow

DAY_S = 86_400

ROLES = """
name: Acme
roles:
  - {name: Dev, contact: {github_login: dev}}
  - {name: Triage}
"""
COMPANY = f"""{ROLES}
integrations: {{github: {{poll: [acme/app], token: "${{T}}"}}}}
routes: [{{event: github/issues.opened, to: triage}}]
"""


class Scene:
    def __init__(self, monkeypatch):
        self.clock = LoopClock(asyncio.get_running_loop())
        self.broker, self.github, self.heard = MemoryBroker(), GitHub(self.clock.now), []
        client = lambda url: httpx2.AsyncClient(transport=httpx2.MockTransport(self.github.answer))  # noqa: E731
        monkeypatch.setattr(api, "open_client", client)

    async def turn(self, turn):
        self.heard += [(turn.seat.handle, event) for event in turn.events]

    @asynccontextmanager
    async def up(self, text=COMPANY):
        company = parse_company(text, env={"T": TOKEN})
        how = {
            "broker": self.broker.client("node-0"),
            "clock": self.clock,
            "web": False,
            "admin": False,
            "apply": True,
        }
        async with Node(company, turn=self.turn, **how) as node:
            await asyncio.sleep(30)
            yield node

    async def news(self, after_s=600):
        await asyncio.sleep(after_s)
        heard, self.heard = self.heard, []
        facts = [(seat, event.metadata, event.sender) for seat, event in heard]
        return [(seat, f"{m['event']}.{m['action']}", m["number"], by) for seat, m, by in facts]


def played(monkeypatch, story):
    async def main():
        scene = Scene(monkeypatch)
        await story(scene, scene.github)

    run_virtual(main)


def test_each_change_wakes_once_and_the_past_wakes_no_seat(monkeypatch):
    async def story(scene, github):
        github.open("ann", "Old", "@dev look")
        await asyncio.sleep(10)
        async with scene.up():
            issue = github.open("ann", "Bug")
            await asyncio.sleep(5)
            github.change("kim", issue, "assigned", assignee=user("dev"))
            github.comment("ann", issue, "On phones too")
            assert sorted(await scene.news()) == [
                ("dev", "issue_comment.created", issue, "ann"),
                ("dev", "issues.assigned", issue, "kim"),
                ("triage", "issues.opened", issue, "ann"),
            ]
            github.requests.clear()
            assert await scene.news() == [] and set(github.requests) == {"", "/issues"}

    played(monkeypatch, story)


def test_reviews_and_line_comments_reach_the_author_of_a_pull_request(monkeypatch):
    async def story(scene, github):
        async with scene.up():
            pull = github.open("dev", "Fix", pull=True)
            await scene.news()
            github.review("ann", pull, "changes_requested", "Add a test")
            github.comment("ann", pull, "Here", path="calc.py", line=2)
            assert [kind for _, kind, *_ in await scene.news()] == [
                *("pull_request_review.submitted", "pull_request_review_comment.created")
            ]

    played(monkeypatch, story)


@pytest.mark.certifies(712)
def test_what_happened_while_the_node_was_down_arrives_once_over_several_pages(monkeypatch):
    async def story(scene, github):
        async with scene.up():
            pass
        issues = [github.open("ann", f"Bug {number}") for number in range(55)]
        await asyncio.sleep(3600)
        async with scene.up():
            assert sorted(number for _, _, number, _ in await scene.news()) == issues
        async with scene.up():
            assert await scene.news() == []

    played(monkeypatch, story)


def test_a_comment_that_was_edited_before_the_poll_is_not_its_authors_word(monkeypatch):
    async def story(scene, github):
        issue = github.open("ann", "Bug")
        await asyncio.sleep(10)
        async with scene.up():
            github.comment("ann", issue, "@dev yes")["updated_at"] = "2026-01-02T00:00:00Z"
            assert await scene.news() == [("dev", "issue_comment.edited", issue, "ann")]

    played(monkeypatch, story)


def test_a_rate_limit_is_obeyed_and_loses_nothing(monkeypatch):
    async def story(scene, github):
        async with scene.up():
            limit = {"message": "You have exceeded a secondary rate limit"}
            github.instead = httpx2.Response(403, json=limit, headers={"retry-after": "900"})
            github.requests.clear()
            issue = github.open("ann", "Bug")
            assert await scene.news() == [] and len(github.requests) == 1
            github.instead = None
            assert await scene.news() == [("triage", "issues.opened", issue, "ann")]

    played(monkeypatch, story)


@pytest.mark.certifies(2711)
def test_what_happened_in_a_pause_of_months_arrives_once(monkeypatch):
    async def story(scene, github):
        async with scene.up():
            github.open("ann", "Before")
            assert len(await scene.news(120)) == 1
        await asyncio.sleep(DAY_S)
        issue = github.open("ann", "Meanwhile")
        await asyncio.sleep(100 * DAY_S)
        async with scene.up():
            assert await scene.news() == [("triage", "issues.opened", issue, "ann")]

    played(monkeypatch, story)


@pytest.mark.certifies(2711)
def test_beside_a_webhook_a_pause_of_months_repeats_nothing_from_before_it(monkeypatch):
    company = COMPANY.replace("token:", 'secret: "${T}", token:')

    async def story(scene, github):
        async with scene.up(company):
            await scene.news()
            github.open("ann", "By its webhook")
            assert await scene.news(120) == []
        await asyncio.sleep(60)
        issue = github.open("ann", "Meanwhile")
        await asyncio.sleep(100 * DAY_S)
        async with scene.up(company):
            assert await scene.news() == [("triage", "issues.opened", issue, "ann")]

    played(monkeypatch, story)


@pytest.mark.certifies(2711)
def test_a_repository_that_is_polled_again_starts_from_the_present(monkeypatch):
    async def story(scene, github):
        for company in (COMPANY, ROLES):
            async with scene.up(company):
                pass
        github.open("ann", "Meanwhile")
        await asyncio.sleep(60)
        async with scene.up():
            assert await scene.news() == []

    played(monkeypatch, story)


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ("github: {poll: [acme/app]}", "also needs `token`"),
        ('github: {poll: [acme/..], token: "${T}"}', "like acme/app"),
        ('github: {poll: [a/b], token: "${T}", extra_secrets: "${T}"}', "also needs `secret`"),
        ('github: {token: "${T}", secret: "${T}"}', "also needs `poll`"),
        ('gitea: {poll: [a/b], token: "${T}"}', "api_urls.gitea"),
    ],
)
def test_a_wrong_setting_is_refused(keys, problem):
    (found,) = check_text(f"{ROLES}integrations: {{{keys}}}", env={"T": TOKEN})
    assert problem in found.message
