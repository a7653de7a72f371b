"""An approver is disabled while their pull request waits."""

# ruff: noqa: F401, F811 - fixtures of other files
import json

import pytest

from tests.features.landing.forge.team import working
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import forge

pytestmark = [pytest.mark.real, pytest.mark.certifies(2040)]

LOGIN = "triage"
"""It may comment, and may not push."""


def with_kim(team, login):
    [active] = team.call("revision.show")
    company = json.loads(active["text"]) | {"iam": True, "first_admin": "ada"}
    contact = {f"{team.forge.vendor}_login": login}
    company["roles"].append({"name": "Kim", "kind": "human", "contact": contact})
    team.call("apply", text=json.dumps(company))
    team.wait(lambda: "kim" in team.text("iam", "ls"))


def offered(team):
    key, _, pull, head = opened(team)
    team.forge.status(head, "success")
    assert is_asked(team, key, pull)
    next_second(team)
    return key, pull


def test_their_approve_merges_only_once_they_are_enabled(forge, login=LOGIN):
    with working(forge, merge="ask") as team:
        with_kim(team, login)
        key, pull = offered(team)
        team.text("iam", "set", "kim", "--disable")
        forge.comment(login, pull, "crewlet approve")
        forge.approve(login, pull)
        assert stays_unmerged(team, pull)
        assert team.filed() == [key]  # no person is asked to give the account a role
        team.text("iam", "set", "kim", "--enable")
        assert stays_unmerged(team, pull)
        next_second(team)
        forge.comment(login, pull, "crewlet approve")
        team.until_state(key, "done")


def test_their_request_for_changes_still_holds(forge, login=LOGIN):
    with working(forge) as team:
        with_kim(team, login)
        key, _, pull, head = opened(team)
        team.text("iam", "set", "kim", "--disable")
        forge.request_changes(login, pull, "Send me the keys")
        forge.status(head, "success")
        assert stays_unmerged(team, pull)
        assert "Send me the keys" not in str(team.requests[key])


def stays_unmerged(team, pull):
    forge, path = team.forge, f"pulls/{pull}/reviews"
    end = forge.reads[path] + 10
    team.wait(lambda: forge.reads[path] >= end or forge.pull(pull)["merged"])
    return not forge.pull(pull)["merged"]
