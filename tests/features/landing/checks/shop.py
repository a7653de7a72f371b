"""A real node whose seats work on real repositories, with a model that follows a plan for each job.

The check fails if a `.txt` file has BUG, or a line `needs FILE` without that file. It waits while
the shop is `holding`.
"""

import base64
import contextlib
import itertools
import json
import re
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from functools import partial
from pathlib import Path

from crewlet.features.landing.checks.machine.sentences import DISCUSSED, EDITED, MOVED
from tests.agents.workspaces.conftest import sh
from tests.doubles import Answer, Vendor
from tests.end_to_end.harness import until
from tests.web.dashboard.site import ROOT, Site

WITHIN_S = 120
POLL_S = 0.4
PRICE = {"input": 3, "output": 15}
CHECK = """\
touch started
while [ -e {hold} ]; do sleep 0.05; done
if grep BUG *.txt; then echo 'found a bug'; exit 1; fi
for name in $(sed -n 's/^needs //p' *.txt); do [ -e $name ] || exec ls $name; done
echo all is well
"""


def call(tool, **arguments):
    return Answer(calls=[(tool, arguments)])


def run(command):
    return call("workspace_run", command=command)


PUSH = call("workspace_push", message="Do the work")
FINISH = call("workspace_finish")


def claim(state="done", **more):
    return lambda key: call("work_update", key=key, state=state, comment="Trust me", **more)


def work(command, state="done"):
    return [run(command), PUSH, claim(state), "All tests pass."]


def mend(command, key=""):
    """The push and the new claim are one step."""

    def push_and_claim(own):
        return Answer(calls=[*PUSH.calls, *claim()(key or own).calls])

    return [run(command), push_and_claim, "Mended."]


def finished(command):
    """For a task without an item."""
    return [run(command), Answer(calls=[*PUSH.calls, *FINISH.calls]), "Finished."]


def unclaimed(command):
    return [run(command), PUSH, "Pushed."]


def is_only_objection(why):
    """Whether a person's text, move or edit is the one reason for asking."""
    has_objection = any(one in why for one in (DISCUSSED, MOVED, EDITED))
    return has_objection and why.count("a person decides") == 1


def make_repository(path, check):
    path.mkdir()
    (path / "check.sh").write_text(check)
    person = "git config user.name Ada; git config user.email ada@example.org"
    files = "echo hello > hello.txt; echo 'ignored*' > .gitignore"
    sh(path, f"git init -qb main; {person}; {files}; git add .; git commit -qm Start")


