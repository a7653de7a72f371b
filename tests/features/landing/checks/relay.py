"""A model for work that passes between seats. It knows only what its request contains.

Each message names a job. The model makes that job's calls, and then gives its answer, which may
name a job for the seat that reads it.
"""

import json
import re

import pytest

from crewlet.features.landing.checks.background import lander
from tests.doubles import Answer
from tests.features.landing.checks import shop as shops

FINISH = shops.FINISH.calls
AUTO = {"check": "sh check.sh", "merge": "auto"}
TALKER = {"repo": "dev", "tools": "none"}
SEATS = {"dev": AUTO, "lead": TALKER, "qa": TALKER}


def edit(name, text="fine"):
    return shops.run(f"echo {text} > {name}.txt").calls


def push(name, text="fine"):
    return [*edit(name, text), ("workspace_push", {"message": name})]


def ask(seat, job):
    return [("a2a_ask", {"handle": seat, "brief": job})]


def update(key, **fields):
    return [("work_update", {"key": key, **fields})]


class Relay:
    """`requests` has those of each job, for assertions."""

    def __init__(self):
        self._jobs = {}
        self.requests = {}

    def job(self, *calls, says="That is all."):
        """`says` may be a function of no arguments."""
        name = f"job-{len(self._jobs)}"
        self._jobs[name] = ([one for some in calls for one in some], says)
        self.requests[name] = []
        return name

    def then(self, seat, *calls, **more):
        """Return a question, after whose reply the asker makes these calls."""
        return ask(seat, self.job(says=self.job(*calls, **more)))

    def read_in(self, job):
        last = self.requests[job][-1]
        return "\n".join([last.system, *(one["text"] for one in last.messages)])

    def answer(self, asked):
        has_called = False
        for message in reversed(asked.messages):
            has_called = has_called or message["role"] == "tool"
            if message["role"] == "user" and (names := re.findall(r"job-\d+", message["text"])):
                self.requests[names[-1]].append(asked)
                calls, says = self._jobs[names[-1]]
                if calls and not has_called:
                    return Answer(calls=calls)
                return says() if callable(says) else says
        return "Nothing is left."


@pytest.fixture
def relay(monkeypatch):
    model = Relay()
    monkeypatch.setattr(shops.Shop, "_answer", model.answer)
    monkeypatch.setattr(shops, "POLL_S", 0.1)
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 0.3)
    return model


def ended(shop, turns):
    shop.wait(lambda: len(shop.call("events", type="agent_turn_completed", last=500)) >= turns)


def on_main(shop, branch="main"):
    """The names that were pushed."""
    files = shop.git("dev", f"git ls-tree --name-only {branch}").split()
    return {name.removesuffix(".txt") for name in files if name.endswith(".txt")} - {"hello"}


def branches(shop):
    return shop.git("dev", "git branch --list 'crewlet/*' --format='%(refname:short)'").split()


def needs(shop):
    return shop.call("report", history=False)[0]["needs_you"]


def offers(shop):
    return [row | json.loads(row["arguments"]) for row in needs(shop) if row["kind"] == "approval"]


def named(shop):
    return [row for row in needs(shop) if row["code"] == "branch_unmerged"]


def decide(shop, row, text="yes"):
    shop.call("run.answer", handle=row["handle"], run_id=row["id"], text=text)
