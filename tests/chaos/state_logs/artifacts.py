"""`python -m tests.chaos.state_logs.artifacts`: artifacts and stores on three real nodes.

The faults of servers hit the leaders of both logs and of the blobs."""

import argparse
import asyncio
import signal
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from types import SimpleNamespace

from crewlet import logs
from crewlet.broker.blobs import STREAM as BLOBS
from crewlet.storage.statelog.position import Position
from tests.chaos.namespaces import Namespaces
from tests.chaos.processes import until
from tests.chaos.state_logs import copies
from tests.chaos.state_logs.faults import OF_NODES, Faults
from tests.chaos.state_logs.fleet import TTL_S
from tests.chaos.state_logs.identity import IdentityFleet
from tests.chaos.state_logs.run import _crashes
from tests.chaos.state_logs.seen import Seen
from tests.features.artifacts.workload import LOGS, Workload

COMPANY = "name: Company A\nartifacts: true\nhandler: {command: [cat]}\nroles: [{name: Dev}]\n"
STREAMS = (BLOBS, *(f"CREWLET_{log.upper()}_LOG" for log in LOGS))
CALLERS = 4


class AnyLeader:
    """What `Faults` asks for the stream whose leader it hits."""

    def __init__(self, rng):
        self._rng = rng

    def __getitem__(self, log):
        return Position(self._rng.choice(STREAMS), 0, 0)


def agree(fleet):
    for log in LOGS:
        files = {node.name: node.data / "state" / f"{log}.db" for node in fleet.nodes}
        found = copies._digests(files).values()
        if not any(len(each) == len(files) and len(set(each.values())) == 1 for each in found):
            return False
    return True


async def play(folder, *, minutes, seed, say=lambda _: None):
    """Inject each kind of fault at least once. Return the counts; a violation raises."""
    seen, rng, ended = Seen(), Random(seed), asyncio.Event()
    fleet = IdentityFleet(folder, networks=Namespaces.possible(), company=COMPANY, seed=seed)

    async def call(verb, args):
        return await fleet.call(verb, **args)

    work = Workload(call, rng, lambda: datetime.now(UTC), large=3 * 2**19)

    async def caller():
        while not ended.is_set():
            await work.step()

    async def trouble_nodes(faults, end):
        while time.monotonic() < end or not seen.faults["lost files"]:
            for kind in rng.sample(OF_NODES, len(OF_NODES)):
                await faults._node_fault(kind, rng.randrange(3), rng.uniform(0.2, 1.6) * TTL_S)
                await asyncio.sleep(rng.uniform(1, 4))
            await fleet.take_down(node := rng.choice(fleet.nodes))
            for path in (node.data / "state").glob("artifact*.db*"):
                path.unlink()
            await fleet.bring_up(node)
            faults._note("lost files", node.name)

    async with fleet:
        await fleet.boot()
        await work.start()
        clients = SimpleNamespace(
            seen=seen, latest=AnyLeader(rng), burst=lambda _: asyncio.sleep(0)
        )
        faults = Faults(fleet, clients, seed, say)
        async with asyncio.TaskGroup() as group:
            for _ in range(CALLERS):
                group.create_task(caller())
            nodes = group.create_task(trouble_nodes(faults, time.monotonic() + 60 * minutes))
            await faults._trouble_servers(nodes.done)
            ended.set()
        await work.verify()
        await until(lambda: agree(fleet), 60, "all copies have the same rows")
        assert _crashes(fleet) == []
    return {**seen.faults, **dict(sorted(work.counts.items()))}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--minutes", type=float, default=2, help="longer if a fault is missing")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the nodes' logs here")
    args = parser.parse_args()
    logs.configure(debug=False)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the nodes must end with the run
    with tempfile.TemporaryDirectory(prefix="chaos-") as folder:
        where = (args.keep or Path(folder)).absolute()
        counts = asyncio.run(play(where, minutes=args.minutes, seed=args.seed, say=print))
    print(*(f"{name:<34}{number:>7,}" for name, number in counts.items()), sep="\n")
    print("no violations")


if __name__ == "__main__":
    main()
