"""An operator's slips on the fleet of examples/fleet, and the guide's ways to one node."""

import json
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from benchmarks.peers.servers import free_port
from tests.docs.pages import section
from tests.end_to_end.harness import COMPANY, Company, until
from tests.end_to_end.test_examples import ROOT
from tests.end_to_end.test_web_hosts import kill

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]

ALL = (1, 2, 3)
WAITING = ["t1", "t2", "t3", "t4"]


class Fleet:
    """Folders and node files by number. All nodes write their turns into one file."""

    def __init__(self, folder):
        self.folder = folder
        self.nodes = {}
        self.choose_ports()
        self.companies = {n: Company(folder, f"{COMPANY}project: ENG\n") for n in (*ALL, "single")}
        for n, company in self.companies.items():
            company.data = folder / ("single" if n == "single" else f"node-{n}")
            company.log = folder / f"{n}.log"

    def choose_ports(self):
        ports = {f"630{n}": str(free_port()) for n in ALL}
        for n in ALL:
            text = (ROOT / "examples" / "fleet" / f"node-{n}.yaml").read_text()
            self.file(n).write_text(re.sub(r"630\d", lambda port: ports[port[0]], text))

    def file(self, n):
        return self.folder / f"node-{n}.yaml"

    def data(self, n):
        return self.companies[n].data

    def launch(self, n, file=None):
        self.nodes[n] = self.companies[n].start("--node", str(file or self.file(n)), wait=False)
        return self.nodes[n]

    def start(self, *numbers):
        for node in [self.launch(n) for n in numbers]:
            node.wait_until_up(180)

    def kill(self, *numbers):
        for n in numbers:
            kill(self.nodes[n])

    def cli(self, *words, code=0, cwd=None):
        command = [sys.executable, "-m", "crewlet", *map(str, words)]
        options = {"capture_output": True, "text": True, "input": "", "timeout": 90}
        done = subprocess.run(command, cwd=cwd or self.folder, **options)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def refusal(self, n, *words, cwd=None):
        before = stored(self.data(n))
        text = self.cli("up", "--port", 0, "--data", self.data(n), *words, code=3, cwd=cwd)
        assert stored(self.data(n)) == before
        return text

    def fill(self):
        """Leave an item, a finished task and four that wait."""
        self.start(*ALL)
        self.cli("work", "new", "the item", "--data", self.data(1))
        self.cli("send", "dev", "t0", "--id", "t0", "--wait", "--data", self.data(1))
        self.nodes[1].call("seat.pause", handle="dev")
        for text in WAITING:
            self.nodes[1].send("dev", text)

    def settle(self, n):
        def is_settled():
            nodes = [one for one in self.nodes[n].call("node.ls") if one["state"] != "gone"]
            running = sum(one.process.poll() is None for one in self.nodes.values())
            return len(nodes) == running and sum(one["seats"] for one in nodes) == 3

        until(is_settled, 120)

    def check_whole(self, n):
        def turns():
            return [line["text"] for line in self.companies[n].lines(seat="dev")]

        self.settle(n)
        data = ("--data", self.data(n))
        assert "the item" in self.cli("work", "ls", *data)
        self.cli("work", "new", "a later item", *data)
        self.cli("seat", "resume", "dev", *data)
        assert "done: t0" in self.cli("send", "dev", "other", "--id", "t0", "--wait", *data)
        until(lambda: WAITING[-1] in turns(), 90)
        assert turns() == ["t0", *WAITING]

    def follow_the_guide(self, title):
        """Run the section's commands. `crewlet up` stays in the background."""
        (script,) = re.findall(r"(?s)```sh\n(.*?)```", section("guide/fleet.md", title))
        for line in script.splitlines():
            match shlex.split(line, comments=True):
                case ["crewlet", "up", "--node", file, "--data", data]:
                    (n,) = (n for n in self.companies if self.data(n).name == data)
                    self.launch(n, self.folder / file).wait_until_up(120)
                case ["crewlet", *words]:
                    self.cli(*words)
                case [] if "stop all" in line:
                    self.kill(*self.nodes)
                case _:
                    subprocess.run(line, shell=True, check=True, cwd=self.folder)


def stored(data):
    """The lock files hold only a process id."""
    files = (one for one in data.rglob("*") if one.is_file() and not one.name.endswith("lock"))
    return {one: one.read_bytes() for one in files if one.parent.name != "run"}


@pytest.fixture
def fleet(tmp_path, monkeypatch):
    monkeypatch.setenv("CREWLET_CLUSTER_SECRET", "only-for-these-tests")
    monkeypatch.setenv("T_SECRET", "only for tests")
    fleet = Fleet(tmp_path)
    yield fleet
    fleet.kill(*fleet.nodes)


