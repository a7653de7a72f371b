"""The start of the guide runs as printed, on the real Gitea and on GitHub's double."""

import json
from pathlib import Path

import pytest

from tests.docs.test_manual import call, change
from tests.docs.tutorial import BLOCK, Reader
from tests.doubles import Vendor
from tests.end_to_end.harness import until
from tests.forge.rig import HURRIED
from tests.real.forges import forge, gitea, gitea_server, github  # noqa: F401 - fixtures

PAGE = (Path(__file__).parents[2] / "docs/guide/github.md").read_text()
START = PAGE.partition("\n## Other ways")[0]
APP = r"""printf 'def add(a, b):\n    return a - b\n' > calc.py
printf '.PHONY: test\ntest:\n\tpython3 -c "import calc"\n' > Makefile"""


class User(Reader):
    """Also does what the guide leaves to the browser, and plays the CI."""

    def __init__(self, home, vendor, server):
        super().__init__(home, vendor)
        self.forge = server
        self.env |= {"ANTHROPIC_API_KEY": "sk-ant-0123456789", "GIT_TOKEN": server.tokens["ada"]}
        self.env["PYTHONPATH"] = HURRIED

    def step(self, prose, language, block):
        if "Now give an issue the label `crewlet`" in prose:
            issue = self.forge.open_issue("ada", "add(2, 2) returns 0")
            self.forge.label("ada", issue, "crewlet")
            (pull,) = until(self.forge.pulls, 180)
            self.forge.status(pull["head"]["sha"], "success")
            until(lambda: "ENG-1" in self.output_of("crewlet todo"), 180)
            self.forge.comment("ada", pull["number"], "yes")
            until(lambda: self.state() == "done", 180)
        super().step(prose, language, block)
        self.env.pop("GIT_TOKEN", None)  # only `init` is given it

    def output_of(self, command):
        self.run(f"{command}\n")
        return self.output

    def state(self):
        (item,) = json.loads(self.output_of("crewlet work ls --state all -o json"))
        return item["state"]


@pytest.mark.timeout(900)
def test_three_commands_lead_to_a_merged_pull_request(forge, tmp_path):  # noqa: F811
    forge.status(forge.push("main", APP), "success")
    forge.protect(statuses=["ci/test"])
    page = tmp_path / "page.md"
    text = START.replace("https://github.com/acme/app", forge.clone_url.removesuffix(".git"))
    page.write_text(text.replace("github", forge.vendor))
    steps = change("ENG-1", "a - b", "a + b", "Fix add", "I fixed it.")

    def model(asked):
        if steps and "You are Dev" in asked.system:
            return steps.pop(0)
        return call("reply", text="") if "You are" in asked.system else "OK"

    (tmp_path / "home").mkdir()
    with Vendor(model).serving() as vendor:
        User(tmp_path / "home", vendor, forge).follow([page])
    commands = "".join(block for _, language, block in BLOCK.findall(START) if language == "sh")
    assert len(commands.splitlines()) == 3
    (pull,) = forge.pulls()
    assert forge.pull(pull["number"])["merged"]
    assert "a + b" in forge.git("git show origin/main:calc.py")