class Shop(Site):
    """`seats` has each seat's workspace. Its repository is by default a checkout of its name."""

    def __init__(self, folder, vendor, seats, node="", price=PRICE, **top):
        self.folder = folder
        self.plans = {}
        self.requests = defaultdict(list)
        self._numbers = itertools.count(1)
        vendor.script = [self._answer]
        roles = [{"name": "Ada", "kind": "human"}]
        for name, keys in seats.items():
            role = {"name": name.title(), "memory": False, **keys.get("role", {})}
            workspace = {"repo": name} | {key: keys[key] for key in keys if key != "role"}
            if workspace["repo"] == name:
                make_repository(folder / name, CHECK.format(hold=folder / "hold"))
            roles.append({**role, "workspace": workspace})
        model = {"openai": "m", "base_url": f"{vendor.url}/v1", "context_tokens": 99_000}
        company = {"name": "Shop", "project": "ENG", "roles": roles, "answers": "post"}
        company["models"] = {"m": {**model, "price": price} if price else model}
        company["handler"] = {"agent": {"models": ["m"], "rounds": 40}}
        stated = {key: value for key, value in (company | top).items() if value is not None}
        super().__init__(folder, json.dumps(stated), node)

    def _answer(self, asked):
        text = "\n".join(one["text"] for one in asked.messages)
        own = re.search(r"job-\d+|(?<=tracker:)ENG-\d+", text)  # a part first reads of its goal
        key = (own or re.search(r"ENG-\d+(?=: )", text))[0]
        self.requests[key].append(text)
        if callable(plan := self.plans.get(key)):
            return plan(asked)
        step = self.plans[key].pop(0) if self.plans.get(key) else "Nothing is left."
        return step(key) if callable(step) else step

    def write(self, verb, /, **args):
        return self.call("state.write", verb=verb, args=args)[0]

    def file(self, seat, *steps, title="Some work", **fields):
        key = f"ENG-{next(self._numbers)}"
        self.plans[key] = list(steps)
        self.write("work.new", title=title, assignee=seat, **fields)
        return key

    def task(self, *steps):
        """Return the text of a task that belongs to no item."""
        name = f"job-{len(self.plans)}"
        self.plans[name] = list(steps)
        return name

    def item(self, key):
        return self.call("state.read", verb="work.show", args={"key": key})[0]

    def wait(self, found, within_s=WITHIN_S):
        return until(lambda: found() or time.sleep(POLL_S), within_s)

    def after(self, key, turns=1):
        """Return the item once that many turns have ended."""
        self.wait(lambda: len(self.events(key, "agent_turn_completed")) >= turns)
        return self.item(key)

    def reaches(self, key, state):
        """Return the item once it has this state."""
        return self.wait(lambda: (item := self.item(key))["state"] == state and item)

    def landing(self, key, state):
        """Return the item's branch once its landing has this state."""
        rows = partial(self.call, "workspace.branches", key=key)
        return self.wait(lambda: [one for one in rows() if one["state"] == state])[0]

    def comments(self, key):
        return [one["text"] for one in self.item(key)["comments"]]

    def why(self, seat):
        return {one["code"]: one["text"] for one in self.call("why", handle=seat)}

    def events(self, key, type):
        rows = self.call("events", type=type, last=20)
        return [one for one in rows if one["conversation_key"] == f"tracker:{key}"]

    def verdicts(self, key):
        return self.events(key, "work_checked")

    def branch(self, key):
        return self.call("workspace.branches", key=key)[0]

    def diff(self, seat, of):
        files = self.call("workspace.diff", handle=seat, of=of)[0]["files"]
        return {one["path"]: base64.b64decode(one["patch"]).decode() for one in files}

    def waiting(self, key):
        rows = [row for row in self.call("todo") if row["conversation"] == f"tracker:{key}"]
        return [row | json.loads(row["arguments"]) for row in rows if row["kind"] == "approval"]

    def say(self, key, text):
        (row,) = self.wait(lambda: self.waiting(key))
        self.call("run.answer", handle=row["handle"], run_id=row["id"], text=text)
        return row

    def despite_words(self, key):
        """Say yes if `auto` asks only because a person has written, and wait for the merge."""
        reasons = [row.get("check", "") for row in self.waiting(key)]
        if any(map(is_only_objection, reasons)):
            self.say(key, "yes")
            self.reaches(key, "done")
        return self.item(key)

    def git(self, seat, script):
        return sh(self.folder / seat, script)

    def commit(self, seat, script):
        self.git(seat, f"{script}; git add -A; git commit -qm 'By a person'")

    def has(self, seat, name):
        return bool(self.git(seat, f"git ls-tree main {name}"))

    def command(self, *words):
        argv = [sys.executable, "-P", "-m", "crewlet", *words]
        return subprocess.run(argv, env=self._environment, capture_output=True, check=False)

    def trials(self):
        return list(self.data.glob("workspaces/seats/*/_*/checkout/started"))

    @contextlib.contextmanager
    def holding(self):
        (self.folder / "hold").touch()
        try:
            yield
        finally:
            (self.folder / "hold").unlink()

    def use(self, code):
        """From its next start on, the node runs the release in this folder, or today's code."""
        self._environment["PYTHONPATH"] = str(code or ROOT)

    def restart(self, failpoint=""):
        self.process.kill()
        self.process.wait()
        self._environment |= {"CREWLET_FAILPOINT": failpoint, "CREWLET_TEST_BUILD": "1"}
        self.start()


@contextlib.contextmanager
def running(seats, node="", code=None, **top):
    """`code` is the folder of a release, which the node runs in place of today's."""
    vendor = Vendor(thoughts=0)
    # A short folder, because the path of a socket is limited in length.
    with tempfile.TemporaryDirectory(prefix="cr-", dir="/tmp") as folder, vendor.serving():
        shop = Shop(Path(folder), vendor, seats, node, **top)
        shop.use(code)
        try:
            shop.start()
            yield shop
        finally:
            shop.stop()
            print(shop.log.read_text()[-6000:])
