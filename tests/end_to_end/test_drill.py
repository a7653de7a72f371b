"""The drill of docs/guide/backup.md: a backup of a fleet at work, all disks lost, one restore."""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import threading
import urllib.request

import pytest

from tests.broker.cluster import SECRET, free_ports
from tests.doubles.common import Answer
from tests.doubles.vendor import Vendor
from tests.end_to_end.harness import Company, until
from tests.released.checkout import ROOT

pytestmark = [pytest.mark.long, pytest.mark.certifies(276), pytest.mark.timeout(900)]

COMPANY = """
name: Drill
project: ENG
space: eng
iam: true
artifacts: true
budget: {month: 100 USD}
models:
  main: {openai: tiny, base_url: "URL/v1", price: {input: 1, output: 10}}
tools:
  board:
    command: [%(python)s, SERVER, %(record)s]
    write: [comment, merge]
    approve: [merge]
handler: {agent: {models: [main]}}
roles:
  - {name: Ada, kind: human}
  - {name: Merger, handle: merger}
  - {name: Paused, handle: paused}
  - {name: Busy, handle: busy, budget: {month: 50 USD}}
"""
MEMBER = """
node: {id: node-%d}
retention: {backup_dir: %s}
stream: {replicas: %d, cluster: {port: %d, peers: [%s]}}
"""


def model(asked):
    text = " ".join(one["text"] for one in asked.messages)
    if "Merge it" in text and not any(one["calls"] for one in asked.messages):
        return Answer(calls=[("merge", {"text": "13"})], usage=(1000, 10))
    return Answer("Done.", usage=(1000, 10))


def run(member, *words):
    command = [sys.executable, "-m", "crewlet", *map(str, words), "--data", member.data]
    done = subprocess.run([*command, "-o", "json"], input="", capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    run.said = done.stderr
    return json.loads(done.stdout)


@contextlib.contextmanager
def fleet(members):
    nodes = []
    try:
        for member in members:
            words = ("--node", str(member.folder / "node.yaml"))
            nodes.append(member.start(*words, env={"CREWLET_CLUSTER_SECRET": SECRET}, wait=False))
            until(lambda: "broker_" in member.log.read_text() or nodes[-1].try_status())  # noqa: B023
        for node in nodes:
            until(lambda: node.process.poll() or node.try_status(), 180)  # noqa: B023
            assert node.process.poll() is None, node.company.log.read_text()
            until(lambda: all_ok(node), 120)  # noqa: B023
        yield nodes
    finally:
        for node in nodes:
            node.kill()


def all_ok(node):
    logs = node.call("retention.status")
    return all(log["nodes"] and {one["state"] for one in log["nodes"]} == {"ok"} for log in logs)


def stored(member):
    def plain(row):
        if isinstance(row, list):
            return row
        return {key: row[key] for key in row.keys() - {"position", "lag", "node"}}

    return {
        "items": [plain(run(member, "work", "show", key)) for key in ("ENG-1", "ENG-2")],
        "page": plain(run(member, "page", "show", "eng/Runbook")),
        "runs": [row["run_id"] for row in run(member, "run", "ls")],
        "log": run(member, "seat", "log", "merger", "tracker:ENG-1"),
        "people": run(member, "iam", "ls"),
        "lessons": run(member, "lesson", "ls"),
        "table": plain(run(member, "data", "get", "leads")),
        "usage": run(member, "usage", "--seat", "merger")["total"],
        "tokens": [row["name"] for row in run(member, "token", "ls")],
    }


def spent(node):
    return {row["scope"]: row["spent"] for row in run(node.company, "budget", "ls")}


@pytest.fixture
def members(tmp_path):
    server = ROOT / "tests/released/programs/files/board_server.py"
    ports = free_ports(3)
    peers = ", ".join(f'"127.0.0.1:{port}"' for port in ports)
    with Vendor(model).serving() as vendor:
        text = COMPANY.replace("URL", vendor.url).replace("SERVER", str(server))
        companies = []
        for number, port in enumerate(ports, 1):
            (folder := tmp_path / str(number)).mkdir()
            settings = MEMBER % (number, tmp_path / "backups", 3, port, peers)
            (folder / "node.yaml").write_text(settings)
            companies.append(Company(folder, text))
            companies[-1].file = companies[0].file
        yield companies


def keep_busy(node, stop):
    while not stop.is_set():
        run(node.company, "send", "busy", "again", "--wait")


def test_a_fleet_comes_back_from_one_backup(members, tmp_path):
    first, second, _ = members
    (report := tmp_path / "report").mkdir()
    (report / "leads.csv").write_text("name,score\nKim,3\n")
    (report / "build.bin").write_bytes(build := os.urandom(3 * 2**20))
    with fleet(members) as nodes:
        run(first, "iam", "add", "kim", "--role", "admin")
        token = run(first, "token", "create", "ci", "--person", "kim", "--role", "admin")["token"]
        run(first, "artifact", "publish", report, "--key", "report")
        run(first, "data", "import", "leads", report / "leads.csv")
        run(first, "lesson", "add", "merger", "Label crashes kind/bug")
        run(first, "page", "new", "eng/Runbook", "--body", "Roll back first.")
        run(first, "seat", "pause", "paused")
        run(first, "work", "new", "Merge it", "-a", "merger")
        run(first, "work", "new", "Write the notes", "-a", "paused")
        until(lambda: run(first, "run", "ls"), 120)
        until(lambda: run(first, "work", "show", "ENG-1")["turns"], 60)
        until(lambda: run(first, "usage", "--seat", "merger")["rows"], 150)
        stop = threading.Event()
        busy = threading.Thread(target=keep_busy, args=(nodes[2], stop))
        busy.start()
        until(lambda: len(spent(nodes[0])) == 2 and all(spent(nodes[0]).values()), 60)
        least, before = spent(nodes[0]), stored(first)
        run(second, "backup", tmp_path / "backup")
        assert "not of one instant" in run.said and "the backup is complete" in run.said
        stop.set()
        busy.join()
        most = spent(nodes[0])
        address = run(first, "dashboard")["url"].split("/")[2]
        request = urllib.request.Request(f"http://{address}/backup", b"{}")
        request.add_header("Authorization", f"Bearer {token}")
        request.add_header("Content-Type", "application/json")
        with urllib.request.urlopen(request, timeout=60) as answer:
            (made,) = json.load(answer)["rows"]
        until(lambda: len(nodes[0].events("backup_requested")) == 2, 120)
        assert run(first, "backup", "--verify", made["dir"])["streams"]
    for member in members:
        shutil.rmtree(member.data)
        member.log.unlink()

    run(first, "restore", tmp_path / "backup")
    assert "valid again" in run.said
    with fleet(members) as nodes:
        assert stored(members[2]) == before
        assert all(
            least[scope] <= now <= most[scope] + 0.01 for scope, now in spent(nodes[1]).items()
        )
        run(members[2], "artifact", "get", "report", "--to", tmp_path / "copy")
        assert (tmp_path / "copy/build.bin").read_bytes() == build
        run(second, "approve", before["runs"][0])
        until(lambda: first.record.exists() and first.record.read_text() == "merge 13\n", 120)
        assert run(first, "work", "show", "ENG-2")["comments"] == []
        run(first, "seat", "resume", "paused")
        until(lambda: run(first, "work", "show", "ENG-2")["comments"], 120)
        assert run(second, "work", "new", "After the restore")["key"] == "ENG-3"
