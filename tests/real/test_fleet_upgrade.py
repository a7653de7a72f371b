"""Three nodes of the last release stop and start anew, with open tasks and pull requests."""

# ruff: noqa: F401, F811 - fixtures of other files
import contextlib
import json
import os
import re
import shutil
import tempfile
from pathlib import Path

import pytest

from actors.admin import CallFailed, NoAnswer, NotRunning
from tests.broker.cluster import SECRET, free_ports
from tests.doubles import Vendor
from tests.features.landing.checks.shop import work
from tests.features.landing.forge.rig import HURRIED, on_gitea
from tests.features.landing.forge.team import Team
from tests.real.gitea import gitea, gitea_server
from tests.released.checkout import LAST_RELEASE, ROOT, checkout
from tests.stories.test_acts_on_pulls import AGAIN, HOLD, label, retitle
from tests.web.dashboard.site import Site

pytestmark = [pytest.mark.certifies(3253), pytest.mark.timeout(2400)]

WITHIN_S = 300
EXPECTED = re.compile(
    r"\b(migration_(started|step|progress|finished)|waiting_for_migration"
    r"|broker_waits_for_its_cluster)\b"
)
"""The progress of the migration, and the wait of members that all start together."""
NODE = """
node: {{id: {name}}}
lease: {{ttl_s: 60, renew_s: 5}}
stream:
  replicas: 3
  cluster: {{name: test, port: {port}, peers: {peers}}}
"""
CLERKS = ("clerk", "paused", "runner")
WORK = ("before", "after", "review", "refused", "objected", "labelled", "retitled", "part")


class Member(Site):
    """One node of the fleet. Each release that it runs writes a log of its own."""

    def __init__(self, folder, name, settings, environment):
        super().__init__(folder)
        self.name, self.data = name, folder / name
        (folder / f"{name}.yaml").write_text(settings)
        self._arguments += ["company.yaml", "--node", f"{name}.yaml"]
        self._environment = environment | {"CREWLET_DATA": str(self.data)}

    def launch(self, release, path):
        self.log = self._folder / f"{self.name}-{release}.log"
        self._environment["PYTHONPATH"] = path
        self.start()

    def _answers(self):
        """The first start needs all members, so `Fleet` does the waiting."""
        return True

    def state(self):
        with contextlib.suppress(NotRunning, NoAnswer, CallFailed):
            return self.call("status")[0]["state"]
        return None


class Fleet(Team):
    """Dev works for the forge, and the clerks note each turn. Calls go to the node at `data`."""

    def __init__(self, folder, vendor, forge):
        shutil.copy(ROOT / "tests/upgrade/upgrade_handler.py", folder)
        clerks = [{"name": name, "handler": {"python": "upgrade_handler:work"}} for name in CLERKS]
        env = {"CREWLET_CLUSTER_SECRET": SECRET, "FORGE_READ_S": "10"}
        keys = {"colleagues": clerks, "sandbox": "off"}
        super().__init__(folder, vendor, forge, "fixer", keys, env)
        ports = free_ports(3)
        peers = [f"127.0.0.1:{port}" for port in ports]
        self.members = [
            Member(folder, name, NODE.format(name=name, port=port, peers=peers), self._environment)
            for name, port in zip(("n1", "n2", "n3"), ports, strict=True)
        ]
        self.sent = []

    def wait(self, found, within_s=WITHIN_S):
        return super().wait(found, within_s)

    def call_through(self, member):
        self.data = member.data

    def until_serving(self):
        def all_serve():
            for member in self.members:
                assert member.process.poll() is None, member.log.read_text()[-4000:]
            return all(member.state() == "serving" for member in self.members)

        self.wait(all_serve)
        self.wait(lambda: [one["state"] for one in self.call("node.ls")] == ["serving"] * 3)

    def send(self, seat, text):
        self.call("send", handle=seat, text=text, id=text)
        self.sent.append((seat, text))

    def turns(self, kind, seat):
        """The texts of the seat's turns that had a `start` or an `end`, in that order."""
        file = self.folder / "turns.jsonl"
        lines = map(json.loads, file.read_text().splitlines() if file.exists() else ())
        own = [one for one in lines if (one["kind"], one["seat"]) == (kind, seat)]
        return [text for one in own for text in one["texts"]]

    def upgrade(self):
        """Stop all nodes together during a turn, and start today's code in their places."""
        (block := self.folder / "block-clerk").touch()
        self.send("clerk", "running")
        self.wait(lambda: "running" in self.turns("start", "clerk"))
        self.send("clerk", "waiting")
        for member in self.members:
            member.process.terminate()
        self.wait(lambda: all(member.state() != "serving" for member in self.members))
        block.unlink()
        assert [member.process.wait(WITHIN_S) for member in self.members] == [0, 0, 0]
        for member in self.members:
            member.launch("new", HURRIED)
        self.until_serving()

    def warnings(self):
        logs = "".join(log.read_text() for log in sorted(self.folder.glob("*-new.log")))
        lines = re.findall(r"(?im)^.*\b(?:warning|error|critical|traceback)\b(?!=).*", logs)
        return [line for line in lines if not EXPECTED.search(line)]


