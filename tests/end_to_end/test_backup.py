"""The procedures of docs/guide/backup.md on real data, and the stop of a whole fleet."""

import contextlib
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.broker.cluster import SECRET, free_ports
from tests.end_to_end.harness import Company, Running, until

pytestmark = pytest.mark.long

MEMBER = """
node: {id: node-%d}
stream: {replicas: 3, cluster: {port: %d, peers: [%s]}}
"""


def back_up(company: Company) -> None:
    archive = company.folder / "backup.tar.gz"
    subprocess.run(["tar", "-czf", archive, "-C", company.data, "."], check=True)


def restore(company: Company) -> None:
    """Restore into another folder, as on a new machine."""
    shutil.rmtree(company.data)
    company.data = company.folder / "restored"
    company.data.mkdir(mode=0o700)
    archive = company.folder / "backup.tar.gz"
    subprocess.run(["tar", "-xzf", archive, "-C", company.data], check=True)


def store_some(node: Running) -> None:
    node.send("dev", "finished")
    until(lambda: node.events("agent_turn_completed"), 60)
    node.call("seat.pause", handle="dev")
    for text in ("one", "two", "three"):
        node.send("dev", text)


def handled(*companies: Company) -> list[str]:
    rows = [row for company in companies for row in company.lines()]
    return [row["text"] for row in sorted(rows, key=lambda row: row["at"])]


def check_restored(node: Running, *companies: Company) -> None:
    assert len(until(lambda: node.events("agent_turn_completed"))) == 1
    until(lambda: "paused" in [row["code"] for row in node.call("why", handle="dev")], 60)
    node.call("seat.resume", handle="dev")
    until(lambda: len(handled(*companies)) >= 4, 60)
    assert handled(*companies) == ["finished", "one", "two", "three"]


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "snapshot"])
def test_a_restored_data_folder_has_mail_pauses_and_events(tmp_path: Path, stop: int) -> None:
    company = Company(tmp_path)
    with company.running() as node:
        store_some(node)
        node.stop(stop)
    back_up(company)
    restore(company)
    node = company.start(wait=False)
    try:
        until(node.try_status, 60)
        check_restored(node, company)
    finally:
        node.end()


@pytest.fixture
def members(tmp_path: Path) -> list[Company]:
    ports = free_ports(3)
    peers = ", ".join(f'"127.0.0.1:{port}"' for port in ports)
    companies = []
    for number, port in enumerate(ports, 1):
        (folder := tmp_path / str(number)).mkdir()
        (folder / "node.yaml").write_text(MEMBER % (number, port, peers))
        companies.append(Company(folder))
        companies[-1].file = companies[0].file  # so all turns are recorded in the first's file
    return companies


def start(member: Company) -> Running:
    file = str(member.folder / "node.yaml")
    return member.start("--node", file, env={"CREWLET_CLUSTER_SECRET": SECRET}, wait=False)


@contextlib.contextmanager
def fleet(members: list[Company]) -> Iterator[list[Running]]:
    nodes = [start(member) for member in members]
    try:
        for node in nodes:
            until(node.try_status, 120)
        yield nodes
    finally:
        for node in nodes:
            node.process.terminate()
        for node in nodes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                node.process.wait(45)
            node.kill()


def test_a_restored_fleet_has_mail_pauses_and_events(members: list[Company]) -> None:
    with fleet(members) as nodes:
        store_some(nodes[0])
    for member in members:
        back_up(member)
        restore(member)
    with fleet(members) as nodes:
        check_restored(nodes[1], *members)


def test_a_member_that_lost_its_folder_gets_the_data_from_the_others(
    members: list[Company],
) -> None:
    with fleet(members) as nodes:
        store_some(nodes[0])
        nodes[2].stop(within_s=45)
        shutil.rmtree(members[2].data)
        nodes[2] = start(members[2])
        until(nodes[2].try_status, 120)
        blocks = "stream/jetstream/*/streams/CREWLET_AGENT/msgs/*.blk"
        until(lambda: any(b"three" in one.read_bytes() for one in members[2].data.glob(blocks)), 60)
        check_restored(nodes[2], *members)


@pytest.mark.field("A17.14")
def test_a_fleet_that_stops_together_finishes_its_turns_without_warnings(
    members: list[Company],
) -> None:
    with fleet(members) as nodes:
        nodes[0].send("dev", "sleep 4")
        until(lambda: members[0].lines("start"), 60)
        logged = [member.log.stat().st_size for member in members]
    assert [node.process.returncode for node in nodes] == [0, 0, 0]
    assert handled(*members) == ["sleep 4"]
    logs = [member.log.read_bytes()[size:] for member, size in zip(members, logged, strict=True)]
    assert logs == [b"", b"", b""]


@pytest.mark.real
def test_the_event_of_a_backup_names_the_folder_that_has_it(tmp_path):
    company = Company(tmp_path)
    with company.running() as node:
        command = [sys.executable, "-m", "crewlet", "backup", "bk", "--data", str(company.data)]
        subprocess.run(command, cwd=tmp_path, check=True, capture_output=True)
        (event,) = until(lambda: node.events("backup_requested"))
    assert event["dir"] == str(tmp_path / "bk")
