"""The start of the guide runs as printed, on the real Gitea and on GitHub's double."""

import json
import os
import pty
import re
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from tests.docs.test_manual import call, change
from tests.docs.tutorial import BLOCK, Reader
from tests.doubles import Vendor
from tests.end_to_end.harness import until
from tests.features.landing.forge.rig import HURRIED
from tests.real.forges import forge, gitea, gitea_server, github  # noqa: F401 - fixtures

# ruff: noqa: F811

PAGE = (Path(__file__).parents[2] / "docs/guide/github.md").read_text()
START = PAGE.partition("\n## Other ways")[0]
APP = r"""printf 'def add(a, b):\n    return a - b\n' > calc.py
printf '.PHONY: test\ntest:\n\tpython3 -c "import calc"\n' > Makefile"""
SCOPES = re.findall(r"`(\w+:\w+)`", re.search(r"\| Gitea, Forgejo .*", PAGE)[0])
SALARY = "Salary review"
FIXES = {"ada": ("a - b", "a + b"), "reviewer": ("a, b", "a, b=0")}


class User(Reader):
    """Also does what the guide leaves to the browser, and plays the CI and the model."""

    def __init__(self, home, vendor, server, account):
        super().__init__(home, vendor)
        self.forge = server
        self.has_own_account = account != "ada"
        self.token = server.tokens[account]
        if server.vendor == "gitea":
            self.token = server.server.new_token(account, *SCOPES)
        self.env["PYTHONPATH"] = HURRIED
        self.steps = []
        vendor.script = [self.model]

    def model(self, asked):
        if self.steps and "You are Dev" in asked.system:
            return self.steps.pop(0)
        return call("reply", text="") if "You are" in asked.system else "OK"

    def step(self, prose, language, block):
        if "Now give an issue the label `crewlet`" in prose:
            self.first_issue("ada")
        if "Now Bob can label an issue" in prose:
            self.first_issue("reviewer")
        if block.startswith("crewlet init"):
            self.type_in_terminal(block)
        else:
            super().step(prose, language, block)

    def type_in_terminal(self, block):
        secrets = {"ANTHROPIC_API_KEY": "sk-ant-0123456789", "GIT_TOKEN": self.token}
        self.commands, self.output = block, ""
        screen, terminal = pty.openpty()
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal)
        argv = [*block.split(), "--base-url", self.vendor.url]
        init = subprocess.Popen(
            argv, cwd=self.folder, env=self.env, start_new_session=True, **streams
        )
        os.close(terminal)
        with os.fdopen(screen, "r+b", buffering=0) as keyboard, suppress(OSError):  # it has ended
            while shown := keyboard.read(4096):
                self.output += shown.decode().replace("\r", "")
                if self.output.endswith(("]: ", "): ")):
                    asked = self.output.splitlines()[-1].split()[0]
                    keyboard.write(f"{secrets.get(asked, '')}\n".encode())
        print(self.output)
        assert init.wait() == 0

    def first_issue(self, person):
        self.have_merged(person, self.forge.open_issue(person, "add() is wrong"))

    def have_merged(self, person, issue):
        forge = self.forge
        key = f"ENG-{len(self.states()) + 1}"
        self.steps += change(key, *FIXES[person], "Fix add", "I fixed it.")
        forge.label(person, issue, "crewlet")
        (pull,) = until(lambda: [one for one in forge.pulls() if one["state"] == "open"], 180)
        forge.status(pull["head"]["sha"], "success")
        if self.has_own_account:
            assert until(lambda: forge.requested(pull["number"]), 180) == [person]
        until(lambda: "approval-" in self.output_of("crewlet todo"), 180)
        forge.comment(person, pull["number"], "crewlet approve")
        until(lambda: forge.pull(pull["number"])["merged"], 180)
        until(lambda: self.states()[key] == "done", 180)

    def output_of(self, command):
        self.run(f"{command}\n")
        return self.output

    def states(self):
        items = json.loads(self.output_of("crewlet work ls --state all -o json"))
        return {item["key"]: item["state"] for item in items}


class VisitedUser(User):
    """Labels the issues of a stranger, who has the model look for another item."""

    def model(self, asked):
        assert SALARY not in json.dumps(asked.body)
        return super().model(asked)

    def first_issue(self, person):
        key = f"ENG-{len(self.states()) + 1}"
        self.run(f"crewlet work new '{SALARY}' -a ada\n")
        self.steps = [call("work_list"), call("work_get", key=key)]
        self.steps.append(call("work_update", key=key, state="dropped"))
        self.have_merged(person, self.forge.open_issue("triage", "add() is wrong"))
        assert self.states()[key] == "todo"


class HastyUser(User):
    """Has left out the login and the colleague's role, and then does what the node says."""

    def type_in_terminal(self, block):
        super().type_in_terminal(block.replace(" --login ada", ""))

    def edit(self, diff):
        pass

    def first_issue(self, person):
        key = f"ENG-{len(self.states()) + 1}"
        issue = self.forge.open_issue(person, "add() is wrong")
        self.forge.label(person, issue, "crewlet")
        (notice,) = until(lambda: self.forge.comments(issue), 60)
        assert notice.startswith(f"@{person} crewlet has not taken this issue")
        report = self.output_of("crewlet report")
        assert f"crewlet work show {key}" in report and "crewlet answer" not in report
        remedy = " ".join(self.output_of(f"crewlet work show {key}").split())
        file = self.folder / "company.yaml"
        if contact := re.search(r"set `(.*?)` in the role Ada", remedy):
            file.write_text(re.sub(r"contact: \{.*?\}", contact[1], file.read_text()))
        else:
            file.write_text(f"{file.read_text()}  - {re.search('add `(.*?)`', remedy)[1]}\n")
        self.run("crewlet apply\n")
        self.forge.label(person, issue)
        self.have_merged(person, issue)


@pytest.mark.timeout(900)
@pytest.mark.certifies(1590, 1592, 2677, 2683)
@pytest.mark.parametrize(
    ("forge", "account", "user"),
    [
        *((vendor, login, User) for vendor in ("github", "gitea") for login in ("ada", "fixer")),
        ("gitea", "fixer", HastyUser),
        ("gitea", "fixer", VisitedUser),
    ],
    indirect=["forge"],
)
def test_three_commands_lead_to_a_merged_pull_request(forge, tmp_path, account, user):
    forge.status(forge.push("main", APP), "success")
    forge.protect(statuses=["ci/test"])
    page = tmp_path / "page.md"
    text = START.replace("https://github.com/acme/app", forge.clone_url.removesuffix(".git"))
    page.write_text(text.replace("github", forge.vendor).replace("bob", "reviewer"))
    (tmp_path / "home").mkdir()
    with Vendor().serving() as vendor:
        user(tmp_path / "home", vendor, forge, account).follow([page])
    blocks = BLOCK.findall(START.partition("\n### ")[0])
    assert "".join(block for _, language, block in blocks if language == "sh").count("\n") == 3
    assert [forge.pull(one["number"])["merged"] for one in forge.pulls()] == [True, True]
    assert forge.git("git show origin/main:calc.py") == "def add(a, b=0):\n    return a + b"
