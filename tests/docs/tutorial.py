"""Follows a tutorial as its reader does: saves its file, runs its commands, compares its output."""

import os
import re
import subprocess
import sys
from pathlib import Path

import yaml

from tests.end_to_end.harness import until

START = Path(__file__).parents[2] / "docs" / "start"
BLOCK = re.compile(r"(.*?)^```(\w+)\n(.*?)^```", re.MULTILINE | re.DOTALL)
RUN_ID = re.compile(r"approval-[0-9a-f]+")


def without_figures(text):
    """Ids, times, amounts and the widths of columns differ from run to run."""
    text = re.sub(r"\b[0-9a-f]{7,}\b|\d[\d.,]*", "0", text)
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

    def __init__(self, home, vendor):
        self.home = self.folder = home
        self.first_terminal = home / "first-terminal.txt"
        self.vendor, self.node = vendor, None
        self.commands = self.output = ""
        self.env = {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(home),
            "LANG": "C.UTF-8",
        }

    def follow(self, page):
        try:
            for prose, language, block in BLOCK.findall((START / page).read_text()):
                self.step(" ".join(prose.split()), language, block)
        finally:
            if self.node is not None:
                self.node.terminate()
                try:
                    self.node.wait(30)
                finally:
                    self.node.kill()

    def step(self, prose, language, block):
        if language == "yaml":
            self.save(re.search(r"Save this as `(.+?)`", prose)[1], block)
        elif language == "text" and "first terminal shows" in prose:
            self.watch(block)
        elif language == "text":
            self.compare(block)
        elif "crewlet up" in block:
            self.start(block)
        elif "pip install" not in block:
            self.run(block)

    def save(self, name, block):
        """The one change to the file: its model is at the double."""
        text = block.replace("{anthropic: ", f'{{base_url: "{self.vendor.url}", anthropic: ')
        assert {one.get("base_url") for one in yaml.safe_load(text)["models"].values()} == {
            self.vendor.url
        }
        (self.folder / name).write_text(text)

    def start(self, block):
        """Another test's node may have the default port."""
        script = re.sub(r"crewlet up .*", r"exec \g<0> --port 0", block)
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
            return not missing(expected, shown)

        try:
            until(is_shown, 90, why=expected)
        finally:
            print(self.first_terminal.read_text())

    def compare(self, expected):
        """A command whose output is shown only reads. It is repeated, because costs come late."""

        def is_printed():
            return not missing(expected, self.output) or self.run(self.commands)

        until(is_printed, why=expected)

    def run(self, block):
        self.commands = block
        block = block.replace("crewlet init ", f"crewlet init --base-url {self.vendor.url} ")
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
            timeout=90,
        )
        print(block, ran.stdout, sep="")
        assert ran.returncode == 0, ran.stdout
        self.output, _, folder = ran.stdout.rstrip().rpartition("\n")
        self.folder = Path(folder)
