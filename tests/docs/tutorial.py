"""Follows the manual as its reader does.

`sh` blocks are run, and `text` blocks after them must be in the output. A `diff` edits the company
file. A `yaml` block is only shown to the reader, and must be valid in that file.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import yaml

from crewlet.company import parse_company
from tests.end_to_end.harness import until

CHAPTERS = sorted((Path(__file__).parents[2] / "docs" / "manual").glob("*.md"))
BLOCK = re.compile(r"(.*?)^```(\w+)\n(.*?)^```", re.MULTILINE | re.DOTALL)
RUN_ID = re.compile(r"approval-[0-9a-f]+")
WRITES = re.compile(r"crewlet (work new|send|doctor)")


def without_figures(text):
    """Ids, times, amounts and the widths of columns differ from run to run."""
    text = re.sub(r"\b[0-9a-f]{7,}\b|(?<!ENG-)\d[\d.,]*", "0", text)
    return re.sub(r"[ \t]+", " ", text)


def missing(expected, output):
    """Return the lines of `expected` that `output` lacks. `...` stands for any text."""
    output = without_figures(output)
    return [
        line
        for line in expected.splitlines()
        if not re.search(
            ".*".join(re.escape(part.strip()) for part in without_figures(line).split("...")),
            output,
        )
    ]


class Reader:
    """`crewlet up` runs in the first terminal, and every other block in the second."""

    def __init__(self, home, vendor, phone=""):
        self.home = self.folder = home
        self.first_terminal = home / "first-terminal.txt"
        self.vendor = vendor
        self.phone = phone
        self.node = None
        self.read_to = 0
        (home / ".gitconfig").write_text("[user]\nname = Ada\n")
        self.commands = self.output = ""
        self.env = {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(home),
            "LANG": "C.UTF-8",
        }

    def follow(self, chapters):
        try:
            for chapter in chapters:
                self.commands = ""
                for prose, language, block in BLOCK.findall(chapter.read_text()):
                    self.step(" ".join(prose.split()), language, block)
        finally:
            if self.node is not None:
                self.node.terminate()
                try:
                    self.node.wait(30)
                finally:
                    self.node.kill()

    def step(self, prose, language, block):
        if named := re.search(r"Save this as `(.+?)`", prose):
            file = self.folder / named[1]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(block)
        elif language == "diff":
            self.edit(block)
        elif language == "yaml":
            self.validate(block)
        elif language == "text" and "first terminal shows" in prose:
            self.watch(block)
        elif language == "text":
            if self.commands:  # a drawing comes before the chapter's first command
                self.compare(block)
        elif "crewlet up" in block:
            self.start(block)
        elif "pip install" not in block:
            self.run(block)

    def edit(self, diff):
        """The one change to the file: its models are at the double."""
        diff = diff.replace("{anthropic: ", f'{{base_url: "{self.vendor.url}", anthropic: ')
        lines = diff.splitlines(keepends=True)
        old = "".join(line[1:] for line in lines if line[0] != "+")
        new = "".join(line[1:] for line in lines if line[0] != "-")
        file = self.folder / "company.yaml"
        assert file.read_text().count(old) == 1, old
        text = file.read_text().replace(old, new)
        models = yaml.safe_load(text)["models"].values()
        assert {one.get("base_url") for one in models} == {self.vendor.url}
        file.write_text(text)

    def validate(self, keys):
        company = yaml.safe_load((self.folder / "company.yaml").read_text())
        text = yaml.safe_dump(company | yaml.safe_load(keys))
        parse_company(text, env=dict.fromkeys(re.findall(r"\$\{(\w+)\}", text), "a-long-value"))

    def start(self, block):
        """Another test's node may have the default port."""
        script = re.sub(r"crewlet up\b", r"exec \g<0> --port 0", block)
        with self.first_terminal.open("w") as terminal:
            self.node = subprocess.Popen(
                ["bash", "-ec", script],
                cwd=self.folder,
                env=self.env,
                stdin=subprocess.DEVNULL,
                stdout=terminal,
                stderr=terminal,
            )
        self.watch("dashboard")

    def watch(self, expected):
        def is_shown():
            shown = self.first_terminal.read_text()
            assert self.node.poll() is None, shown
            return not missing(expected, shown[self.read_to :])

        try:
            until(is_shown, 180, why=expected)
        finally:
            shown = self.first_terminal.read_text()
            print(shown[self.read_to :])
        self.read_to = len(shown)  # an earlier request must not pass for the next one

    def compare(self, expected):
        """A command that only reads is repeated, because the agents may still be working."""
        if WRITES.search(self.commands):
            assert not missing(expected, self.output)

        def is_printed():
            return not missing(expected, self.output) or self.run(self.commands)

        until(is_printed, 180, why=expected)

    def run(self, block):
        self.commands = block
        block = block.replace("crewlet init ", f"crewlet init --base-url {self.vendor.url} ")
        block = block.replace("https://ntfy.sh", self.phone)
        if RUN_ID.search(block):
            block = RUN_ID.sub(RUN_ID.findall(self.first_terminal.read_text())[-1], block)
        ran = subprocess.run(
            ["bash", "-ec", f"{block}pwd"],
            cwd=self.folder,
            env=self.env,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=180,
        )
        print(block, ran.stdout, sep="")
        assert ran.returncode == 0, ran.stdout
        self.output, _, folder = ran.stdout.rstrip().rpartition("\n")
        self.folder = Path(folder)
