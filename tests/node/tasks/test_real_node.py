"""Tasks on a node's own process: both clients, HTTP's roles, a command, a backup."""

import uuid
from functools import partial

import httpx2
import pytest

from crewlet import Client
from crewlet.errors import NodeRefused
from tests.client.nodes import OnNewLoops, serving
from tests.end_to_end.harness import Company, until
from tests.end_to_end.test_single_node import crewlet

pytestmark = pytest.mark.real

COMMAND = """
import json, os, sys, time
from actors.admin import AdminClient

turn = json.load(sys.stdin)
text = "at " + turn["task_ids"][0]
node = AdminClient(os.environ["CREWLET_DATA"])
list(node.call("task.progress", dict(turn_id=turn["turn_id"], text=text)))
while turn["events"][0]["body"] == "wait":
    time.sleep(0.05)
print(text)
"""


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("node")) as served:
        yield served


@pytest.mark.parametrize("kind", [Client, OnNewLoops])
@pytest.mark.parametrize("way", ["socket", "http"])
@pytest.mark.certifies(2108)
def test_a_client_reads_cancels_and_times_tasks(served, kind, way):
    client = kind(getattr(served, way), token=served.new_token(uuid.uuid4().hex))
    id = f"a/b?c=d&e #ü+% {uuid.uuid4()}"
    assert client.status("dev", id).state == "unknown"
    assert client.delayed() == []
    client.send("dev", "later", id=id, delay_s=3600, expires_s=60, outsider=True)
    (row,) = client.delayed("dev")
    assert (row.id, row.text, row.due_at) == (id, "later", client.status("dev", id).due_at)
    moved = client.reschedule("dev", id, delay_s=7200)
    assert moved.due_at > row.due_at and client.tasks("dev", "delayed") == [moved]
    assert client.tasks("dev", after=id) == [] and client.retry("dev", id).note
    status = client.cancel("dev", id)
    assert (status.state, status.outcome) == ("failed", "stopped")
    assert status.reason.startswith("cancelled by ") and client.delayed() == []
    assert client.request("dev", "soon", id=f"{id}!", delay_s=0.2) == "SOON"
    assert client.status("dev", f"{id}!").answer == "SOON"
    for call in (
        client.status,
        client.cancel,
        client.retry,
        lambda handle, _: client.tasks(handle),
    ):
        for handle in ("nobody", "", "a/b", ".."):
            with pytest.raises(NodeRefused, match="seat"):
                call(handle, id)
    with pytest.raises(NodeRefused, match="delay_s=-1 "):
        client.send("dev", "x", delay_s=-1)


@pytest.mark.certifies(2108)
def test_a_viewer_reads_a_status_and_cannot_cancel(served):
    viewer = Client(served.http, token=served.new_token("eyes", "viewer"))
    id = Client(served.socket).send("dev", "x", delay_s=3600).id
    with pytest.raises(NodeRefused, match="needs the role operator"):
        viewer.cancel("dev", id)
    for change in (viewer.retry, partial(viewer.reschedule, delay_s=0)):
        with pytest.raises(NodeRefused, match="needs the role operator"):
            change("dev", id)
    assert viewer.tasks("dev", "delayed") == [viewer.status("dev", id)]
    assert httpx2.get(f"{served.http}/tasks/dev", params={"id": id}).status_code == 401
    Client(served.socket).cancel("dev", id)


@pytest.mark.certifies(2102, 2105)
def test_a_command_shows_progress_and_is_cancelled_and_a_backup_keeps_a_delayed_task(tmp_path):
    (tmp_path / "handler.py").write_text(COMMAND)
    text = "{name: T, handler: {command: [%(python)s, handler.py]}, roles: [{name: dev}]}"
    company = Company(tmp_path, text)
    with company.running():
        client = Client(company.data)
        client.send("dev", "wait", id="a")
        until(lambda: client.status("dev", "a").progress == "at a")
        client.cancel("dev", "a")
        until(lambda: client.status("dev", "a").outcome == "stopped")
        client.send("dev", "x", id="far", delay_s=86_400)
        client.send("dev", "x", id="near", delay_s=15)
        crewlet(company, "backup", "saved")
        far = client.status("dev", "far")
    company.data = tmp_path / "restored"
    crewlet(company, "restore", "saved")
    with company.running():
        client = Client(company.data)
        assert client.status("dev", "far") == far
        assert client.status("dev", "a").outcome == "stopped"
        assert until(lambda: client.status("dev", "near").answer, 120).strip() == "at near"
        assert [row.id for row in client.delayed()] == ["far"]
