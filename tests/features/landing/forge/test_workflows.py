"""Whether a workflow starts for each pull request of an agent, and whose a commit is."""

import pytest

from crewlet.company import parse_company
from crewlet.features.landing.forge.pulls.comparison import is_agent_author
from crewlet.features.landing.forge.vendors.workflows import always_starts


@pytest.mark.parametrize(
    ("events", "starts"),
    [
        ("push", True),
        ("[schedule, pull_request]", True),
        ("\r\n  pull_request:\r\n", True),
        ("{pull_request: {branches: [main]}}", True),
        ("{push: {branches-ignore: [main]}}", True),
        ("{push: {branches: ['**', '!crewlet/**']}}", False),
        ("{push: {branches: ['*']}}", False),
        ("{push: {tags: ['v*']}}", False),
        ("{pull_request: {paths: [src]}}", False),
        ("{pull_request: {types: [closed]}}", False),
        ("[[push], {}]", False),
    ],
)
def test_which_workflow_always_starts(events, starts):
    assert always_starts(f"\ufeffon: {events}", "main") is starts


@pytest.mark.certifies(1048)
def test_a_commit_is_an_agents_only_if_name_and_address_match():
    company = parse_company("name: A\nroles: [{name: Dev Jr., email: ada@noreply.example.org}]")
    assert is_agent_author("Dev Jr <ada@noreply.example.org>", company)
    assert not is_agent_author("Ada <ada@noreply.example.org>", company)
    assert not is_agent_author("Dev Jr <ada@example.org>", company)
