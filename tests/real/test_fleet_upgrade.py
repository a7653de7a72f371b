"""A node and a fleet of the last release follow docs/guide/upgrading.md, with unfinished work."""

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
from tests.node.erasure.traces import MARK, in_files
from tests.real.gitea import gitea, gitea_server
from tests.released.checkout import LAST_RELEASE, ROOT, checkout
from tests.stories.test_acts_on_pulls import AGAIN, HOLD, label, retitle
from tests.web.dashboard.site import Site

pytestmark = [pytest.mark.certifies(3253), pytest.mark.timeout(2400)]

WITHIN_S = 300
EXPECTED = re.compile(
    r"\b(migration_(started|step|progress|finished)|waiting_for_migration|behaviour_changed"
    r"|broker_waits_for_its_cluster)\b"
)
"""The progress of the migration, and the wait of members that all start together."""
NODE = """
node: {{id: {name}}}
drain_timeout_s: 10
lease: {{ttl_s: 60, renew_s: 5}}
"""
CLUSTER = """stream:
  replicas: 3
  cluster: {{name: test, port: {port}, peers: {peers}}}
"""
CLERKS = ("clerk", "paused", "runner")
MERGING = ("before", "after", "approved", "automerged")
HELD = ("review", "refused", "objected", "labelled", "retitled", "part", "withdrawn", "overruled")
"""`withdrawn` has words after its `automerge`. `overruled` has words of its own and `automerge` on
its goal, so the last release would merge it."""
WORK = MERGING + HELD


class Member(Site):
    """One node of the fleet. Each release that it runs writes a log of its own."""

    def __init__(self, folder, name, settings, environment):
        super().__init__(folder)
        self.name, self.data = name, folder / name
        (folder / f"{name}.yaml").write_text(settings)
        self._arguments += ["company.yaml", "--node", f"{name}.yaml"]
        self._environment = environment | {"CREWLET_DATA": str(self.data)}

    def install(self, release, path):
        self.log = self._folder / f"{self.name}-{release}.log"
        self._environment["PYTHONPATH"] = path

    def check(self):
        company, node = (str(self._folder / f"{one}.yaml") for one in ("company", self.name))
        self.text("check", "--import", company, "--node", node)
        findings = self.cli("doctor", company)
        assert [one for one in findings if one["state"] == "failed"] == []

    def _answers(self):
        """The first start needs all members, so `Fleet` does the waiting."""
        return True

    def state(self):
        with contextlib.suppress(NotRunning, NoAnswer, CallFailed):
            return self.call("status")[0]["state"]
        return None


class Fleet(Team):
    """Dev works for the forge, and the clerks note each turn. Calls go to the node at `data`."""

    def __init__(self, folder, vendor, forge, size):
        shutil.copy(ROOT / "tests/upgrade/upgrade_handler.py", folder)
        handler = {"python": "upgrade_handler:work"}
        clerks = [{"name": name, "handler": handler} for name in (*CLERKS, "dead", "archive")]
        env = {"CREWLET_CLUSTER_SECRET": SECRET, "FORGE_READ_S": "10"}
        keys = {"colleagues": clerks, "sandbox": "off"}
        super().__init__(folder, vendor, forge, "fixer", keys, env)
        ports = free_ports(size)
        peers = [f"127.0.0.1:{port}" for port in ports]
        node = NODE + CLUSTER if size > 1 else NODE
        self.members = [
            Member(folder, name, node.format(name=name, port=port, peers=peers), self._environment)
            for name, port in zip(("n1", "n2", "n3"), ports, strict=False)
        ]
        self.sent = []

    def _answer(self, asked):
        """`doctor` asks about no item."""
        return super()._answer(asked) if "ENG-" in str(asked.messages) else "OK"

    def wait(self, found, within_s=WITHIN_S):
        return super().wait(found, within_s)

    def events(self, key, type):
        """The dead letter's turns come between those of an item."""
        rows = self.call("events", type=type, last=200)
        return [one for one in rows if one["conversation_key"] == f"tracker:{key}"]

    def waiting(self, key):
        """On a cluster, 0.11.0 may fail to list its dead letters. Today's code must not."""

        def answered():
            try:
                return [Team.waiting(self, key)]
            except CallFailed:
                if self._environment["PYTHONPATH"] == str(ROOT):
                    raise
            return None

        return self.wait(answered)[0]

    def call_through(self, member):
        self.data = member.data

    def until_serving(self):
        def all_serve():
            for member in self.members:
                assert member.process.poll() is None, member.log.read_text()[-4000:]
            return all(member.state() == "serving" for member in self.members)

        self.wait(all_serve)
        serving = ["serving"] * len(self.members)
        self.wait(lambda: [one["state"] for one in self.call("node.ls")] == serving)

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
        """Follow the guide's steps. The nodes are stopped during a turn."""
        self.members[0].text("backup", str(self.folder / "backup"))
        (block := self.folder / "block-clerk").touch()
        self.send("clerk", "running")
        self.wait(lambda: "running" in self.turns("start", "clerk"))
        self.send("clerk", "waiting")
        for member in self.members:
            member.process.terminate()
        self.wait(lambda: all(member.state() != "serving" for member in self.members))
        block.unlink()
        assert {member.process.wait(WITHIN_S) for member in self.members} == {0}
        # The erasure is unfinished, and so left to the new release.
        assert any(in_files(member.data / "record") for member in self.members)
        for member in self.members:
            member.install("new", HURRIED)
            member.check()
        for member in self.members:
            member.start()
        self.until_serving()

    def warnings(self):
        logs = "".join(log.read_text() for log in sorted(self.folder.glob("*-new.log")))
        lines = re.findall(r"(?im)^.*\b(?:warning|error|critical|traceback)\b(?!=).*", logs)
        return [line for line in lines if not EXPECTED.search(line)]