@pytest.mark.quick
@pytest.mark.certifies(1610)
def test_a_member_with_a_store_elsewhere_does_not_start_alone(fleet):
    elsewhere = f"  store_dir: {json.dumps(str(fleet.folder / 'disk'))}\n"
    fleet.file(1).write_text(fleet.file(1).read_text() + elsewhere)
    fleet.launch(1)
    until((fleet.data(1) / "stream" / "member.json").exists)
    fleet.kill(1)
    assert "--node" in fleet.refusal(1)
    fleet.file(1).write_text(f"stream:\n{elsewhere}")
    assert "disk belongs to node-1" in fleet.refusal(1, "--node", fleet.file(1))


@pytest.mark.long
@pytest.mark.certifies(1610, 1611, 1613)
def test_after_a_kill_each_wrong_start_is_refused_and_nothing_is_lost(fleet):
    def alarms(n):
        rows = fleet.nodes[n].call("alarms")
        return [(one["code"], one["node"]) for one in rows if one["code"].startswith("node_")]

    def is_gone(n):
        return "gone" in [one["state"] for one in fleet.nodes[n].call("node.ls")]

    fleet.fill()
    fleet.kill(1)
    hint = fleet.cli("status", "--data", fleet.data(1), code=3)
    assert f"--node {fleet.file(1)} --port 0 --data {fleet.data(1)}`" in hint
    assert f"--node {fleet.file(1)}" in fleet.refusal(1)
    (without_company := fleet.folder / "empty").mkdir()
    assert "--node" in fleet.refusal(1, cwd=without_company)
    until(lambda: is_gone(2) and is_gone(3), 90)
    assert alarms(2) == alarms(3) == [("node_gone", "node-1")]
    report = fleet.cli("report", "--data", fleet.data(2), code=4)  # it lacks node-1's cost
    assert "node-1 is gone" in report and "node-3" not in report

    fleet.kill(2)
    for own, other in ((1, 2), (2, 1)):
        assert f"belongs to node-{own}" in fleet.refusal(own, "--node", fleet.file(other))
    shutil.rmtree(fleet.data(1))
    subprocess.run(["cp", "-a", fleet.data(2), fleet.data(1)], check=True)
    fleet.start(2)
    assert "empty data folder" in fleet.refusal(1, "--node", fleet.file(1))
    assert "already called" in fleet.refusal(1, "--node", fleet.file(2))
    shutil.rmtree(fleet.data(1))
    fleet.start(1)
    fleet.check_whole(1)
    assert alarms(2) == []


@pytest.mark.long
@pytest.mark.certifies(1611)
def test_an_emptied_member_waits_for_all_others_and_copies_the_data(fleet):
    fleet.fill()
    fleet.kill(*ALL)
    shutil.rmtree(fleet.data(1))
    fleet.companies[1].log.unlink()
    early = [fleet.launch(n) for n in (1, 2)]
    until(lambda: fleet.companies[1].log.read_text().count("waits_for_its_cluster") >= 3, 90)
    for node in (*early, fleet.launch(3)):
        node.wait_until_up(180)
    fleet.check_whole(1)


@pytest.mark.long
@pytest.mark.certifies(1612)
def test_the_guides_way_from_a_fleet_to_one_node(fleet):
    fleet.fill()
    fleet.follow_the_guide("From a fleet to one node")
    fleet.check_whole("single")
    assert fleet.nodes["single"].call("alarms") == []
    assert "runs_alone" not in fleet.companies["single"].log.read_text()


@pytest.mark.long
@pytest.mark.certifies(1612)
def test_the_guides_way_from_one_members_disk(fleet):
    def has_all():
        blocks = fleet.data(1).glob("stream/jetstream/$G/streams/CREWLET_AGENT/msgs/*.blk")
        return any(b'"t4"' in one.read_bytes() for one in blocks)

    fleet.fill()
    until(has_all)
    fleet.kill(*ALL)
    for n in (2, 3):
        shutil.rmtree(fleet.data(n))
    fleet.choose_ports()
    fleet.start(*ALL)
    fleet.settle(1)
    fleet.follow_the_guide("From a fleet to one node")
    fleet.check_whole("single")


@pytest.mark.long
@pytest.mark.certifies(1610, 1611)
def test_an_unmarked_members_store_opens_alone_with_a_warning(fleet):
    fleet.start(*ALL)
    fleet.kill(*ALL)
    (fleet.data(1) / "stream" / "member.json").unlink()
    with fleet.companies[1].running():
        assert "broker_member_runs_alone" in fleet.companies[1].log.read_text()
    assert "without its cluster" in fleet.refusal(1, "--node", fleet.file(1))
