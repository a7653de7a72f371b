"""`doctor` warns of a set-up that drops or splits work, and its advice keeps the work."""

import contextlib
import shutil

import pytest

from crewlet import Client, Node
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings
from tests.agents.tools.servers import tiny
from tests.agents.workspaces import git_server
from tests.agents.workspaces.conftest import needs_bwrap, sh
from tests.defaults.edited import Edited, keys_in
from tests.features.landing.checks import embedded
from tests.features.landing.checks.shop import work

pytestmark = [pytest.mark.certifies(1800), pytest.mark.real, pytest.mark.long, needs_bwrap]

MEMBER = """
node: {id: node-1}
stream:
  replicas: 3
  cluster: {name: acme, port: 6222, peers: [127.0.0.1:6222, 127.0.0.1:6223, 127.0.0.1:6224]}
"""


def warnings(acme):
    rows = acme.doctor("--offline").values()
    return [row for row in rows if row["check"].startswith(("files of", "copies of"))]


@pytest.mark.certifies(2661)
def test_a_command_without_a_repository_keeps_its_files(folder, vendor):
    acme = Edited(folder, vendor)
    (folder / "clerk.sh").write_text("echo order >> orders.log; cat orders.log")
    clerk = {"name": "Clerk", "handler": {"command": "sh clerk.sh"}, "workspace": {"repo": "none"}}
    with acme.editing() as (company, _):
        company["roles"].append(clerk)
    for count in (1, 2):
        with acme:
            assert Client(acme.data).request("clerk", "Note it").split() == ["order"] * count
    assert (acme.data / "commands/clerk/orders.log").read_text() == "order\norder\n"
    assert warnings(acme) == []


def test_a_command_keeps_its_files_after_the_advice(folder, vendor):
    acme = Edited(folder, vendor)
    (folder / "clerk.sh").write_text("echo order >> orders.log; echo noted")
    with acme.editing() as (company, _):
        company["roles"].append({"name": "Clerk", "handler": {"command": "sh clerk.sh"}})
    with acme:
        assert Client(acme.data).request("clerk", "One") == "noted"
        assert not (folder / "orders.log").exists()
        acme.text("check", "--strict", str(acme.path))
        (found,) = warnings(acme)
        assert found["state"] == "warning" and "checkout" in found["detail"]

        assert "move the outer `workspace`" in found["fix"]
        with acme.editing() as (company, roles):
            outer = company.pop("workspace")
            for role in (roles["Lead"], roles["Dev"]):
                role["workspace"] = outer | role.get("workspace", {})
        acme.apply()
        Client(acme.data).request("clerk", "Two")
        assert (folder / "orders.log").read_text() == "order\n"
        assert warnings(acme) == []


def test_a_tool_server_keeps_its_files_after_the_advice(folder, vendor):
    acme = Edited(folder, vendor)
    server = tiny(folder, per="conversation")
    server["command"] = ["sh", "-c", 'touch notes; exec "$@"', "sh", *server["command"]]
    with acme.editing() as (_, roles):
        roles["Lead"]["tools"] = {"t": server}

    def kept():
        with acme:
            acme.call("tools.call", handle="lead", tool="comment", arguments={"text": "a"})
        return list(folder.rglob("notes"))

    assert not kept()
    (found,) = warnings(acme)
    with acme.editing() as (_, roles):
        roles["Lead"]["tools"]["t"] |= keys_in(found["fix"])
    assert kept()
    assert warnings(acme) == []


@contextlib.contextmanager
def fleet(acme, monkeypatch):
    """Start a second node from a copy of the folder, and yield that copy."""
    brokers = []
    monkeypatch.setattr(
        embedded, "MemoryBroker", lambda now: brokers.append(MemoryBroker(now=now)) or brokers[0]
    )
    copy = shutil.copytree(acme.folder, acme.folder.with_name("copy"))
    with acme:
        other = Node(
            copy / "company.yaml",
            settings=NodeSettings(node=NodeIdentity(id="n2")),
            broker=brokers[0].client("n2"),
            data=copy / "data",
            web=False,
        )
        acme.on_node(other.start())
        try:
            acme.wait(lambda: len(acme.call("node.ls")) == 2)
            yield copy
        finally:
            acme.on_node(other.stop())


def merge(acme, name, node):
    acme.wait(lambda: acme.command("seat", "move", "dev", node).returncode == 0)
    acme.wait(lambda: acme.node.parts.fleet.owner_of("dev") == node)
    key = acme.file("dev", *work(f"touch {name}"))
    acme.say(key, "yes")
    acme.reaches(key, "done")


@pytest.mark.timeout(300)
def test_a_fleet_has_all_merges_in_one_repository_after_the_advice(folder, vendor, monkeypatch):
    monkeypatch.setenv("GIT_TOKEN", git_server.TOKEN)
    acme = Edited(folder, vendor)
    with fleet(acme, monkeypatch) as copy, git_server.serving(folder.parent) as url:
        merge(acme, "one", "node-0")
        merge(acme, "two", "n2")
        assert not acme.has("app", "two")
        (found,) = warnings(acme)
        assert found["state"] == "warning" and "URL" in found["fix"]

        acme.git("app", f"git pull -q --no-rebase --no-edit {copy}/app main")
        sh(folder.parent, "git clone -q --bare acme/app app.git")
        with acme.editing() as (company, _):
            company["workspace"] |= {"repo": f"{url}/app.git", "token": "${GIT_TOKEN}"}
        acme.text("apply", str(acme.path), "--wait")
        merge(acme, "three", "n2")
        merge(acme, "four", "node-0")
        files = sh(folder.parent, "git --git-dir=app.git ls-tree --name-only main").split()
        assert {"one", "two", "three", "four"} <= set(files)
        assert warnings(acme) == []


def test_a_member_is_warned_before_its_start_and_while_it_is_stopped(folder, vendor, monkeypatch):
    monkeypatch.setenv("CREWLET_CLUSTER_SECRET", "s" * 32)
    acme = Edited(folder, vendor)
    (folder / "node.yaml").write_text(MEMBER)
    checked = acme.command("check", str(acme.path), "--strict", "--node", str(folder / "node.yaml"))
    assert checked.returncode == 0
    assert warnings(acme) == []

    (acme.data / "broker").mkdir(parents=True)
    (acme.data / "broker/member.json").write_text('{"node": "node-1", "cluster": "acme"}')
    (found,) = warnings(acme)
    assert found["detail"] in checked.stderr.decode()

    with acme.editing() as (_, roles):
        roles["Dev"]["placement"] = {"node": "node-1"}
    assert warnings(acme) == []
