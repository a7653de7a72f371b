"""From a labelled issue to a merged pull request, on GitHub's double."""

from datetime import timedelta

import httpx2
import pytest

from crewlet.features.landing.checks.machine import snapshot_rules
from crewlet.features.landing.forge.vendors import times
from tests.features.landing.checks.embedded import EmbeddedShop
from tests.features.landing.checks.shop import work
from tests.features.landing.forge.rig import on_github
from tests.features.landing.forge.team import Team, working

pytestmark = pytest.mark.real


class EmbeddedTeam(EmbeddedShop, Team):
    def __init__(self, folder, vendor, forge, account, keys, *more, **named):
        keys = {"sandbox": "off", **keys}
        super().__init__(folder, vendor, forge, account, keys, *more, **named)


@pytest.fixture
def forge(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.features.landing.forge.team.Team", EmbeddedTeam)
    monkeypatch.setattr(times, "READ_S", 0.5)
    monkeypatch.setattr(times, "MIN_READ_GAP_S", 0.2)
    monkeypatch.setattr(snapshot_rules, "MIN_GREEN_TIME", timedelta(seconds=0.1))
    with on_github(tmp_path) as forge:
        monkeypatch.setenv("TOKEN", forge.tokens["fixer"])
        yield forge


def stays_open(team, pull):
    """Whether the node goes on reading the pull request. A visit that merges reads it often."""
    reads, path = team.forge.reads, f"pulls/{pull}/reviews"
    end = reads[path] + 8
    team.wait(lambda: reads[path] >= end or team.forge.pull(pull)["merged"])
    return not team.forge.pull(pull)["merged"]


@pytest.mark.quick
@pytest.mark.certifies(1045, 1046, 1047)
def test_an_issue_is_merged_only_after_its_check_and_its_ci_have_passed(forge):
    with working(forge) as team:
        tries = [*work("echo BUG > a.txt"), *work("echo one > a.txt"), *work("echo two > a.txt")]
        key, issue = team.hand_over(*tries)
        pull = team.pull(key)
        head = team.ci(key, "pending")
        assert forge.git(f"git show {head}:a.txt") == "one"
        assert stays_open(team, pull)

        forge.status(head, "failure", "expected two")
        team.ci(key)
        team.until_state(key, "done")
        assert "expected two" in team.requests[key][8]
        assert team.on_main("a.txt") == "two"
        assert team.filed() == [key]
        assert len(forge.pulls()) == 1
        team.wait(lambda: forge.issue(issue)["state"] == "closed")


@pytest.mark.quick
@pytest.mark.certifies(1046)
def test_only_a_writers_approval_is_a_yes(forge):
    with working(forge, merge="ask") as team:
        key, _ = team.hand_over(*work("echo one > a.txt"))
        pull = team.pull(key)
        team.ci(key)
        team.wait(lambda: team.waiting(key))
        forge.approve("triage", pull)
        forge.comment("triage", pull, "crewlet approve")
        assert stays_open(team, pull)
        assert not team.work(key)["approved"]

        forge.approve("ada", pull)
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "one"
        assert "Approved-by: ada" in forge.git("git log -1 origin/main")
        assert len(team.requests[key]) == 4


@pytest.mark.quick
@pytest.mark.certifies(1046)
def test_auto_asks_about_a_strangers_issue(forge):
    with working(forge) as team:
        key, _ = team.hand_over(*work("echo one > a.txt"), author="triage")
        team.ci(key)
        team.wait(lambda: team.waiting(key) or team.on_main("a.txt"))
        assert team.on_main("a.txt") == ""
        assert "a stranger's" in team.say(key, "yes")["check"]
        team.until_state(key, "done")


@pytest.mark.certifies(1046, 1047)
def test_a_requested_change_reaches_the_agent_and_holds_the_merge(forge):
    with working(forge) as team:
        key, _ = team.hand_over(*work("echo one > a.txt"), *work("echo two > a.txt"))
        pull = team.pull(key)
        forge.request_changes("ada", pull, "Not yet", [("a.txt", 1, "Write two")])
        team.after(key, turns=2)
        assert "Write two" in team.requests[key][-1]
        team.ci(key)
        assert stays_open(team, pull)

        forge.approve("ada", pull)
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "two"


@pytest.mark.certifies(1046)
def test_green_ci_does_not_merge_work_that_fails_on_the_newer_base(forge):
    with working(forge) as team:
        key, _ = team.hand_over(*work("echo needs hello.txt > a.txt"))
        pull = team.pull(key)
        head = team.ci(key, "pending")
        team.merge_other("mv hello.txt other.txt")
        forge.status(head, "success")
        team.wait(lambda: len(team.requests[key]) > 4 or forge.pull(pull)["merged"])
        assert team.on_main("a.txt") == ""
        assert "No such file" in team.requests[key][4]


@pytest.mark.quick
@pytest.mark.certifies(1046, 1048)
@pytest.mark.parametrize("thread", ["issue", "pull"])
def test_a_comment_that_no_poll_has_seen_is_read_before_the_merge(forge, thread):
    def hide_from_polls(request, send):
        is_poll = request.url.path.endswith("/issues")
        return httpx2.Response(200, json=[]) if is_poll else send(request)

    with working(forge) as team:
        key, issue = team.hand_over(*work("echo 10 > a.txt"))
        pull = team.pull(key)
        forge.fault = hide_from_polls
        head = team.ci(key, "pending")
        forge.comment("ada", issue if thread == "issue" else pull, "The price is 12")
        forge.status(head, "success")
        team.wait(lambda: len(team.requests[key]) > 4 or forge.pull(pull)["merged"])
        assert team.on_main("a.txt") == ""
        assert "The price is 12" in team.requests[key][4]
