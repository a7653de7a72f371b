"""`reflect` in host programs on real servers: failures, hand-offs, kills, and stops under load."""

import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from crewlet.client import Client
from tests.broker.cluster import SECRET, free_ports
from tests.end_to_end.harness import Company, Running, json_lines, until
from tests.end_to_end.test_web_hosts import kill

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

FORMS = pytest.mark.parametrize("form", ["plain", "async"])
SEATS = ("dev", "s1", "s2", "s3", "s4", "s5")
COMPANY = "name: T\nroles:\n" + "".join(f"  - {{name: {seat}}}\n" for seat in SEATS)
LEASE = "lease: {ttl_s: 6, renew_s: 1, margin_s: 1}\n"
WITHIN_S = 150


class Hosts:
    """Runs reflecting_host.py, alone or as three members of a cluster."""

    def __init__(self, folder):
        self.folder = folder
        self.form = "async"
        self.company = COMPANY
        self.settings = {0: LEASE}
        self.nodes = {}

    def launch(self, at, **env):
        company = Company(self.folder, self.company)
        company.data = self.folder / f"n{at}"
        company.log = self.folder / f"n{at}.log"
        settings = self.folder / f"n{at}.yaml"
        settings.write_text(f"node: {{id: n{at}}}\ndrain_timeout_s: 600\n{self.settings[at]}")
        program = Path(__file__).with_name("reflecting_host.py")
        command = [sys.executable, program, self.folder, company.data, self.form]
        env = {**os.environ, "CREWLET_CLUSTER_SECRET": SECRET, **env}
        with company.log.open("ab") as log:
            process = subprocess.Popen(
                [*command, "--node", settings], stdout=log, stderr=log, env=env
            )
        self.nodes[at] = Running(company, process)
        return self.nodes[at]

    def start(self, at=0, **env):
        self.launch(at, **env).wait_until_up(WITHIN_S)
        return self.nodes[at]

    def start_cluster(self):
        ports = free_ports(3)
        peers = [f"127.0.0.1:{port}" for port in ports]
        for at, port in enumerate(ports):
            cluster = f"{{name: test, port: {port}, peers: {peers}}}"
            self.settings[at] = f"stream: {{replicas: 3, cluster: {cluster}}}\n"
        for node in [self.launch(at) for at in range(3)]:
            node.wait_until_up(WITHIN_S)

    def lines(self, kind):
        return [line for line in json_lines(self.folder / "lines.jsonl") if line["kind"] == kind]

    def turns(self, kind):
        return [line["turn"] for line in self.lines(kind)]

    def logs(self):
        return "".join(path.read_text() for path in self.folder.glob("n*.log"))


@pytest.fixture
def hosts(tmp_path):
    made = Hosts(tmp_path)
    yield made
    for node in made.nodes.values():
        kill(node)


def is_reflected(node):
    row = next(row for row in node.call("seats") if row["handle"] == "dev")
    return row["waiting"] == row["in_flight"] == row["to_reflect"] == 0


@FORMS
@pytest.mark.certifies(2162)
def test_a_function_runs_once_for_a_turn_and_again_after_each_logged_failure(hosts, form):
    hosts.form = form
    node = hosts.start()
    for text in ("raise", "fine"):
        assert Client(node.company.data).request("dev", text) == "done"
    until(lambda: len(hosts.lines("reflected")) == 2 and is_reflected(node))
    assert sorted(hosts.turns("reflected")) == sorted(hosts.turns("turn"))
    assert (len(hosts.lines("try")), hosts.logs().count("reflect_failed")) == (3, 2)
    assert "ValueError: no table" in hosts.logs()


