"""A fleet of 0.9.0 whose timers have returned is upgraded in each order that the guide gives.

A scheduler of 0.9.0 acts on returned timers when it begins, and on some when its watch is replaced.
So its node stops last, or all nodes are killed at once.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from crewlet import Client
from crewlet.node.tasks.upgrade.returned import MARGIN
from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import until
from tests.released.any_node import released_client
from tests.released.checkout import checkout
from tests.upgrade.deployment import CURRENT, Deployment, role

pytestmark = [
    pytest.mark.real,
    pytest.mark.long,
    pytest.mark.timeout(900),
    pytest.mark.certifies(2401),
]

WITH_RETURNING_TIMERS = "1e9dec5c"
DAY_S = 86_400
WITHIN_S = 120


def hurried_checkout(folder):
    code = checkout(folder, WITH_RETURNING_TIMERS)
    with (code / "sitecustomize.py").open("a") as file:
        file.write(Path(__file__).with_name("short_ttls.py").read_text())
    return code


class Fleet:
    """A task's text is its id. `wanted` are those that must run, and `ahead` those that wait on."""

    def __init__(self, folder, old_code, cleanup, size):
        self.names = list("abcdef"[:size])
        self.seats = [f"s{number + 1}" for number in range(size)]
        url = cleanup.enter_context(nats_server(folder / "server"))
        self._stream = f"stream: {{type: nats, url: '{url}'}}\n"
        self._switch = folder / "hurry"
        self._switch.touch()
        roles = "".join(map(role, self.seats))
        self.hosts = {one: Deployment(folder / one, roles, old_code, cleanup) for one in self.names}
        self.nodes = {}
        self.wanted = []
        self.ahead = []

    @property
    def client(self):
        host = self.hosts[min(self.nodes)]
        return (Client if host.code == CURRENT else released_client)(host.data)

    def start(self, name):
        host = self.hosts[name]
        settings = node_file(host, f"{self._stream}node: {{id: {name}}}\n")
        self.nodes[name] = host.up(*settings, HURRY_WHILE=str(self._switch))

    def start_upgraded(self, name):
        self.hosts[name].code = CURRENT
        self.start(name)

    def stop(self, name):
        host = self.hosts[name]
        done = crewlet(host.data, "drain", env=host.env)
        assert done.returncode == 0, done.stderr
        assert self.nodes.pop(name).process.wait(WITHIN_S) == 0

    def scheduler(self):
        def owner():
            rows = self.hosts[min(self.nodes)].cli("lease", "ls")
            held = {row["resource"]: row["owner"] for row in rows if row["state"] == "held"}
            return held.get("worker:scheduler", "").partition(":")[0]

        return until(owner, WITHIN_S, why="a node runs the scheduler")

    def with_scheduler_last(self):
        last = self.scheduler()
        return [*(name for name in self.nodes if name != last), last]

    def ran(self):
        return sorted(text for host in self.hosts.values() for text in host.texts("start"))

    def listed(self):
        return sorted(row.id for row in self.client.delayed())

    def send(self, seat, text, **times):
        self.client.send(seat, text, id=text, **times)
        self.wanted.append(text)

    def send_and_cancel(self, seat, text, delay_s):
        self.client.send(seat, text, id=text, delay_s=delay_s)
        assert self.client.cancel(seat, text, within_s=WITHIN_S).has_ended

    def wait_for_wanted(self):
        until(lambda: set(self.wanted) <= set(self.ran()), WITHIN_S, why="each task has run")

    def age(self):
        """Run 0.9.0 until timers have returned and their tasks are forgotten."""
        for name in self.names:
            self.start(name)
        until(self._is_even, WITHIN_S, why="each node has a seat")
        for seat in self.seats:
            self.send(seat, f"{seat}-delayed", delay_s=1)
            self.send(seat, f"{seat}-expiring", expires_s=DAY_S)
            self.send(seat, f"{seat}-both", delay_s=1, expires_s=DAY_S)
        self.wait_for_wanted()
        decidable_at = time.monotonic() + MARGIN.total_seconds() + 1
        for seat in self.seats:
            self.send_and_cancel(seat, f"{seat}-cancelled", 60)
            self.send_and_cancel(seat, f"{seat}-cancelled-early", DAY_S)
        kinds = ("delayed", "both", "cancelled", "cancelled-early")
        returned = [(seat, f"{seat}-{kind}") for seat in self.seats for kind in kinds]

        def are_forgotten():
            time.sleep(1)
            return all(self.client.status(*task).state == "delayed" for task in returned)

        time.sleep(max(0, decidable_at - time.monotonic()))  # the repair reads the real clock
        until(are_forgotten, WITHIN_S, why="ended tasks read as delayed")
        self._wait_for_renewal()
        assert self.listed() == sorted(id for _, id in returned)
        assert self.ran() == sorted(self.wanted)
        self._switch.unlink()  # an upgrade does not take a week

    def _is_even(self):
        return sorted(row["owner"] or "" for row in self.nodes["a"].call("seats")) == self.names

    def _wait_for_renewal(self):
        """The last renewal of its node tells the repair how long the scheduler has run."""
        name = self.scheduler()
        began = time.monotonic()

        def is_renewed():
            time.sleep(0.5)
            waited_s = time.monotonic() - began
            (row,) = (row for row in self.nodes[name].call("node.ls") if row["id"] == name)
            return row["heard_s"] + 0.1 < waited_s

        until(is_renewed, WITHIN_S, why="the scheduler's node renews its session")

    def use(self, step):
        """Send and cancel tasks, of which some fall due during the next steps."""
        for seat in self.seats:
            self.send(seat, f"{seat}-{step}-soon", delay_s=2)
            self.send(seat, f"{seat}-{step}-later", delay_s=12, expires_s=DAY_S)
            self.send_and_cancel(seat, f"{seat}-{step}-cancelled", DAY_S)
        self.client.send("s1", f"{step}-ahead", id=f"{step}-ahead", delay_s=DAY_S)
        self.ahead.append(f"{step}-ahead")

    def run_all_that_is_due(self, step):
        """A seat's timers act in the order of their times."""
        for seat in self.seats:
            self.send(seat, f"{seat}-{step}-last", delay_s=0.001)
        self.wait_for_wanted()

    def check(self):
        self.run_all_that_is_due("upgraded")
        assert self.ran() == sorted(self.wanted)
        until(lambda: self.listed() == sorted(self.ahead), why="only waiting tasks are listed")
        for seat in self.seats:
            assert self.client.status(seat, f"{seat}-expiring").state == "unknown"


