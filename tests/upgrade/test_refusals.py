"""A released node and a current node on one server: the one that comes later refuses."""

import asyncio
import json
import os
import signal

import nats
import pytest

from actors.protocol_version import PROTOCOL
from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import UP_WITHIN_S, until
from tests.released.any_node import FIRST_STATED
from tests.upgrade.deployment import CURRENT, Deployment, role
from tests.upgrade.formats import FORMATS, LAST_OF_FORMAT_3, cases

pytestmark = pytest.mark.real

SEATS = ("s1", "s2", "s3", "s4")
ROLES = "".join(map(role, SEATS))


@pytest.fixture
def url(tmp_path, cleanup):
    return cleanup.enter_context(nats_server(tmp_path / "server"))


def settings(deployment, url):
    """The node is named after its folder."""
    stream = f"stream: {{type: nats, url: '{url}'}}\n"
    lease = "lease: {ttl_s: 12, renew_s: 1}\n"
    return node_file(deployment, f"{stream}{lease}node: {{id: {deployment.folder.name}}}\n")


def refused_start(deployment, *options):
    """The last line of a start that has ended with the code of a refusal."""
    up = ("up", deployment.file, *options, "--port", "0")
    refused = crewlet(deployment.data, *up, env=deployment.env)
    assert (refused.returncode, refused.stdout) == (3, ""), refused.stderr
    return refused.stderr.splitlines()[-1]


def waiting_state(node, url, *, has_usage):
    """Leave a message in a paused seat's inbox, and return the broker's state."""
    node.call("seat.pause", handle="s1")
    node.send("s1", "waiting")
    until(lambda: len(node.events("operator_acted")) == 2, why="the node has written all")
    if has_usage:  # it creates this log in the background
        until(lambda: ("stream", "CREWLET_USAGE_LOG") in asyncio.run(broker_state(url)))
    state = until(lambda: settled_state(url), why="the node is idle")
    assert any(key[0] == "consumer" for key in state)
    return state


def assert_unchanged(url, before, *, running):
    """The running node notes in the background how far it has counted its usage."""
    own = {("subject", f"crewlet.LOG.usage.{running}.progress"): None}
    assert asyncio.run(broker_state(url)) | own == before | own


@pytest.mark.certifies(283, 2520)
@pytest.mark.parametrize("stored", cases(FORMATS))
def test_a_new_node_refuses_beside_an_old_one(stored, code_of, tmp_path, url, cleanup):
    old = Deployment(tmp_path / "old", ROLES, code_of(stored), cleanup)
    # With --apply, a start that went on would store a revision and create a mailbox.
    new = Deployment(tmp_path / "new", ROLES + role("added"), CURRENT, cleanup)
    node = old.up(*settings(old, url))
    before = waiting_state(node, url, has_usage=stored.number >= 3)

    assert refused_start(new, *settings(new, url), "--apply") == (
        f"crewlet: this node's protocol {PROTOCOL} cannot share a fleet with the running node "
        f"old (protocol {stored.protocol}); stop the older node: on its host, send SIGTERM to the "
        "process whose id is in `node.lock` of its data folder, then start this node again"
    )

    assert_unchanged(url, before, running="old")
    os.kill(int((old.data / "node.lock").read_text()), signal.SIGTERM)
    assert node.process.wait(30) == 0
    new.up(*settings(new, url)).call("seat.resume", handle="s1")
    new.wait_for("end", "s1")


@pytest.mark.certifies(2520)
@pytest.mark.parametrize("stored", cases(FORMATS))
@pytest.mark.parametrize("is_migrated", [False, True], ids=["new data", "migrated data"])
def test_an_old_node_refuses_beside_a_new_one(stored, is_migrated, code_of, tmp_path, url, cleanup):
    old = Deployment(tmp_path / "old", ROLES, code_of(stored), cleanup)
    new = Deployment(tmp_path / "new", ROLES, CURRENT, cleanup)
    if is_migrated:
        assert old.up(*settings(old, url)).stop() == 0
    old.file.write_text(old.file.read_text() + role("added"))
    node = new.up(*settings(new, url))
    before = waiting_state(node, url, has_usage=True)

    said = refused_start(old, *settings(old, url), "--apply")

    assert ("has subjects" if stored.number == 1 else "has storage format 5") in said
    assert_unchanged(url, before, running="new")
    node.call("seat.resume", handle="s1")
    new.wait_for("end", "s1")


@pytest.mark.certifies(2520, 2524)
@pytest.mark.parametrize("stored", [LAST_OF_FORMAT_3, FORMATS[-1]], ids=str)
def test_on_one_data_folder_each_refusal_names_the_old_process(stored, code_of, tmp_path, cleanup):
    company = Deployment(tmp_path, ROLES, code_of(stored), cleanup)
    pid = company.up().process.pid
    company.code = CURRENT

    assert f"(pid {pid}); stop it with SIGTERM" in refused_start(company)
    if stored.protocol < FIRST_STATED:
        return  # such a node rejects today's requests as malformed
    for command in ("drain", "status"):
        done = crewlet(company.data, command)
        assert done.returncode == 3 and f"SIGTERM (`kill {pid}`)" in done.stderr, done.stderr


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

    node = new.start(*settings(new, url), env=new.env, wait=False)
    cleanup.callback(node.kill)
    node.wait_until_up(2 * UP_WITHIN_S)  # the usual start, and then the wait for the lease
    new.wait_for("end", "s1")

    assert new.texts("end") == ["interrupted"]
    assert "waiting_for_older_lease" in new.log.read_text()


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
                if subject.endswith((".node.old", ".node.new")):  # a renewal keeps the value
                    last = last["data"]
                state["subject", subject] = last
    finally:
        await client.close()
    return state
