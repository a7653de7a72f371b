"""An operator's slips on the fleet of examples/fleet, and the guide's ways to one node."""

# ruff: noqa: F811 - an imported fixture

import json
import shutil
import subprocess

import pytest

from tests.end_to_end.example_fleet import ALL, fleet  # noqa: F401
from tests.end_to_end.harness import until

pytestmark = [pytest.mark.real, pytest.mark.timeout(600)]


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
    advice = fleet.refusal(1, "--node", fleet.file(2))
    assert "already called" in advice and "A replacement keeps the id" in advice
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
    single = fleet.nodes["single"]
    until(lambda: [one["state"] for one in single.call("node.ls")].count("gone") == 2, 120)
    assert "node-2: it has left" in fleet.cli("spend", "--data", "single", code=4)
    (alarm,) = single.call("alarms")
    assert "does not need node-2, node-3" in alarm["fix"] and "start" not in alarm["fix"]
    assert "runs_alone" not in fleet.companies["single"].log.read_text()


@pytest.mark.long
def test_members_that_keep_their_ids_in_a_repair_keep_their_turns(fleet):
    def turns(n):
        return fleet.nodes[n].call("history.turns")[0]["rows"]

    fleet.start(1, 2, 4)
    until(lambda: [one["seats"] for one in fleet.nodes[1].call("node.ls")] == [1, 1, 1], 120)
    for seat in ("dev", "ops", "qa"):
        fleet.nodes[1].send(seat, "hello")
    until(lambda: [one["outcome"] for one in turns(1)] == ["ack"] * 3)
    before = turns(1)
    fleet.follow_the_guide("Repairing a cluster")
    until(lambda: turns("new-2") == before)
    assert "crash" not in fleet.cli("report", "--data", "new-2")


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
    fleet.fill()
    fleet.kill(1)
    (fleet.data(1) / "stream" / "member.json").unlink()
    with fleet.companies[1].running():
        assert "broker_member_runs_alone" in fleet.companies[1].log.read_text()
    advice = fleet.refusal(1, "--node", fleet.file(1))
    assert "without its cluster" in advice and "tokens and pauses of that time" in advice
    fleet.data(1).rename(fleet.folder / "kept")
    fleet.start(1)
    fleet.check_whole(1)
