"""examples/agents.yaml under a real `crewlet up`, from a signed webhook to one merge.

The model, Claude Code and GitHub are stand-ins. The repository and the sandbox are real.
"""

import json
import shutil
import sys
from pathlib import Path

import pytest
import yaml

from tests.agents.workspaces.conftest import origin, sh  # noqa: F401
from tests.docs.test_github_page import ENV, EXAMPLE
from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import SECRET, Company, until

HERE = Path(__file__).parent
ISSUE = {"number": 7, "title": "It crashes", "user": {"login": "visitor"}}
PULL = {"number": 8, "title": "Fix the crash", "user": {"login": "acme-fixer"}}


def calls(*made):
    return Answer(calls=made)


REPLY = calls(("reply", {"text": "done"}))
ANSWERS = (
    calls(("github__add_issue_comment", {"number": 7, "body": "Thanks, we will fix it."})),
    calls(("github__issue_write", {"number": 7, "assignee": "acme-fixer"})),
    REPLY,
    calls(("github__pull_request_review_write", {"number": 8, "body": "Please add a test"})),
    REPLY,
    calls(("github__merge_pull_request", {"number": 8})),
    REPLY,
)


def company_text(folder, repository, model_url):
    """The example, with local addresses in place of the vendors'."""
    company = yaml.safe_load(EXAMPLE.read_text())
    company["models"]["main"]["base_url"] = model_url
    github = company["tools"]["github"]
    del github["url"]
    server = [sys.executable, "-S", HERE / "forge.py", folder / "calls", repository]
    github["command"] = list(map(str, server))
    for role in company["roles"][1:]:
        del role["tools"]["github"]["headers"]
        role["tools"]["github"]["env"] = {"ACCOUNT": role["name"].lower()}
    program = folder / "claude"
    program.write_text(f"#!{sys.executable} -S\n{(HERE / 'fixer.py').read_text()}")
    program.chmod(0o755)
    fixer = company["roles"][2]
    fixer["handler"]["executable"] = str(program)
    sandbox = "required" if shutil.which("bwrap") else "off"
    fixer["workspace"] = {"repo": str(repository), "sandbox": sandbox}
    return json.dumps(company)


def play(company, node, repository):
    def made():
        path = company.folder / "calls"
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []

    def turns(count):
        def ended():
            return node.call("events", type="agent_turn_completed")[count - 1 :]

        until(ended, 45, why=f"turn {count}")

    def post(event, action, sender, **rest):
        payload = {"action": action, "repository": {"full_name": "acme/app"}, **rest}
        assert node.post(event, {**payload, "sender": {"login": sender}}) == 202

    def comment(id, sender, body):
        written = {"id": id, "body": body, "user": {"login": sender}}
        post("issue_comment", "created", sender, issue=PULL | {"pull_request": {}}, comment=written)

    post("issues", "opened", "visitor", issue=ISSUE)
    turns(1)
    post("issues", "assigned", "acme-triage", issue=ISSUE, assignee={"login": "acme-fixer"})
    turns(2)
    pull = PULL | {"head": {"ref": made()[-1]["head"]}}
    post("pull_request", "opened", "acme-fixer", pull_request=pull)
    turns(3)
    review = {"id": 1, "body": made()[-1]["body"], "user": {"login": "acme-reviewer"}}
    post(
        "pull_request_review_comment", "created", "acme-reviewer", pull_request=pull, comment=review
    )
    turns(4)
    comment(2, "acme-fixer", made()[-1]["body"])
    turns(5)
    (run,) = [one for one in node.call("run.ls") if one["waits_for"]]
    assert sh(repository, "git log --format=%s trunk") == "first"
    comment(3, "ada", f"crewlet approve {run['run_id']}")
    until(lambda: len(made()) >= 6, 90, why="the merge")
    return made


@pytest.mark.long
def test_an_issue_becomes_one_approved_merge(tmp_path, origin):  # noqa: F811
    def run(model_url):
        company = Company(tmp_path, company_text(tmp_path, origin, model_url))
        node = company.start(env=ENV | {"GITHUB_WEBHOOK_SECRET": SECRET})
        try:
            made = play(company, node, origin)
            node.call("drain")
            assert node.process.wait(60) == 0
        finally:
            node.end()
            print(company.log.read_text())
        return made()

    with Vendor(*ANSWERS).serving() as model:
        made = run(model.url)
    assert [(call["by"], call["tool"]) for call in made] == [
        ("triage", "add_issue_comment"),
        ("triage", "issue_write"),
        ("fixer", "create_pull_request"),
        ("reviewer", "pull_request_review_write"),
        ("fixer", "add_issue_comment"),
        ("reviewer", "merge_pull_request"),
    ]
    log = sh(origin, "git log --format='%an: %s' trunk").splitlines()
    assert log == ["Fixer: Add a test", "Fixer: Fix the crash", "a: first"]
