"""A real `crewlet up` process with its dashboard."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from actors.admin import CallFailed, NoAnswer, NotRunning
from tests.end_to_end.harness import until
from tests.released import any_node

ROOT = Path(__file__).parents[3]

QUIET = """
name: Quiet Works
handler: {command: [cat]}
units:
  - name: Studio
    lead: boss
    roles:
      - {name: Boss, handle: boss, kind: human}
      - {name: Developer, handle: dev}
      - {name: Reviewer, handle: qa}
"""


class Site:
    """One node. `company` and `node` are the texts of its files; no company means the demo."""

    def __init__(self, folder: Path, company: str = "", node: str = "") -> None:
        self.data = folder / "data"
        self.log = folder / "node.log"
        self._folder = folder
        self._arguments = ["up", "--port", "0"]  # a quiet demo opens no issue
        if company:
            (folder / "company.yaml").write_text(company)
            self._arguments.append("company.yaml")
        if node:
            (folder / "node.yaml").write_text(node)
            self._arguments += ["--node", "node.yaml"]
        self._environment = {**os.environ, "CREWLET_DATA": str(self.data), "PYTHONPATH": str(ROOT)}

    def start(self) -> None:
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "crewlet", *self._arguments],
                cwd=self._folder,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        until(self._answers, 90, why="the node answers")

    def _answers(self) -> bool:
        assert self.process.poll() is None, self.log.read_text()[-4000:]
        with contextlib.suppress(NotRunning, NoAnswer, CallFailed):
            return all(row["owner"] for row in self.call("seats") if row["kind"] == "agent")
        return False

    def stop(self) -> None:
        self.process.terminate()
        try:
            self.process.wait(20)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    def call(self, verb: str, /, **args):
        """Run a verb on the node's socket and return its rows."""
        return any_node.call(self.data, verb, args)

    def cli(self, *arguments: str):
        """Run a command with `-o json` and return its output."""
        return json.loads(self.text(*arguments, "-o", "json"))

    def text(self, *arguments: str, typed: str = "") -> str:
        """Run a command and return what it prints."""
        # Without -P, the working directory's code would win over a release on PYTHONPATH.
        command = [sys.executable, "-P", "-m", "crewlet", *arguments]
        done = subprocess.run(
            command,
            input=typed,
            env=self._environment,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        assert done.returncode == 0, done.stderr
        return done.stdout

    def link(self, role: str = "operator") -> str:
        """Return a new login link."""
        return self.cli("dashboard", *(() if role == "operator" else ("--role", role)))["url"]


@contextlib.contextmanager
def running(company: str = "", node: str = "", env: str = "") -> Iterator[Site]:
    # A short folder, because the path of a socket is limited in length.
    with tempfile.TemporaryDirectory(prefix="cr-", dir="/tmp") as folder:
        if env:
            Path(folder, ".env").touch(0o600)
            Path(folder, ".env").write_text(env)
        site = Site(Path(folder), company, node)
        try:
            site.start()
            yield site
        finally:
            site.stop()


def refuse_the_demos_plan(site: Site) -> None:
    until(lambda: "item.plan" in [row["tool"] for row in site.call("todo")], 120)
    site.text("refuse", "APP-2")


def wait_for_the_demo(site: Site) -> None:
    """Take the demo to the point where its items are done, and only a call of qa waits."""

    def request_of(seat: str):
        rows = site.call("run.ls")
        return next((r for r in rows if (r["handle"], r["state"]) == (seat, "asking")), None)

    def is_done(key: str) -> bool:
        with contextlib.suppress(CallFailed):
            [item] = site.call("state.read", verb="work.show", args={"key": key})
            return item["state"] == "done"
        return False

    refuse_the_demos_plan(site)
    merge = until(lambda: request_of("coder"), 120, why="the item with code waits")
    site.call("run.answer", handle="coder", run_id=merge["run_id"], text="yes")
    until(lambda: "#13 stays open" in site.log.read_text(), 120, why="qa has approved")
    site.call("send", handle="qa", text="merge")
    until(lambda: request_of("qa"), 120, why="the demo waits for an approval")
    until(lambda: is_done("ENG-1") and is_done("APP-1"), 120, why="the demo's items are done")
