"""Plays a night in which a person answers, corrects and sends back, each time with `automerge`.

python -m tests.night.automerge [--without]

`--without` leaves that flag out, to count the yeses that the same night then takes.
"""

import re
import shutil
import signal
import sys
import tempfile
from collections import Counter
from pathlib import Path

import yaml

from tests.doubles import Vendor
from tests.features.landing.checks import goal
from tests.features.landing.checks.shop import call, claim, run, work
from tests.night.company import CREWLET, Company
from tests.night.goal import FILES
from tests.real.vendor_server import MODELS

CORRECTION = "Use minutes, not hours"
SENT_BACK, WITH_FINDING, CORRECTED = "ENG-6", "ENG-7", "ENG-8"


class Team:
    """Has what `goal.start` needs of a shop. An agent without further steps claims its work."""

    def __init__(self, company):
        self._company = company
        self.plans = {}
        self.corrected = set()

    def write(self, verb, /, **args):
        assert self._company.ask("state.write", verb=verb, args=args)

    def answer(self, asked):
        text = "\n".join(one["text"] for one in asked.messages)
        if not asked.tools:
            return "Nothing to do."
        key = re.search(r"(?<=tracker:)ENG-\d+", text)[0]
        self.corrected.update([key] * (CORRECTION in text))
        if callable(plan := self.plans[key]):
            return plan(asked)
        plan += [] if plan else [claim(), "It is finished as it is."]
        return step(key) if callable(step := plan.pop(0)) else step


def write(company, url, merge="auto"):
    (company.folder / "home").mkdir()
    (company.folder / "app/tests").mkdir(parents=True)
    for name, text in FILES.items():
        (company.folder / "app" / name).write_text(text)
    for words in ("init -b main", "add -A", "commit -m Start"):
        company.git(*words.split())
    options = ["--handler=agent", "--repo=app", "--person=Ada", "--role=Dev"]
    options += ["--provider=anthropic", "--model", MODELS["claude"], "--base-url", url]
    company.run(*CREWLET, "init", *options, ANTHROPIC_API_KEY="sk-ant-0123456789-goal")
    file = company.folder / "company.yaml"
    written = yaml.safe_load(file.read_text())
    written["workspace"]["merge"] = merge
    file.write_text(yaml.safe_dump(written, sort_keys=False))


def evening(company, team, flag):
    def state_of(key):
        [listed] = company.ask("state.read", verb="work.ls", args={"state": "all"})
        return next((one["state"] for one in listed["items"] if one["key"] == key), "")

    company.run(*CREWLET, "seat", "pause", "dev")
    goal.start(team)
    company.until(lambda: state_of("ENG-5"), "the lead has filed the parts")
    company.run(*CREWLET, "work", "comment", "ENG-1", CORRECTION, *flag)
    team.plans |= {
        SENT_BACK: [
            *work("echo report > report.txt; echo '# report' >> Makefile"),
            run("git checkout origin/main Makefile && git commit -q --amend --no-edit"),
            call("workspace_push", message="Add a report", force=True),
            claim(),
            "Mended.",
        ],
        WITH_FINDING: work("echo '[tool.x]' > pyproject.toml"),
        CORRECTED: work("echo 90 > price.txt"),
    }
    for title in ("Add a report", "Add a manifest", "Set the price"):
        company.run(*CREWLET, "work", "new", title, "-a", "dev")
    company.run(*CREWLET, "work", "comment", CORRECTED, "It must be 90", *flag)
    company.run(*CREWLET, "seat", "resume", "dev")
    return state_of


def play(company, team, flag):
    """Yield each figure with whether it is right."""
    company.start("--port", "0")
    state_of = evening(company, team, flag)
    requests, yeses = Counter(), Counter()

    def is_finished():
        (report,) = company.ask("report", history=False)
        for need in report["needs_you"]:
            key = need["conversation"].removeprefix("tracker:")
            requests[key] += need["kind"] == "approval"
            if need["kind"] == "asked":
                company.run(*CREWLET, "answer", need["id"], "Round up to six minutes", *flag)
            elif key == SENT_BACK and requests[key] == 1:
                company.run(*CREWLET, "refuse", need["id"], "Leave the Makefile alone", *flag)
            else:
                company.run(*CREWLET, "approve", need["id"])
                yeses[key] += 1
        return all(state_of(key) == "done" for key in ("ENG-1", SENT_BACK, WITH_FINDING, CORRECTED))

    company.until(is_finished, "all items are done")
    print(company.run(*CREWLET, "report"))
    merges = company.git("rev-list", "--first-parent", "--merges", "main").split()
    yield len(merges) == 7, f"main has {len(merges)} merges"
    yield [*yeses] == [WITH_FINDING] or not flag, f"yeses: {yeses.total()}, for {', '.join(yeses)}"
    is_right = +requests == {SENT_BACK: 1, WITH_FINDING: 1} or not flag
    yield is_right, f"requests: {requests.total()}, for {', '.join(+requests)}"
    yield goal.PARTS.keys() <= team.corrected, "each part's agent has read the correction"


def main():
    folder = Path(tempfile.mkdtemp(prefix="automerge-"))
    print(f"the node's output is in {folder}/node.log", flush=True)
    company = Company(folder, folder)
    team = Team(company)
    with Vendor(team.answer).serving() as vendor:
        try:
            write(company, vendor.url)
            figures = list(play(company, team, [] if "--without" in sys.argv else ["--automerge"]))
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
