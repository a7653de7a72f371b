"""A released node and a current node on one server: they work together, or the newer refuses."""

import asyncio
import json
import os
import subprocess
import sys

import nats
import pytest

from actors.machines.protocol import PROTOCOL, least_peer
from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import UP_WITHIN_S, Running, comment, until
from tests.released.checkout import RELEASE_WITH_AGENTS as AGENTS
from tests.released.checkout import checkout
from tests.upgrade.deployment import CURRENT, Deployment, role
from tests.upgrade.formats import FORMATS, cases

pytestmark = pytest.mark.real

SEATS = ("s1", "s2", "s3", "s4")
ROLES = "".join(map(role, SEATS))

AT_PROTOCOL = """
import sys
from actors.machines import protocol
protocol.PROTOCOL = int(sys.argv.pop(1))
from crewlet.cli.entry import main
main()
"""


@pytest.fixture
def url(tmp_path, cleanup):
    return cleanup.enter_context(nats_server(tmp_path / "server"))


def settings(deployment, url):
    """The node is named after its folder."""
    stream = f"stream: {{type: nats, url: '{url}'}}\n"
    lease = "lease: {ttl_s: 12, renew_s: 1}\n"
    return node_file(deployment, f"{stream}{lease}node: {{id: {deployment.folder.name}}}\n")


def up_at_protocol(deployment, url, protocol):
    """The command line of a node of the current code that speaks `protocol`."""
    up = ["up", deployment.file, *settings(deployment, url), "--data", deployment.data]
    return [sys.executable, "-c", AT_PROTOCOL, str(protocol), *up, "--port", "0"]


def above(stored):
    """The first protocol from the current one on that shares no fleet with the format's."""
    return PROTOCOL + (stored.protocol >= least_peer(PROTOCOL))


def owners(node):
    return {row["handle"]: row["owner"] for row in node.call("seats")}


@pytest.mark.parametrize(
    "stored", cases([f for f in FORMATS if f.protocol >= least_peer(PROTOCOL)])
)
def test_nodes_of_compatible_protocols_share_a_fleet(stored, code_of, tmp_path, url, cleanup):
    old = Deployment(tmp_path / "old", ROLES, code_of(stored), cleanup)
    new = Deployment(tmp_path / "new", ROLES, CURRENT, cleanup)
    hosts = {"old": old, "new": new}
    nodes = {name: host.up(*settings(host, url)) for name, host in hosts.items()}

    def shared():
        seen = owners(nodes["old"])
        even = sorted(seen.values()) == ["new", "new", "old", "old"]
        return even and seen == owners(nodes["new"]) and seen

    placed = until(shared, why="each node has two seats")
    for name, node in nodes.items():
        for seat in SEATS:
            node.send(seat, f"{seat} via {name}")
    nodes["new"].idle()
    for name, host in hosts.items():
        mine = [f"{seat} via {via}" for seat in SEATS if placed[seat] == name for via in hosts]
        assert sorted(host.texts("start")) == sorted(mine)

    for here, there in (("old", "new"), ("new", "old")):
        listed = {row["id"]: row["state"] for row in hosts[here].cli("node", "ls")}
        assert listed == {"old": "serving", "new": "serving"}
        assert hosts[here].cli("status", "--on", there)["pid"] == nodes[there].process.pid
    assert {row["protocol"] for row in new.cli("node", "ls")} == {PROTOCOL, stored.protocol}

    seat = next(seat for seat in SEATS if placed[seat] == "old")
    check_move(hosts, nodes, seat, "old", "new")
    check_move(hosts, nodes, seat, "new", "old")

    assert nodes["old"].post("issue_comment", comment(1, f"@octo-{seat} look")) == 202
    assert nodes["old"].stop() == 0
    until(lambda: set(owners(nodes["new"]).values()) == {"new"}, why="the new node has all seats")
    until(lambda: len(old.texts("end") + new.texts("end")) >= 13, why="the webhook is worked")
    nodes["new"].idle()
    started = old.texts("start") + new.texts("start")
    assert len(started) == len(set(started)) == 13
    for host in hosts.values():
        assert {line["code"] for line in host.lines("start")} == {str(host.code)}


LOGGING_HANDLER = """
from crewlet.agents.session import agent_session

async def work(turn):
    await (await agent_session(turn)).log.end(f"answer to {turn.text}")
"""


@pytest.mark.long
@pytest.mark.certifies(401)
def test_a_rolling_upgrade_migrates_the_logs_across_kills_and_then_refuses_the_old_version(
    tmp_path, url, cleanup
):
    old = Deployment(tmp_path / "old", role("s1"), checkout(tmp_path / "code", AGENTS), cleanup)
    new = Deployment(tmp_path / "new", role("s1"), CURRENT, cleanup)
    for host in (old, new):
        (host.folder / "upgrade_handler.py").write_text(LOGGING_HANDLER)

    def comment_on(node, issue, text):
        assert node.post("issue_comment", comment(issue, f"@octo-s1 {text}")) == 202
        until(lambda: text in str(logs(node).values()) and not node.idle(), why="a logged turn")

    def logs(node):
        names = [row["conversation"] for row in node.call("seat.log", handle="s1")]
        return {one: node.call("seat.log", handle="s1", conversation=one) for one in names}

    def subjects(part):
        return [one for one in asyncio.run(all_subjects(url)) if part in one]

    first = old.up(*settings(old, url))
    comment_on(first, 1, "one")
    second = new.up(*settings(new, url))
    new.cli("seat", "move", "s1", "new")
    until(lambda: owners(first) == {"s1": "new"}, why="the new node has the seat")
    comment_on(second, 1, "and two")
    comment_on(second, 2, "and then three")
    before = logs(first)
    assert logs(second) == before and not subjects("transcripts")

    assert second.stop() == first.stop() == 0
    for point in ("fold_before_segment:2", "fold_after_segment:1"):
        killed = new.up(
            *settings(new, url), CREWLET_FAILPOINT=f"{point}=kill", CREWLET_TEST_BUILD="1"
        )
        assert killed.process.wait(60) == -9
    second = new.up(*settings(new, url))
    assert logs(second) == before
    until(lambda: not subjects(".conversations."), 180, why="the old rows are erased")
    assert logs(second) == before and len(subjects(".finished.")) == 2

    refused = crewlet(old.data, "up", old.file, *settings(old, url), "--port", "0", env=old.env)
    assert refused.returncode == 3 and "storage format 3" in refused.stderr, refused.stderr
    assert "install the newer version" in refused.stderr


