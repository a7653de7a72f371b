"""The power of a busy node is cut just after a write that several turns share."""

import asyncio
import os
import signal

import pytest

from benchmarks import syncs
from tests.broker.cluster import Cluster
from tests.end_to_end.test_busy_kills import (
    LEASE,
    assert_nothing_lost_or_repeated,
    run,
    write_node_file,
)

pytestmark = [pytest.mark.long, pytest.mark.timeout(400), pytest.mark.certifies(3900, 3904)]


@pytest.mark.skipif(bool(syncs.missing()), reason="needs strace")
def test_each_answer_and_each_start_of_a_turn_survives(machine, tmp_path):
    (tmp_path / "node.yaml").write_text(LEASE)
    data = machine.folder / "data"
    with syncs.slowed(0.005):  # so that there are batches
        for point in ("after_batch:6", "after_pack:12"):
            asyncio.run(run(tmp_path, point, data))
            machine.cut(names=False)
    asyncio.run(run(tmp_path, "", data))
    assert_nothing_lost_or_repeated(tmp_path)


def test_they_survive_a_cut_of_three_servers_at_once(machine, tmp_path):
    async def play(cluster, data):
        await cluster.start()
        try:
            write_node_file(tmp_path, cluster)
            for point in ("after_attempts_shared:4", "after_pack:12"):
                await run(tmp_path, point, data)
                for server in cluster.servers:
                    os.kill(server.pid, signal.SIGSTOP)
                machine.cut(names=False)
                assert len(list(cluster.folder.glob("*/jetstream"))) == 3
                for at in range(3):
                    cluster.kill(at)
                await cluster.recovered()
            await run(tmp_path, "", data)
        finally:
            await cluster.stop()

    asyncio.run(play(Cluster(machine.folder / "cluster", sync="always"), machine.folder / "data"))
    assert_nothing_lost_or_repeated(tmp_path)
