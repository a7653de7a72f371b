"""Kills a busy node, and its servers, at each boundary between the writes that turns share."""

import asyncio
import contextlib
import json
import os
import signal
import sys
from collections import defaultdict
from pathlib import Path

import psutil
import pytest

from benchmarks import syncs
from tests.broker.cluster import Cluster
from tests.broker.real import until
from tests.end_to_end import busy_host
from tests.end_to_end.harness import json_lines

pytestmark = [pytest.mark.long, pytest.mark.timeout(400)]

POINTS = ("before_pack:3", "after_pack:3", "after_attempts_shared:2", "after_attempts_moved:1")
LEASE = "node: {id: one}\nlease: {ttl_s: 6, renew_s: 1, margin_s: 1}\n"


async def run(folder, point="", data=None):
    """Run the host to its end, or kill it with its embedded server once it stops at `point`."""
    env = os.environ | {"CREWLET_FAILPOINT": point and f"{point}=stop"}
    data = data or folder / "data"
    command = (sys.executable, busy_host.__file__, folder, data, folder / "node.yaml")
    child = await asyncio.create_subprocess_exec(*command, env=env)
    host = psutil.Process(child.pid)
    try:
        if point:
            await until(lambda: host.status() == psutil.STATUS_STOPPED, 120)
        else:
            assert await child.wait() == 0
    finally:
        with contextlib.suppress(psutil.NoSuchProcess):
            for process in (*host.children(), host):
                process.send_signal(signal.SIGKILL)
        await child.wait()


def write_node_file(folder, cluster):
    address = cluster.servers[0].address
    url = address.servers[0].replace("//", f"//{address.user}:{address.password}@")
    (folder / "node.yaml").write_text(
        LEASE + f"stream: {{type: nats, url: '{url}', replicas: 3}}\n"
    )
    (folder / "node.yaml").chmod(0o600)


def assert_nothing_lost_or_repeated(folder):
    report = json.loads(Path(folder, "report.json").read_text())
    answers, runs = defaultdict(set), defaultdict(list)
    for line in json_lines(folder / "lines.jsonl"):
        if "answered" in line:
            answers[line["answered"]].add(line["answer"])
        else:
            assert line["ran"] not in answers, "a task ran again after its answer"
            assert line["turn"] in report["started"], "a handler ran before its start was stored"
            runs[line["ran"]].append(line["attempt"])
    assert [len(one) for one in answers.values()] == [1] * busy_host.TASKS
    assert len(report["started"]) == len(set(report["started"]))
    assert set(report["known"].values()) == {"done"}
    return runs


@pytest.mark.certifies(3900, 3903)
def test_kills_of_a_busy_node_with_its_server(tmp_path):
    (tmp_path / "node.yaml").write_text(LEASE)
    for point in (*POINTS, ""):
        asyncio.run(run(tmp_path, point))
    assert_nothing_lost_or_repeated(tmp_path)


@pytest.mark.certifies(3904)
@pytest.mark.skipif(bool(syncs.missing()), reason="needs strace")
def test_kills_of_a_busy_node_on_a_slow_disk(tmp_path):
    (tmp_path / "node.yaml").write_text(LEASE)
    with syncs.slowed(0.01):
        for point in ("before_batch_commit:4", "after_batch:4", ""):
            asyncio.run(run(tmp_path, point))
    assert_nothing_lost_or_repeated(tmp_path)


@pytest.mark.certifies(286, 3900, 3903)
def test_kills_of_a_busy_node_on_three_servers(tmp_path):
    async def play():
        cluster = Cluster(tmp_path / "cluster")
        await cluster.start()
        try:
            write_node_file(tmp_path, cluster)
            for point in (*POINTS, ""):
                await run(tmp_path, point)
        finally:
            await cluster.stop()

    asyncio.run(play())
    runs = assert_nothing_lost_or_repeated(tmp_path)
    # The servers have lived, so they have each count that was sent before a handler ran.
    assert [one for one in runs.values() if one != sorted(set(one))] == []