def check_move(hosts, nodes, seat, source, target):
    """The target asks for the seat during a turn, and works the mail behind that turn."""
    running, waiting = f"running on {source}", f"waiting for {target}"
    hosts[source].block(seat)
    nodes[target].send(seat, running)
    until(lambda: running in hosts[source].texts("start"), why=f"the turn runs on {source}")
    nodes[source].send(seat, waiting)
    hosts[target].cli("seat", "move", seat, target)
    hosts[source].unblock(seat)
    until(lambda: waiting in hosts[target].texts("end"), why=f"{target} works the seat")
    assert running in hosts[source].texts("end")


@pytest.mark.certifies(283)
@pytest.mark.parametrize("stored", cases(FORMATS))
def test_a_higher_protocol_refuses_and_changes_nothing(stored, code_of, tmp_path, url, cleanup):
    old = Deployment(tmp_path / "old", ROLES, code_of(stored), cleanup)
    # With --apply, a start that went on would store a revision and create a mailbox.
    new = Deployment(tmp_path / "new", ROLES + role("added"), CURRENT, cleanup)
    node = old.up(*settings(old, url))
    node.call("seat.pause", handle="s1")
    node.send("s1", "waiting")
    until(lambda: len(node.events("operator_acted")) == 2, why="the old node has written all")
    if stored.number >= 3:  # it creates this log in the background
        until(lambda: ("stream", "CREWLET_USAGE_LOG") in asyncio.run(broker_state(url)))
    before = until(lambda: settled_state(url), why="the old node is idle")
    assert any(key[0] == "consumer" for key in before)

    protocol = above(stored)
    refused = subprocess.run(
        [*up_at_protocol(new, url, protocol), "--apply"],
        env={**os.environ, **new.env},
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )

    assert (refused.returncode, refused.stdout) == (3, ""), refused.stderr
    assert refused.stderr.splitlines()[-1] == (
        f"crewlet: this node's protocol {protocol} cannot share a fleet with the running node "
        f"old (protocol {stored.protocol}); stop the older node with `crewlet drain`, "
        "then start this node again"
    )
    assert asyncio.run(broker_state(url)) == before
    node.call("seat.resume", handle="s1")
    old.wait_for("end", "s1")


@pytest.mark.long  # waits for a lease to lapse; tests/node/test_older_nodes.py does so virtually
@pytest.mark.parametrize("stored", cases(FORMATS))
def test_a_killed_older_node_only_delays_the_start(stored, code_of, tmp_path, url, cleanup):
    old = Deployment(tmp_path / "old", ROLES, code_of(stored), cleanup)
    new = Deployment(tmp_path / "new", ROLES, CURRENT, cleanup)
    node = old.up(*settings(old, url))
    old.block("s1")
    node.send("s1", "interrupted")
    old.wait_for("start", "s1")
    node.kill()

    command = up_at_protocol(new, url, above(stored))
    with new.log.open("wb") as log:
        process = subprocess.Popen(command, env={**os.environ, **new.env}, stdout=log, stderr=log)
    node = Running(new, process)
    cleanup.callback(node.kill)
    node.wait_until_up(2 * UP_WITHIN_S)  # the usual start, and then the wait for the lease
    new.wait_for("end", "s1")

    assert new.texts("end") == ["interrupted"]
    assert "waiting_for_older_lease" in new.log.read_text()
    assert "claims_suspended" not in new.log.read_text()


async def all_subjects(url):
    async with await nats.connect(url) as client:
        streams = client.jetstream()
        names = [info.config.name for info in await streams.streams_info()]
        states = [(await streams.stream_info(name, ">")).state for name in names]
    return [subject for state in states for subject in state.subjects or ()]


def settled_state(url):
    first, second = (asyncio.run(broker_state(url)) for _ in range(2))
    return first == second and first


async def broker_state(url):
    """Every stream, durable consumer and the last message of every subject."""
    client = await nats.connect(url)

    async def api(verb, **question):
        reply = await client.request(f"$JS.API.{verb}", json.dumps(question).encode(), timeout=10)
        answer = json.loads(reply.data)
        assert "error" not in answer, (verb, answer)
        return answer

    state = {}
    try:
        for name in (await api("STREAM.NAMES"))["streams"]:
            info = await api(f"STREAM.INFO.{name}", subjects_filter=">")
            state["stream", name] = info["config"], info["created"]
            for each in (await api(f"CONSUMER.LIST.{name}"))["consumers"]:
                if each["config"].get("durable_name"):
                    fields = ("config", "created", "delivered", "ack_floor")
                    state["consumer", name, each["name"]] = [each[field] for field in fields]
            for subject in info["state"].get("subjects", ()):
                last = (await api(f"STREAM.MSG.GET.{name}", last_by_subj=subject))["message"]
                if subject.endswith(".node.old"):  # a renewal changes only the sequence
                    last = last["data"]
                state["subject", subject] = last
    finally:
        await client.close()
    return state