@pytest.fixture(params=[1, 3], ids=["single", "three"])
def fleet(request, tmp_path, gitea):
    code = checkout(tmp_path / "code", LAST_RELEASE)
    released = os.pathsep.join(map(str, (code / "tests/features/landing/forge/hurried", code)))
    vendor = Vendor(thoughts=0)
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="cr-", dir="/tmp")))
        stack.enter_context(vendor.serving())
        forge = stack.enter_context(on_gitea(tmp_path, gitea))
        fleet = Fleet(folder, vendor, forge, request.param)
        fleet.forge.protect(statuses=["ci/test"])
        stack.callback(lambda: [print(log, log.read_text()) for log in folder.glob("*.log")])
        for member in fleet.members:
            member.install("old", released)
            member.start()
            stack.callback(lambda one=member: (one.process.kill(), one.process.wait()))
        fleet.call_through(fleet.members[0])
        fleet.until_serving()
        yield fleet


class Pulls:
    """An item for each name of WORK, with a pull request whose CI runs."""

    def __init__(self, fleet):
        self.fleet, self.forge = fleet, fleet.forge
        self.goal = {name: fleet.file("ada", title="A goal") for name in ("part", "overruled")}
        self.key = {name: self._file(name) for name in WORK}
        self.head = {name: fleet.ci(key, "pending") for name, key in self.key.items()}
        self.number = {name: fleet.pull(key) for name, key in self.key.items()}

    def _file(self, name):
        state = "review" if name in ("review", "approved") else "done"
        steps = work(f"echo once >> {name}.txt", state)
        goal = {"parent": self.goal[name]} if name in self.goal else {}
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


def test_the_upgrade_keeps_tasks_holds_yeses_and_an_erasure(fleet):
    pulls = Pulls(fleet)
    letter = leave_tasks(fleet)
    old_request = leave_merges(fleet, pulls)
    erasure = leave_erasure(fleet)

    fleet.upgrade()

    retitle(fleet.forge, "ada", pulls.number["retitled"])
    pulls.pass_ci("objected", "labelled", "retitled", "part", "withdrawn", "overruled")
    pulls.pass_ci("after", "approved", "automerged")
    assert [name for name in HELD if not pulls.is_held(name)] == []
    for name in ("labelled", "retitled", "part", "withdrawn", "overruled"):
        assert HOLD in str(fleet.waiting(pulls.key[name])[0]["words"])
    check_tasks(fleet, letter)
    check_erasure(fleet, erasure)
    assert [name for name in MERGING if pulls.is_held(name)] == []
    assert pulls.merged() == set(MERGING)

    fleet.call("run.answer", handle="dev", run_id=old_request["id"], text="yes")
    for name in HELD[1:]:
        fleet.say(pulls.key[name], "yes")
    check_merged_once(fleet, pulls)
    assert (fleet.warnings(), fleet.call("dlq.list")) == ([], [])
    fleet.wait(lambda: not fleet.call("alarms"))


