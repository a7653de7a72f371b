"""A node and a real Gitea: its webhooks wake seats, and their answers become comments."""

import json
import re
import signal
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import Company, json_lines, until
from tests.real.gitea import free_port, gitea, gitea_server  # noqa: F401 - fixtures

# ruff: noqa: F811

COMPANY = """
name: Acme
answers: post
api_urls: {SOURCE: "API"}
integrations: {SOURCE: {secret: "${T_SECRET}"}}
handler: {command: [%(python)s, -S, echo.py]}
roles:
  - {name: Ada, kind: human, contact: {SOURCE_login: ada}}
  - {name: Fixer, contact: {SOURCE_login: fixer}, tokens: {SOURCE: "${GITEA_FIXER}"}}
"""

ECHO = """
import json, pathlib, sys
turn = json.load(sys.stdin)
with open("events.jsonl", "a") as file:
    for event in turn["events"]:
        file.write(json.dumps(event | {"seat": turn["seat"]["handle"]}) + "\\n")
answer = pathlib.Path("answer")
print(answer.read_text() if answer.exists() else "Seen.")
"""

REVIEWER = """
  - name: Reviewer
    contact: {gitea_login: reviewer}
    tokens: {gitea: "${GITEA_REVIEWER}"}
    handler: {openai: {base_url: "MODEL/v1", model: scripted}}
    tools:
      board: {command: [%(python)s, -S, SERVER, CALLS], write: [comment], approve: [comment]}
"""


class Acme(Company):
    def __init__(self, folder, gitea, source="gitea", more="", content_type="json"):
        api = gitea.url if source == "gitea" else f"{gitea.url}/api/v1"
        super().__init__(folder, COMPANY.replace("SOURCE", source).replace("API", api) + more)
        (folder / "echo.py").write_text(ECHO)
        self.port = free_port()
        self.env = gitea.env | {"CREWLET_TEST_BUILD": "1"}
        # The scopes that the guide names.
        self.env["GITEA_FIXER"] = gitea.new_token("fixer", "write:issue", "read:repository")
        gitea.hook(f"http://127.0.0.1:{self.port}/webhooks/{source}", content_type=content_type)

    @contextmanager
    def up(self, failpoint=""):
        env = self.env | ({"CREWLET_FAILPOINT": failpoint} if failpoint else {})
        node = self.start("--port", str(self.port), env=env)
        try:
            yield node
        finally:
            node.end()

    @property
    def events(self):
        return json_lines(self.folder / "events.jsonl")

    def woken_by(self, act):
        count = len(self.events)
        act()
        return until(lambda: self.events[count:], 60)[0]


def pull_request(gitea):
    gitea.commit("fixer", "calc.py", "def add(a, b):\n    return a - b\n", new_branch="fix")
    return gitea.open_pull("fixer", "Fix add", "fix")


@pytest.mark.parametrize("content_type", ["json", "form"])
def test_an_assignment_addresses_the_seat_and_its_answer_is_a_comment(
    tmp_path, gitea, content_type
):
    acme = Acme(tmp_path, gitea, content_type=content_type)
    with acme.up():
        number = gitea.open_issue("ada", "add() subtracts", "add(1, 2) gives -1 & more")
        change = {"assignees": ["fixer"]}
        event = acme.woken_by(lambda: gitea.api("triage", "PATCH", f"issues/{number}", change))
        assert (event["event_type"], event["addressed"]) == ("issues.assigned", True)
        assert event["metadata"]["conversation_identity"] == "gitea:acme/app#1"
        assert until(lambda: gitea.comments(number, "fixer")) == ["Seen."]
        label = gitea.api("ada", "POST", "labels", {"name": "bug", "color": "#ff0000"})
        labels = {"labels": [label["id"]]}
        event = acme.woken_by(lambda: gitea.api("triage", "POST", "issues/1/labels", labels))
        assert (event["event_type"], event["metadata"]["labels"]) == ("issues.labeled", ["bug"])


