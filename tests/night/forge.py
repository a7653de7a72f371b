"""Plays a night on a protected Gitea: ten issues, CI, reviews, a conflict, an outage and two kills.

python -m tests.night.forge
"""

import json
import os
import re
import subprocess
import sys
import time

import httpx2
import pytest

from tests.features.landing.checks.shop import PUSH, claim, run, work
from tests.features.landing.forge.rig import on_gitea
from tests.features.landing.forge.team import working
from tests.night.__main__ import say
from tests.real.__main__ import UNSHARE
from tests.real.gitea import gitea, gitea_server  # noqa: F401 - fixtures
from tests.real.parts import install_all

OUTAGE_S = 20
NIGHT_S = 600

SUITE = """\
import pathlib, runpy, unittest

class Parts(unittest.TestCase):
    def test_each_part_doubles(self):
        for path in pathlib.Path().glob("part*.py"):
            self.assertEqual(runpy.run_path(str(path))["double"](3), 6, path.name)
"""
"""Only CI runs it, so the node's own check passes work that fails here."""


def part(number, body="2 * x", more="true"):
    return f"echo 'def double(x): return {body}' > part{number}.py; {more}"


ISSUES = {
    "ENG-1": ([part(1)], "done"),
    "ENG-2": ([part(2, "x * x"), part(2)], "done"),
    "ENG-3": ([part(3), part(3, "x + x")], "done"),
    "ENG-4": ([part(4, more="echo four >> hello.txt")], "done"),
    "ENG-5": ([part(5, more="echo five >> hello.txt")], "done"),
    "ENG-6": ([part(6, "0"), part(6, "1"), part(6, "2")], "CI failed"),
    "ENG-7": ([part(7, more="echo BUG > seven.txt")], "Check failed"),
    "ENG-8": ([part(8)], "an approving review"),
    "ENG-9": ([part(9)], "a stranger's"),
    "ENG-10": ([part(10)], "done"),
}
"""For each item: the agent's tries, and `done` or its reason in the morning's report."""

NEVER_REVIEWED = ("ENG-8", "ENG-9")
RESOLVE = "git merge -q origin/main; sed -i '/^[<=>]/d' hello.txt; git commit -qam Resolve"


def agent(key):
    """It decides from its request alone, so a request that a kill has lost gets the same answer."""
    tries, _ = ISSUES[key]

    def answer(asked):
        steps, done, attempt = work(tries[0]), 0, 0
        for message in asked.messages:
            if message["role"] == "assistant":
                done += 1
            elif done >= len(steps) and "resolve the conflict" in message["text"]:
                steps, done = [run(RESOLVE), PUSH, claim(), "Resolved."], 0
            elif done >= len(steps) and re.search("CI failed|Changes requested", message["text"]):
                attempt = min(attempt + 1, len(tries) - 1)
                steps, done = work(tries[attempt]), 0
        step = steps[done] if done < len(steps) else "I cannot do more."
        return step(key) if callable(step) else step

    return answer


class Colleagues:
    """The team's CI and its reviewer, who each look at a commit once."""

    def __init__(self, forge):
        self.forge = forge
        self.results = {}
        self.reviewed = set()

    def run_suite(self, commit):
        self.forge.git(f"git checkout -q {commit}")
        command = [sys.executable, "-B", "-S", "-m", "unittest", "-q", "suite"]
        return subprocess.run(command, cwd=self.forge.checkout, capture_output=True, text=True)

    def look(self):
        pulls = {one["head"]["label"].rpartition("/")[2].upper(): one for one in self.forge.pulls()}
        for key, pull in pulls.items():
            head = pull["head"]["sha"]
            if head not in self.results:
                self.forge.status(head, "pending")
                ran = self.run_suite(head)
                self.results[head] = "failure" if ran.returncode else "success"
                self.forge.status(head, self.results[head], ran.stderr[-250:])
            is_early = key == "ENG-4" and "ENG-5" not in pulls  # both must start from one base
            if self.results[head] == "success" and key not in NEVER_REVIEWED and not is_early:
                self._review(key, pull["number"], head)

    def _review(self, key, number, head):
        if head in self.reviewed or self.forge.pull(number)["state"] != "open":
            return
        if key == "ENG-3" and key not in self.reviewed:
            self.forge.request_changes(
                "reviewer", number, "Almost", [("part3.py", 1, "Add instead")]
            )
        else:
            self.forge.approve("reviewer", number)
        self.reviewed |= {head, key}


def kill_after(team, path, until):
    def kill(request, send):
        response = send(request)
        if request.method == "POST" and request.url.path.endswith(path) and response.is_success:
            return team.process.kill()
        return response

    team.forge.fault = kill
    until(lambda: team.process.poll() is not None)
    say(f"kill -9 after POST {path}")
    team.forge.fault = None
    team.restart()


def outcomes(team):
    [report] = team.call("report")
    needs = {row["item"]["key"]: json.dumps(row) for row in report["needs_you"] if row["item"]}
    return needs | {row["key"]: row["state"] for row in report["done"]}


def is_morning(team):
    found = outcomes(team)
    return all(
        found.get(key) == "done" if end == "done" else end in found.get(key, "")
        for key, (_, end) in ISSUES.items()
    )


def play(team, colleagues):
    def until(holds):
        team.wait(lambda: colleagues.look() or holds() or time.sleep(2), NIGHT_S)

    forge = team.forge
    team.call("seat.pause", handle="dev")
    for key in ISSUES:
        team.plans[key] = agent(key)
        forge.label(
            "ada", forge.open_issue("triage" if key == "ENG-9" else "ada", "Part"), "crewlet"
        )
        team.wait(lambda key=key: key in team.filed())
    team.call("seat.resume", handle="dev")
    kill_after(team, "/pulls", until)
    say(f"the forge is down for {OUTAGE_S} s")
    forge.fault = lambda request, send: httpx2.Response(503)
    time.sleep(OUTAGE_S)
    kill_after(team, "/merge", until)
    try:
        until(lambda: is_morning(team))
    finally:
        print(team.text("report"))


@pytest.mark.real
def test_the_night(gitea, tmp_path):  # noqa: F811
    (tmp_path / "suite.py").write_text(SUITE)
    protection = {"approvals": 1, "statuses": ["ci/test"]}
    with on_gitea(tmp_path, gitea) as forge:
        forge.push("main", "cp ../suite.py .")
        forge.api("ada", "PUT", "collaborators/fixer", {"permission": "admin"})
        with working(forge, protection=protection, env={"FORGE_READ_S": "5"}) as team:
            colleagues = Colleagues(forge)
            play(team, colleagues)
            assert sorted(team.filed()) == sorted(ISSUES)
            for key, (_, end) in ISSUES.items():
                merged = [one["merged"] for one in team.pulls(key)]
                assert merged == ([] if end == "Check failed" else [end == "done"]), key
            assert colleagues.run_suite("origin/main").returncode == 0
            assert sorted(team.on_main("hello.txt").split()) == ["five", "four", "hello"]
            assert team.on_main("part3.py").endswith("x + x")
            assert "9 != 6" in team.requests["ENG-2"][-1]
            assert "resolve the conflict" in team.requests["ENG-4"][-1] + team.requests["ENG-5"][-1]
            say("each issue has one item, at most one pull request, and its merge or its reason")


if __name__ == "__main__":
    inside = ["-m", "tests.real", "--inside", str(os.getuid()), str(os.getgid()), "-s", __file__]
    missing = "\n".join(install_all(["gitea"]))
    sys.exit(missing or subprocess.call([*UNSHARE, sys.executable, *inside]))