@pytest.fixture
def fleet(tmp_path, gitea):
    code = checkout(tmp_path / "code", LAST_RELEASE)
    released = os.pathsep.join(map(str, (code / "tests/features/landing/forge/hurried", code)))
    vendor = Vendor(thoughts=0)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="cr-", dir="/tmp")))
        stack.enter_context(vendor.serving())
        fleet = Fleet(folder, vendor, stack.enter_context(on_gitea(tmp_path, gitea)))
        fleet.forge.protect(statuses=["ci/test"])
        stack.callback(lambda: [print(log, log.read_text()) for log in folder.glob("*.log")])
        for member in fleet.members:
            member.launch("old", released)
            stack.callback(lambda one=member: (one.process.kill(), one.process.wait()))
        fleet.call_through(fleet.members[0])
        fleet.until_serving()
        yield fleet


class Pulls:
    """An item for each name of WORK, with a pull request whose CI runs."""

    def __init__(self, fleet):
        self.fleet, self.forge = fleet, fleet.forge
        self.goal = fleet.file("ada", title="A goal")
        self.key = {name: self._file(name) for name in WORK}
        self.head = {name: fleet.ci(key, "pending") for name, key in self.key.items()}
        self.number = {name: fleet.pull(key) for name, key in self.key.items()}

    def _file(self, name):
        steps = work(f"echo once >> {name}.txt", "review" if name == "review" else "done")
        goal = {"parent": self.goal} if name == "part" else {}
        return self.fleet.file("dev", *steps, *AGAIN, **goal)

    def pass_ci(self, *names):
        for name in names:
            self.forge.status(self.head[name], "success")

    def is_held(self, name):
        self.fleet.wait(lambda: self.fleet.waiting(self.key[name]) or name in self.merged())
        return name not in self.merged()

    def merged(self):
        numbers = {one["number"] for one in self.forge.pulls() if one["merged"]}
        return {name for name in WORK if self.number[name] in numbers}


def test_a_fleet_is_upgraded_with_its_tasks_its_holds_and_its_pull_requests(fleet):
    forge, pulls = fleet.forge, Pulls(fleet)
    fleet.call("seat.pause", handle="paused")
    fleet.send("paused", "during-the-pause")
    fleet.send("runner", "build")
    fleet.wait(lambda: fleet.turns("end", "runner"))
    fleet.send("runner", "behind-the-run")
    forge.comment("ada", pulls.number["refused"], "crewlet refuse Not yet")
    fleet.after(pulls.key["refused"], 2)
    forge.comment("ada", pulls.number["objected"], "Wait until Friday")
    fleet.after(pulls.key["objected"], 2)
    label(forge, "ada", pulls.number["labelled"])
    fleet.write("work.comment", key=pulls.goal, text=HOLD)
    pulls.pass_ci("review", "refused", "before")
    assert pulls.is_held("review") and pulls.is_held("refused")
    fleet.until_state(pulls.key["before"], "done")
    (old_request,) = fleet.waiting(pulls.key["review"])

    fleet.upgrade()

    retitle(forge, "ada", pulls.number["retitled"])
    pulls.pass_ci("objected", "labelled", "retitled", "part")
    held = [name for name in WORK if name not in ("before", "after")]
    assert [name for name in held if pulls.is_held(name)] == held
    for name in ("labelled", "retitled", "part"):
        assert HOLD in str(fleet.waiting(pulls.key[name])[0]["words"])
    pulls.pass_ci("after")
    fleet.until_state(pulls.key["after"], "done")
    assert pulls.merged() == {"before", "after"}

    held.remove("review")
    fleet.call("run.answer", handle="dev", run_id=old_request["id"], text="yes")
    for name in held:
        fleet.say(pulls.key[name], "yes")
    check_merged_once(fleet, pulls)
    check_tasks(fleet)
    assert (fleet.warnings(), fleet.call("alarms"), fleet.call("dlq.list")) == ([], [], [])


def check_merged_once(fleet, pulls):
    for name, key in pulls.key.items():
        fleet.until_state(key, "done")
        fleet.wait(lambda key=key: "Merged" in str(fleet.comments(key)))
        assert fleet.on_main(f"{name}.txt") == "once"
        assert sum("Merged" in text for text in fleet.comments(key)) == 1
    assert len(fleet.forge.pulls()) == len(pulls.merged()) == len(WORK)
    assert [len(fleet.requests[pulls.key[name]]) for name in ("before", "after")] == [4, 4]


def check_tasks(fleet):
    assert (fleet.turns("start", "paused"), fleet.turns("start", "runner")) == ([], ["build"])
    fleet.call("seat.resume", handle="paused")
    fleet.call("run.complete", handle="runner", run_id="build-1", text="green")
    for seat in CLERKS:
        sent = [text for to, text in fleet.sent if to == seat] + ["green"] * (seat == "runner")
        fleet.wait(lambda seat=seat, sent=sent: len(fleet.turns("end", seat)) >= len(sent))
        assert fleet.turns("start", seat) == fleet.turns("end", seat) == sent
