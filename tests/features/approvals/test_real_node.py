"""Approvals with `crewlet up`, a scripted model and a real tool server."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.conftest import COMMAND, Shell, shell, tmp_path  # noqa: F401 - fixtures
from tests.cli.test_drain_from_a_turn import ended, rows, until
from tests.doubles import Answer, Asked, Vendor

pytestmark = pytest.mark.long

COMPANY = """
name: Acme
notify: {command: [sh, -c, "cat >> notices; echo >> notices"]}
integrations: {github: {secret: "${HOOK_SECRET}"}}
roles:
  - {name: Ada, kind: human, email: ada@acme.example, contact: {github_login: ada}}
  - name: Dev
    contact: {github_login: dev}
    handler: {openai: {base_url: "URL", model: scripted}}
    tools:
      board:
        command: [PYTHON, -S, SERVER, comments]
        cwd: company
        write: [comment]
        approve: [comment]
        insiders: []
  - {name: Ops, handler: {command: [PYTHON, ops.py]}}
"""

OPS = f"""
import json, subprocess, sys
words = json.load(sys.stdin)["events"][0]["body"].split()
print(subprocess.run({COMMAND!r} + words, capture_output=True, text=True).stderr)
"""


def model_step(asked: Asked) -> Answer | str:
    """Call the tool once, and then repeat its result."""
    results = [one["text"] for one in asked.messages if one["role"] == "tool"]
    return results[-1] if results else Answer(calls=[("board__comment", {"text": "ship it"})])


class Company:
    def __init__(self, shell: Shell) -> None:  # noqa: F811
        self.shell = shell
        self.process: subprocess.Popen[bytes] | None = None

    def up(self, failpoint: str = "") -> None:
        env = self.shell.environment(CREWLET_FAILPOINT=failpoint or None, CREWLET_TEST_BUILD="1")
        env["HOOK_SECRET"] = "a secret of the test"
        with (self.shell.folder / "log").open("ab") as log:
            self.process = subprocess.Popen(
                [*COMMAND, "up", "acme.yaml", "--port", "0"],
                cwd=self.shell.folder,
                env=env,
                stdout=log,
                stderr=log,
            )
        until(lambda: self.shell.run("status").returncode == 0)

    def question(self) -> str:
        until(lambda: bool(self.lines("notices") and rows(self.shell, "run", "ls")))
        (row,) = rows(self.shell, "run", "ls")
        assert (row["waits_for"], row["text"]) == ("ada", 'board__comment {"text": "ship it"}')
        return str(row["run_id"])

    def lines(self, name: str) -> list[str]:
        path = self.shell.folder / name
        return path.read_text().splitlines() if path.exists() else []

    def finished(self) -> None:
        until(lambda: any(turn["outcome"] == "ack" for turn in ended(self.shell, "dev")))
        assert self.lines("comments") == ["ship it"]


@pytest.fixture
def company(shell: Shell) -> Iterator[Company]:  # noqa: F811
    model = Vendor(model_step)
    model.start()
    server = Path(__file__).parents[2] / "agents" / "tools" / "tiny_server.py"
    file = COMPANY.replace("URL", f"{model.url}/v1")
    file = file.replace("PYTHON", sys.executable).replace("SERVER", os.fspath(server))
    (shell.folder / "acme.yaml").write_text(file)
    (shell.folder / "ops.py").write_text(OPS)
    company = Company(shell)
    yield company
    model.shutdown()
    if company.process is not None:
        company.process.terminate()
        try:
            company.process.wait(40)
        finally:
            company.process.kill()


@pytest.mark.certifies(292)
def test_a_strangers_yes_approves_nothing_and_an_approvers_does(company: Company) -> None:
    def say(sender: str, words: str) -> None:
        comment = (
            "github",
            "--event",
            "issue_comment.created",
            "--number",
            "7",
            "--sender",
            sender,
        )
        sent = company.shell.run("webhook", "test", *comment, "--text", words)
        assert sent.returncode == 0, sent.stderr

    company.up()
    say("stranger", "@dev announce it")
    run_id = company.question()
    say("stranger", f"crewlet approve {run_id}")
    until(lambda: len(ended(company.shell, "dev")) == 2)
    assert company.question() == run_id and company.lines("comments") == []
    say("ada", f"crewlet approve {run_id}")
    company.finished()


@pytest.mark.certifies(295)
def test_a_command_cannot_approve_and_the_operator_can(company: Company) -> None:
    company.up()
    run = company.shell.run
    assert run("send", "dev", "announce it").returncode == 0
    run_id = company.question()
    notice = json.loads(company.lines("notices")[0])
    assert (notice["run_id"], notice["to"][0]["email"]) == (run_id, "ada@acme.example")
    node = rows(company.shell, "status")[0]["node"]
    for words in (f"run answer dev {run_id} yes --on {node}", "apply acme.yaml"):
        assert b"is for people" in run("send", "ops", words, "--wait").stdout
    assert company.lines("comments") == []
    assert run("run", "answer", "dev", run_id, "yes").returncode == 0
    company.finished()


@pytest.mark.certifies(294)
@pytest.mark.parametrize(
    ("failpoint", "answered"),
    [
        ("after_effect:1", False),
        ("after_run_opened:1", False),
        ("before_turn:2", True),
        ("before_write_begun:1", True),
        ("after_write_called:1", True),
    ],
)
def test_an_approved_call_is_made_once_whenever_the_node_is_killed(
    company: Company, failpoint: str, answered: bool
) -> None:
    company.up(f"{failpoint}=kill")
    company.shell.run("send", "dev", "announce it")
    if answered:
        company.shell.run("run", "answer", "dev", company.question(), "yes")
    assert company.process.wait(40) == -signal.SIGKILL
    company.up()
    if not answered:
        assert company.shell.run("run", "answer", "dev", company.question(), "yes").returncode == 0
    company.finished()
