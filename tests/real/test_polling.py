"""A node without a webhook polls a real Gitea."""

import pytest

from tests.end_to_end.harness import SECRET, Company, json_lines, until
from tests.features.landing.forge.rig import on_gitea
from tests.real.gitea import gitea, gitea_server  # noqa: F401 - fixtures
from tests.real.test_gitea import ECHO

# ruff: noqa: F811

COMPANY = """
name: Acme
api_urls: {SOURCE: "API"}
integrations: {SOURCE: {poll: [acme/app], token: "${T_POLL}", every_s: 1}}
handler: {command: [%(python)s, -S, echo.py]}
roles:
  - {name: Fixer, contact: {SOURCE_login: fixer}, tokens: {SOURCE: "${GITEA_FIXER}"}}
"""


@pytest.fixture
def url(gitea, tmp_path, page):
    """A thread of these tests has only a few entries, so its pages have two."""
    with on_gitea(tmp_path, gitea, min(page, 2)) as relay:
        yield relay.url


@pytest.mark.parametrize("source", ["gitea", "github"])
def test_changes_arrive_once_also_those_made_while_the_node_was_down(gitea, url, tmp_path, source):
    api = url if source == "gitea" else f"{url}/api/v1"
    acme = Company(tmp_path, COMPANY.replace("SOURCE", source).replace("API", api))
    (tmp_path / "echo.py").write_text(ECHO)
    env = gitea.env | {"T_POLL": gitea.new_token("triage", "read:issue", "read:repository")}

    def heard():
        events = json_lines(tmp_path / "events.jsonl")
        return {f"{e['metadata']['event']}.{e['metadata']['action']}": e for e in events}, len(
            events
        )

    node = acme.start(env=env)
    try:
        issue = gitea.open_issue("ada", "Bug", "@fixer look")
        until(lambda: "issues.opened" in heard()[0])
        gitea.commit("fixer", "fix.txt", "fixed\n", "fix")
        pull = gitea.open_pull("fixer", "Fix", "fix")
    finally:
        node.end()
    gitea.comment("ada", issue, "Also on phones")
    gitea.api("ada", "PATCH", f"issues/{issue}", {"assignees": ["fixer"]})
    gitea.review("reviewer", pull, "REQUEST_CHANGES", "Add a test", [("fix.txt", 1, "Why?")])
    gitea.api("ada", "PATCH", f"issues/{issue}", {"state": "closed"})
    node = acme.start(env=env)
    try:
        wanted = {"issues.opened", "issue_comment.created", "issues.assigned", "issues.closed"}
        wanted |= {"pull_request_review.submitted"}
        until(lambda: set(heard()[0]) >= wanted, 90)
    finally:
        node.end()
        print(heard())
    events, count = heard()
    review = events["pull_request_review.submitted"]
    assert count == len(wanted) and "Also on phones" in events["issue_comment.created"]["body"]
    assert "changes_requested" in str(review) and "Add a test" in review["body"]
    assert source == "github" or "Why?" in review["body"]


@pytest.mark.parametrize("content_type", ["json", "form"])
def test_beside_a_webhook_only_what_was_missed_is_fetched(gitea, url, tmp_path, content_type):
    company = COMPANY.replace("SOURCE", "gitea").replace("API", url)
    acme = Company(tmp_path, company.replace("every_s: 1", 'secret: "${T_HOOK}"'))
    (tmp_path / "echo.py").write_text(ECHO)
    env = gitea.env | {"T_POLL": gitea.tokens["triage"], "T_HOOK": SECRET}

    def heard():
        facts = (event["metadata"] for event in json_lines(tmp_path / "events.jsonl"))
        return sorted((one["number"], one["action"]) for one in facts)

    node = acme.start(env=env)
    try:
        gitea.hook(f"{node.url}/webhooks/gitea", content_type=content_type)
        gitea.open_issue("ada", "Before", "@fixer look")
        until(heard)
        gitea.comment("ada", 1, "Also on phones")
        gitea.api("ada", "PATCH", "issues/1", {"state": "closed"})
        until(lambda: len(heard()) == 3)
    finally:
        node.end()
    gitea.comment("ada", 1, "And on tablets")
    gitea.api("ada", "PATCH", "issues/1", {"state": "open"})
    gitea.open_issue("ada", "During", "@fixer look")
    node = acme.start(env=env)
    try:
        until(lambda: {(1, "reopened"), (2, "opened")} <= set(heard()), 90)
    finally:
        node.end()
    actions = ["closed", "created", "created", "opened", "reopened"]
    assert heard() == [*((1, action) for action in actions), (2, "opened")]
