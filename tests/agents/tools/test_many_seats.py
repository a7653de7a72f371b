"""100 seats with three tool servers each on one node. `pytest -s` prints memory and time."""

import asyncio
import time
from contextlib import suppress

import psutil
import pytest

from crewlet.company import parse_company
from crewlet.node import Node
from tests.agents.tools.servers import TINY, alive, company_text, starts, tiny, until

SEATS = [f"seat-{number}" for number in range(100)]


def usage():
    """Return the number of tool servers, and the PSS of the node and all its children in MB."""
    node, servers, pss = psutil.Process(), 0, 0
    for process in (node, *node.children()):
        with suppress(psutil.Error):
            servers += str(TINY) in process.cmdline()
            pss += process.memory_full_info().pss
    return servers, pss >> 20


async def comment_three_times(turn):
    for server in "abc":
        result = await turn.call_tool(f"{server}__comment", {"text": turn.seat.handle})
        assert not result.failed, result.text
    return "done"


@pytest.mark.long
@pytest.mark.timeout(600)
@pytest.mark.certifies(317)
def test_100_seats_with_three_servers_each_keep_the_lease(tmp_path):
    tools = {name: tiny(tmp_path, env={"SERVER": name}) for name in "abc"}
    company = parse_company(company_text(tools, SEATS))

    async def main():
        node = Node(company, turn=comment_three_times, data=tmp_path / "data", web=False)
        answered, samples, stalls = [], [], []
        node.on_answer(lambda seat, answer: answered.append(seat))

        async def watch_loop():
            while True:
                before = time.monotonic()
                await asyncio.sleep(0.01)
                stalls.append(time.monotonic() - before - 0.01)

        async with node:
            await until(lambda: all(map(node.fleet.owner_of, SEATS)), 120)
            leases = {lease.resource: lease.epoch for lease in await node.parts.leases.list()}
            idle_mb, began = usage()[1], time.monotonic()
            watcher = asyncio.create_task(watch_loop())
            for seat in SEATS:
                await node.send(seat, "comment")
            while len(answered) < len(SEATS):
                samples.append(await asyncio.to_thread(usage))
                assert all(map(node.fleet.owner_of, SEATS))
                await asyncio.sleep(0.5)
            took_s = time.monotonic() - began
            watcher.cancel()
            after = {lease.resource: lease.epoch for lease in await node.parts.leases.list()}
            assert leases.items() <= after.items()
        servers, peak_mb = map(max, zip(*samples, strict=True))
        print(
            f"{took_s:.1f} s, {len(starts(tmp_path))} starts, at most {servers} servers, "
            f"{idle_mb} MB before and {peak_mb} MB at most, longest stall {max(stalls):.2f} s"
        )
        assert servers <= 32

    asyncio.run(main())
    assert sorted((tmp_path / "comments").read_text().split()) == sorted(SEATS * 3)
    assert not any(map(alive, starts(tmp_path)))