def leave_tasks(fleet):
    """Return the dead letter."""
    fleet.call("seat.pause", handle="paused")
    fleet.send("paused", "during-the-pause")
    fleet.send("runner", "build")
    fleet.wait(lambda: fleet.turns("end", "runner"))
    fleet.send("runner", "behind-the-run")
    fleet.send("dead", "poison")
    return fleet.wait(lambda: fleet.call("dlq.list"))[0]


def leave_merges(fleet, pulls):
    """Return the open request for `review`."""
    forge, key, old = fleet.forge, pulls.key, fleet.members[0]
    forge.comment("ada", pulls.number["refused"], "crewlet refuse Not yet")
    forge.comment("ada", pulls.number["objected"], "Wait until Friday")
    forge.comment("ada", pulls.number["approved"], "crewlet approve")
    label(forge, "ada", pulls.number["labelled"])
    fleet.write("work.comment", key=pulls.goal["part"], text=HOLD)
    old.text("work", "comment", key["automerged"], "Keep the name", "--automerge")
    old.text("automerge", key["withdrawn"])
    for name in ("withdrawn", "overruled"):
        fleet.write("work.comment", key=key[name], text=HOLD)
    for name in ("refused", "objected", "automerged", "withdrawn", "overruled"):
        fleet.after(key[name], 2)
    old.text("automerge", pulls.goal["overruled"])
    fleet.wait(lambda: fleet.branch(key["approved"])["approved"])
    pulls.pass_ci("review", "refused", "before")
    assert pulls.is_held("review") and pulls.is_held("refused")
    fleet.until_state(key["before"], "done")
    (request,) = fleet.waiting(key["review"])
    return request


def leave_erasure(fleet):
    """Return the id of an erasure that waits for a turn, which outlasts the drain."""

    def send(id, text, conversation):
        fleet.call("send", handle="archive", text=text, id=id, conversation=conversation)

    send("ended", f"{MARK} one", "ada")
    send("other", "of bob", "bob")
    fleet.wait(lambda: len(fleet.turns("end", "archive")) == 2)
    (fleet.folder / "block-archive").touch()
    send("stopped", f"{MARK} two", "ada")
    fleet.wait(lambda: len(fleet.turns("start", "archive")) == 3)
    send("unstarted", f"{MARK} three", "ada")
    (erasure,) = fleet.call("task.erase", handle="archive", conversation="ada")
    assert erasure["state"] == "running"
    return erasure["id"]


def check_erasure(fleet, id):
    def state():
        return fleet.call("task.erase", handle="archive", conversation="ada", id=id)[0]["state"]

    def history(conversation):
        return str(fleet.call("task.history", handle="archive", conversation=conversation))

    fleet.wait(lambda: state() != "running")
    assert state() == "done"
    for member in fleet.members:
        assert in_files(member.data / "record") == []
    assert MARK not in history("ada") and "of bob" in history("bob")
    assert len(fleet.turns("start", "archive")) == 3


def check_merged_once(fleet, pulls):
    for name, key in pulls.key.items():
        fleet.until_state(key, "done")
        fleet.wait(lambda key=key: "Merged" in str(fleet.comments(key)))
        assert fleet.on_main(f"{name}.txt") == "once"
        assert sum("Merged" in text for text in fleet.comments(key)) == 1
    assert len(fleet.forge.pulls()) == len(pulls.merged()) == len(WORK)
    assert [len(fleet.requests[pulls.key[name]]) for name in MERGING] == [4, 4, 4, 6]


def check_tasks(fleet, letter):
    assert (fleet.turns("start", "paused"), fleet.turns("start", "runner")) == ([], ["build"])
    fleet.call("seat.resume", handle="paused")
    fleet.call("run.complete", handle="runner", run_id="build-1", text="green")
    for seat in CLERKS:
        sent = [text for to, text in fleet.sent if to == seat] + ["green"] * (seat == "runner")
        fleet.wait(lambda seat=seat, sent=sent: len(fleet.turns("end", seat)) >= len(sent))
        assert fleet.turns("start", seat) == fleet.turns("end", seat) == sent
    assert [one["id"] for one in fleet.call("dlq.list")] == [letter["id"]]
    (fleet.folder / "repaired").touch()
    fleet.members[0].text("dlq", "replay", letter["id"])
    assert fleet.wait(lambda: fleet.turns("end", "dead")) == ["poison"]