@pytest.mark.parametrize(
    ("failpoint", "attempts", "runs"),
    [
        ("after_effect", 25, 2),
        ("before_complete", 25, 2),
        ("after_complete_before_ack", 25, 1),
        ("after_complete_before_ack", 1, 1),
    ],
)
@pytest.mark.certifies(2161)
def test_the_recorded_turn_is_reflected_after_a_kill_at_its_end(hosts, failpoint, attempts, runs):
    hosts.company += f"retry: {{attempts: {attempts}}}\n"
    node = hosts.start(CREWLET_FAILPOINT=f"{failpoint}:1=kill")
    node.call("seat.pause", handle="dev")
    node.send("dev", "hello")
    with ThreadPoolExecutor() as pool:
        pool.submit(node.call, "seat.resume", handle="dev")  # the node may die before it answers
        assert node.process.wait(WITHIN_S) == -9
    node = hosts.start()
    until(lambda: hosts.lines("reflected") and is_reflected(node), WITHIN_S)
    assert (len(hosts.lines("turn")), hosts.turns("reflected")) == (runs, hosts.turns("turn")[-1:])


@FORMS
@pytest.mark.certifies(2164)
def test_a_function_that_hangs_holds_up_no_move_and_no_drain(hosts, form):
    hosts.form = form
    hosts.start_cluster()
    client = Client(*(node.company.data for node in hosts.nodes.values()))

    def hang():
        """Return the node on which the reflection hangs."""
        tries = len(hosts.lines("try"))
        assert client.request("dev", "hang", timeout_s=WITHIN_S) == "done"
        until(lambda: len(hosts.lines("try")) > tries, WITHIN_S)
        return int(hosts.lines("try")[tries]["node"][1:])

    def is_taken_over(at):
        last = hosts.turns("turn")[-1]
        done = (line["node"] for line in hosts.lines("reflected") if line["turn"] == last)
        return next(done, f"n{at}") != f"n{at}"

    until(lambda: [row["seats"] for row in hosts.nodes[0].call("node.ls")] == [2] * 3, WITHIN_S)
    hosts.nodes[0].call("seat.move", handle="dev", node=f"n{((at := hang()) + 1) % 3}")
    until(lambda: is_taken_over(at), WITHIN_S)
    hosts.nodes[at := hang()].call("node.drain")
    until(lambda: is_taken_over(at), WITHIN_S)
    at = hang()
    assert hosts.nodes[at].stop(within_s=WITHIN_S) == 0
    until(lambda: is_taken_over(at), WITHIN_S)


@pytest.mark.campaign
@pytest.mark.timeout(3600)
@pytest.mark.certifies(2160)
def test_forty_stops_and_kills_under_load_are_no_rewind_and_skip_no_reflection(hosts):
    """Each member is stopped or killed in turn, under twelve calls a second.

    At most 24 calls are open, so that a slow machine is not buried."""
    hosts.start_cluster()
    client = Client(*(node.company.data for node in hosts.nodes.values()))
    ended = threading.Event()
    calls, answered = [], set()

    def call(number):
        text = f"call {number}"
        client.request(SEATS[number % len(SEATS)], text, id=str(number), timeout_s=2 * WITHIN_S)
        answered.add(text)

    def until_answered(number):
        until(lambda: len(answered) >= number, WITHIN_S)

    def load():
        while not ended.wait(1 / 12):
            if len(calls) - len(answered) < 24:
                calls.append(pool.submit(call, len(calls)))

    with ThreadPoolExecutor(25) as pool:
        pool.submit(load)
        try:
            for number in range(40):
                node = hosts.nodes[number % 3]
                until_answered(len(answered) + 12)
                if number % 2:
                    kill(node)
                else:
                    assert node.stop(within_s=WITHIN_S) == 0
                hosts.start(number % 3)
                print(f"{number + 1} stops and kills, {len(calls)} calls")
        finally:
            ended.set()
    assert [one.exception() for one in calls if one.exception()] == []

    def reflected():
        return {text for line in hosts.lines("reflected") for text in line["texts"]}

    until(lambda: reflected() >= answered, WITHIN_S, why="each answered call is reflected")
    assert "seat_released" in hosts.logs()
    assert "broker_went_back" not in hosts.logs() and "seat_stream_reset" not in hosts.logs()