def test_a_review_reaches_the_author_with_its_line_comments(tmp_path, gitea):
    acme = Acme(tmp_path, gitea)
    with acme.up():
        number = pull_request(gitea)

        def review(*parts):
            count = len(gitea.comments(number))
            event = acme.woken_by(lambda: gitea.review("ada", number, *parts))
            assert event["event_type"] == "pull_request_review.submitted"
            assert (event["addressed"], event["metadata"]["head"]) == (True, "fix")
            until(lambda: len(gitea.comments(number)) > count)
            return event["body"]

        assert review("REQUEST_CHANGES", "Add a test.", [("calc.py", 2, "Use +.")]) == (
            "Review: changes requested\n\nAdd a test.\n\nOn calc.py, line 2:\n\nUse +."
        )
        assert review("COMMENT", "", [("calc.py", 1, "Types?")]) == (
            "Review: commented\n\nOn calc.py, line 1:\n\nTypes?"
        )
        assert review("APPROVED", "Good.") == "Review: approved\n\nGood."


@pytest.mark.parametrize("source", ["gitea", "github"])
def test_a_kill_after_the_request_leaves_one_comment(tmp_path, gitea, source):
    acme = Acme(tmp_path, gitea, source)
    with acme.up("after_write_called:1=kill") as node:
        number = pull_request(gitea)
        gitea.comment("ada", number, "@fixer why?")
        assert node.process.wait(60) == -signal.SIGKILL
    with acme.up() as node:
        until(lambda: node.events("answer_posted"), 90)
    assert (gitea.comments(number, "fixer"), len(acme.events)) == (["Seen."], 1)
    assert acme.env["GITEA_FIXER"] not in acme.log.read_text()


def test_a_comment_approves_a_call(tmp_path, gitea):
    model = Vendor(Answer(calls=[("board__comment", {"text": "merge"})]), "Merged.")
    server = json.dumps(str(Path(__file__).parents[1] / "agents/tools/tiny_server.py"))
    with model.serving():
        more = REVIEWER.replace("MODEL", model.url).replace("SERVER", server)
        more = more.replace("CALLS", json.dumps(str(tmp_path / "calls")))
        with Acme(tmp_path, gitea, more=more).up():
            number = gitea.open_issue("ada", "Release", "@reviewer please merge")
            (question,) = until(lambda: gitea.comments(number, "reviewer"), 60)
            assert question.startswith("@ada reviewer asks for approval")
            assert '"merge"' not in question
            gitea.comment("ada", number, re.search(r"`(crewlet approve \S+)`", question)[1])
            until(lambda: gitea.comments(number, "reviewer")[1:] == ["Merged."], 60)
    assert (tmp_path / "calls").read_text() == "merge\n"


def test_a_long_answer_survives_a_kill_between_its_comments(tmp_path, gitea):
    acme, lines = Acme(tmp_path, gitea), [f"line {number} " + "x" * 90 for number in range(3000)]
    (tmp_path / "answer").write_text("\n".join(["```", *lines, "```", "", "Do not ship."]))
    with acme.up() as node:
        number = gitea.open_issue("ada", "Release", "@fixer may we?")
        until(lambda: gitea.comments(number), 60)
        node.kill()
    with acme.up() as node:
        until(lambda: node.events("answer_posted"), 90)
    comments = gitea.comments(number)
    assert [one for text in comments for one in text.split("\n") if "line" in one] == lines
    assert len(comments) == 5 and comments[-1].endswith("```\n\nDo not ship.")
    assert all(text.startswith("```\n") for text in comments) and len(acme.events) == 1


def test_a_locked_issue_raises_an_alarm_and_a_token_without_the_scope_holds_the_seat(
    tmp_path, gitea
):
    acme = Acme(tmp_path, gitea)
    gitea.api("ada", "PUT", "collaborators/fixer", {"permission": "read"})
    with acme.up() as node:
        number = gitea.open_issue("ada", "Locked")
        gitea.api("ada", "PUT", f"issues/{number}/lock", {"lock_reason": "Resolved"})
        gitea.comment("ada", number, "@fixer why?")
        (alarm,) = until(lambda: node.call("alarms"), 60)
        assert alarm["code"] == "answers_not_posted" and "locked" in alarm["text"]
    acme.env["GITEA_FIXER"] = gitea.new_token("fixer", "read:issue", "read:repository")
    with acme.up() as node:
        gitea.open_issue("ada", "Open", "@fixer why?")
        held = until(lambda: [one for one in node.call("alarms") if "held" in one["code"]], 60)
        assert held[0]["code"] == "held_by_setup" and "tokens.gitea" in held[0]["fix"]