@pytest.fixture(scope="module")
def fleets(tmp_path_factory):
    """One for each test. They age at the same time, because that is mostly waiting."""
    code = hurried_checkout(tmp_path_factory.mktemp("code"))
    with ExitStack() as cleanup:
        aged = [Fleet(tmp_path_factory.mktemp("fleet"), code, cleanup, size) for size in (3, 4)]
        with ThreadPoolExecutor() as pool:
            list(pool.map(Fleet.age, aged))
        yield dict(zip(("stop of all", "kill of all"), aged, strict=True))


def test_a_stop_of_all_nodes_that_ends_with_the_schedulers_node(fleets):
    fleet = fleets["stop of all"]
    order = fleet.with_scheduler_last()

    for name in order:
        fleet.run_all_that_is_due(f"before-{name}")
        assert fleet.scheduler() == order[-1]
        fleet.use(f"with-{name}")
        fleet.stop(name)
    for name in fleet.names:
        fleet.start_upgraded(name)

    fleet.check()


def test_a_kill_of_all_nodes(fleets):
    fleet = fleets["kill of all"]
    fleet.use("before")
    fleet.wait_for_wanted()
    fleet.nodes["a"].idle()  # a turn that the kill cuts would begin twice

    for node in fleet.nodes.values():
        node.process.kill()
    for name in fleet.names:
        fleet.nodes.pop(name).kill()
    for name in fleet.names:
        fleet.start_upgraded(name)

    fleet.check()
