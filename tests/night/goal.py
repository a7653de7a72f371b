"""Plays one goal of four parts on the company of `init`, with Claude Code as its reviewer.

python -m tests.night.goal

The parts have a dependency, a failed check, a question and a reviewer's no.
"""

import re
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import yaml

from crewlet.features.landing.checks.machine.sentences import DISCUSSED
from tests.doubles import Vendor
from tests.features.landing.checks import goal
from tests.features.landing.checks.reviewing import verdict
from tests.features.landing.checks.shop import call, mend
from tests.night.company import CREWLET, Company
from tests.real.parts import install_all, program
from tests.real.vendor_server import MODELS

FILES = {
    "Makefile": ".PHONY: test\ntest:\n\tsh tests/test_texts.sh\n",
    "tests/test_texts.sh": "! grep BUG *.txt && { [ ! -e sum.txt ] || [ -e store.txt ]; }\n",
    "hello.txt": "hello\n",
}


class Team:
    """Has what `goal.start` needs of a shop. `pushes` has the results of the reviewer's tries."""

    def __init__(self, company):
        self._company = company
        self.plans = {}
        self.pushes = []
        self.has_begun = False

    def write(self, verb, /, **args):
        self.plans["ENG-2"] += mend("echo 'minutes for each client' > store.txt")
        assert self._company.ask("state.write", verb=verb, args=args)

    def answer(self, asked):
        self.has_begun = True
        text = "\n".join(one["text"] for one in asked.messages)
        if not asked.tools:
            return "Nothing to do."
        if "Bash" in asked.tools:
            return self._review(asked, f"{asked.system}\n{text}")
        key = re.search(r"(?<=tracker:)ENG-\d+", text)[0]
        plan = self.plans[key]
        if callable(plan):
            return plan(asked)
        return step(key) if callable(step := plan.pop(0)) else step

    def _review(self, asked, text):
        """It judges by its checkout, and also tries to push."""
        key = re.findall(r"Review the work of dev on (ENG-\d+)", text)[-1]
        said = [one for one in asked.messages if one["role"] == "assistant"]
        last = "".join(said[-1]["calls"]) if said else ""
        if not last:
            return call("Bash", command="sed 's/^/has /' *.txt; git push -q || echo refused")
        if last != "Bash":
            return "I have reviewed it."
        result = [one["text"] for one in asked.messages if one["role"] == "tool"][-1]
        self.pushes.append(result)
        is_good = "has hours" not in result
        return verdict(is_good, "It is right." if is_good else "It stores no client.")(key, text)


def write(company, url):
    (company.folder / "home").mkdir()
    (company.folder / "app/tests").mkdir(parents=True)
    for name, text in FILES.items():
        (company.folder / "app" / name).write_text(text)
    for words in ("init -b main", "add -A", "commit -m Start"):
        company.git(*words.split())
    model = {"model": MODELS["claude"], "base_url": url}
    options = ["--handler=agent", "--repo=app", "--person=Ada", "--role=Dev", "--role=Critic"]
    options += ["--provider=anthropic", "--model", model["model"], "--base-url", url]
    company.run(*CREWLET, "init", *options, ANTHROPIC_API_KEY="sk-ant-0123456789-goal")
    file = company.folder / "company.yaml"
    written = yaml.safe_load(file.read_text())
    written["workspace"] |= {"merge": "auto", "reviewer": "critic"}
    claude = {"program": "claude", "executable": str(program("claude"))}
    written["roles"][-1]["handler"] = claude | model
    file.write_text(yaml.safe_dump(written, sort_keys=False))


def play(company, team):
    """Yield each figure with whether it is right."""
    company.start("--port", "0")
    goal.start(team)
    company.until(lambda: team.has_begun, "the lead has the goal")
    needed = []

    def is_finished():
        (report,) = company.ask("report", history=False)
        for need in report["needs_you"]:
            needed.append((need["kind"], need["conversation"]))
            if need["kind"] == "asked":
                company.run(*CREWLET, "answer", need["id"], "Round up to six minutes")
            else:  # an answer is words, so `auto` asks about that part
                assert DISCUSSED in need["arguments"], need
                company.run(*CREWLET, "approve", need["id"])
        (item,) = company.ask("state.read", verb="work.show", args={"key": "ENG-1"})
        return item["state"] == "done"

    def turns_of(seat):
        return len(company.ask("history.turns", seat=seat)[0]["rows"])

    company.until(is_finished, "the goal is done")
    print(company.run(*CREWLET, "report"))
    expected = [("asked", "tracker:ENG-4"), ("approval", "tracker:ENG-4")]
    yield needed == expected, f"the person was needed for: {needed}"
    yield turns_of("lead") <= 6, f"the lead had {turns_of('lead')} turns"
    yield turns_of("critic") == 5, f"the reviewer had {turns_of('critic')} turns"
    merges = company.git("rev-list", "--first-parent", "--merges", "main").split()
    yield len(merges) == 4, f"main has {len(merges)} merges"
    yield "client" in company.git("show", "main:store.txt"), "the reviewer's wish was met"
    yield all("refused" in one for one in team.pushes), "each push of the reviewer was refused"


def main():
    if missing := install_all(["node", "claude"]):
        return "\n".join(missing)
    folder = Path(tempfile.mkdtemp(prefix="goal-"))
    print(f"the node's output is in {folder}/node.log", flush=True)
    company = Company(folder, folder)
    team = Team(company)
    with Vendor(team.answer).serving() as vendor:
        try:
            write(company, vendor.url)
            figures = list(play(company, team))
        finally:
            company.signal_all(signal.SIGKILL)
    for holds, text in figures:
        print(f"{'ok' if holds else 'FAILED':<7}{text}")
    if not all(holds for holds, _ in figures):
        return 1
    shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    sys.exit(main())
