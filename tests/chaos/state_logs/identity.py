"""`python -m tests.chaos.state_logs.identity`: people on three real nodes, under faults.

It has a fleet of its own: with `iam: true`, a refusal of the identity log would hide those of the
tracker and the pages from their clients."""

import argparse
import asyncio
import signal
import sys
import tempfile
import time
from collections import defaultdict
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from types import SimpleNamespace

from actors.admin import CallFailed, NoAnswer, NotRunning
from crewlet import logs
from crewlet.features.people.identity.directory import STREAM
from crewlet.storage.statelog.position import Position
from tests.chaos.namespaces import Namespaces
from tests.chaos.processes import until
from tests.chaos.state_logs import copies
from tests.chaos.state_logs.faults import OF_NODES, Faults
from tests.chaos.state_logs.fleet import TTL_S, LogFleet, NotSent
from tests.chaos.state_logs.run import _crashes
from tests.chaos.state_logs.seen import Seen
from tests.features.people.identity.workload import COMPANY, Workload
from tests.released import any_node


class IdentityFleet(LogFleet):
    """`more` has further lines of each node's file, by the node's number."""

    def __init__(self, folder, *, networks=False, company=COMPANY, more=None, seed=0):
        self._text, self._lines, self.rng = company, more or {}, Random(seed)
        super().__init__(folder, networks=networks)

    def _write_company(self):
        self.folder.mkdir(parents=True, exist_ok=True)
        (path := self.folder / "company.yaml").write_text(self._text)
        return path

    async def boot(self):
        for number, node in enumerate(self.nodes):
            node.quiet = False  # the port of its API is in its output
            lease, more = (
                f"{{ttl_s: {TTL_S}, renew_s: 1.5, margin_s: 1}}",
                self._lines.get(number, ""),
            )
            node.configure(
                replicas=3, roles="data, ingress, seats, workers", lease=lease, more=more
            )
            node.start()
        self._restarts = asyncio.create_task(self._restart_forever())
        await until(lambda: all(map(self.port, self.nodes)), 180, "the nodes listen")

    async def call(self, verb, /, **args):
        data = self.rng.choice(self.nodes).data
        try:
            return await asyncio.to_thread(any_node.call, data, verb, args)
        except CallFailed as failed:
            return failed.failure.code
        except NotRunning, NoAnswer, OSError:
            return None

    async def status(self, secret, line, body=None, node=None):
        self.tokens[secret] = secret
        try:
            return (await self.http(node or self.rng.choice(self.nodes), secret, line, body))[0]
        except NotSent:
            return 0

    def agree(self):
        files = {node.name: node.data / "state" / "iam.db" for node in self.nodes}
        found = copies._digests(files).values()
        return any(len(each) == len(files) and len(set(each.values())) == 1 for each in found)


async def play(folder, *, minutes, seed, say=lambda _: None):
    """Inject each kind of fault at least once. Return the counts and the violations."""
    seen, rng = Seen(), Random(seed)
    async with IdentityFleet(folder, networks=Namespaces.possible(), seed=seed) as fleet:
        await fleet.boot()
        work = Workload(fleet, rng, lambda: datetime.now(UTC))
        await work.start()
        # The workload always writes, and a server's fault aims at the leader of this log.
        latest = defaultdict(lambda: Position(STREAM, 0, 0))
        clients = SimpleNamespace(seen=seen, latest=latest, burst=lambda _: asyncio.sleep(0))
        faults, end = Faults(fleet, clients, seed, say), time.monotonic() + 60 * minutes

        async def trouble_nodes():
            while time.monotonic() < end or not seen.faults["lost file"]:
                for kind in rng.sample(OF_NODES, len(OF_NODES)):
                    await faults._node_fault(kind, rng.randrange(3), rng.uniform(0.2, 1.6) * TTL_S)
                    await asyncio.sleep(rng.uniform(1, 4))
                await fleet.take_down(node := rng.choice(fleet.nodes))
                for path in (node.data / "state").glob("iam.db*"):
                    path.unlink()
                await fleet.bring_up(node)
                faults._note("lost file", f"iam of {node.name}")

        async with asyncio.TaskGroup() as group:
            group.create_task(work.run())
            nodes = group.create_task(trouble_nodes())
            await faults._trouble_servers(nodes.done)
            work.ending = True
        await until(fleet.agree, 60, "all copies have the same rows")
        few = [name for name in ("valid token: 200", "ended token: 401") if work.counts[name] < 10]
        violations = [*work.violations, *_crashes(fleet), *(f"too few: {name}" for name in few)]
    return {**seen.faults, **dict(sorted(work.counts.items()))}, violations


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
        counts, found = asyncio.run(play(where, minutes=args.minutes, seed=args.seed, say=print))
    print(*(f"{name:<34}{number:>7,}" for name, number in counts.items()), sep="\n")
    print(*(f"FAILED: {text}" for text in found[:10]) if found else ["no violations"], sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
