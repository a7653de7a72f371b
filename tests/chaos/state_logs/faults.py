"""The faults of a run. One node and one server are in trouble at a time."""

import asyncio
import random
import signal
import time
from collections.abc import Awaitable, Callable
from typing import Any

from crewlet.storage.statelog.position import Position
from tests.chaos.processes import NodeProcess, until
from tests.chaos.state_logs.checks import completed_turns
from tests.chaos.state_logs.clients import LEVELS, Clients
from tests.chaos.state_logs.copies import read_turns
from tests.chaos.state_logs.fleet import LOGS, TTL_S, LogFleet
from tests.chaos.state_logs.seen import Seen, offset_of

OF_NODES = ("node kill", "node stop", "link cut", "link silent", "link deaf", "link mute")
OF_SERVERS = ("server kill", "server stop", "server cut")
ONCE = ("return after a trim", "lost file", "restored broker")

WAIT_S = 240.0


class Faults:
    def __init__(
        self, fleet: LogFleet, clients: Clients, seed: int, say: Callable[[str], None]
    ) -> None:
        self._fleet, self._clients, self._say = fleet, clients, say
        self._seen: Seen = clients.seen
        self._nodes_rng = random.Random(f"{seed} nodes")
        self._servers_rng = random.Random(f"{seed} servers")
        self._of_servers = OF_SERVERS if fleet.networks else OF_SERVERS[:2]
        self.kinds = (*OF_NODES, *self._of_servers, *ONCE)

    async def play(self, until_s: float) -> None:
        """Inject each kind once, go on until the monotonic time `until_s`, then restore."""
        nodes = asyncio.create_task(self._trouble_nodes(until_s))
        servers = asyncio.create_task(self._trouble_servers(nodes.done))
        try:
            await asyncio.gather(nodes, servers)
        finally:
            nodes.cancel()
            servers.cancel()
        await self._restore()

    def _note(self, kind: str, victim: str) -> None:
        self._seen.faults[kind] += 1
        self._say(f"{kind}: {victim}")

    # -- nodes ------------------------------------------------------------------------

    async def _trouble_nodes(self, until_s: float) -> None:
        rng, deck, absences = self._nodes_rng, [], 0
        await self._absence(rng.choice(self._fleet.nodes))
        while time.monotonic() < until_s or not all(self._seen.faults[k] for k in OF_NODES):
            if not deck:
                deck = rng.sample(OF_NODES, len(OF_NODES))
                await self._lose_file(rng.choice(self._fleet.nodes))
                if (absences := absences + 1) % 3 == 0 and time.monotonic() < until_s - 120:
                    await self._absence(rng.choice(self._fleet.nodes))
            number, length_s = rng.randrange(3), rng.uniform(0.2, 1.6) * TTL_S
            await self._node_fault(deck.pop(), number, length_s)
            await asyncio.sleep(rng.uniform(1, 5))

    async def _node_fault(self, kind: str, number: int, length_s: float) -> None:
        fleet, node = self._fleet, self._fleet.nodes[number]
        await until(lambda: fleet.port(node), WAIT_S, f"{node.name} listens")
        self._note(kind, node.name)
        await self._clients.burst(self._nodes_rng)
        if kind == "node kill":
            await fleet.take_down(node)
            await asyncio.sleep(length_s)
            await fleet.bring_up(node)
        elif kind == "node stop":
            node.signal(signal.SIGSTOP)
            await asyncio.sleep(length_s)
            node.signal(signal.SIGCONT)
        else:
            mode: Any = kind.split()[1]
            fleet.links[number].set(mode)
            await asyncio.sleep(length_s)
            fleet.links[number].set("open")

    async def _absence(self, node: NodeProcess) -> None:
        """Keep a node away, evicted, until the trim has removed records that it needs."""
        fleet = self._fleet
        other = next(one for one in fleet.nodes if one is not node)
        await self._all_follow()
        self._say(f"{node.name} stays away until a trim")
        await fleet.take_down(node)
        await fleet.verb(other, "retention.evict", node=node.name, force=True)
        left_at = {log: position.seq for log, position in self._clients.latest.items()}

        async def trimmed() -> bool:
            status = await fleet.retention(other)
            return all(status[log]["first"] > left_at[log] + 20 for log in LOGS)

        await _slowly(trimmed, "the trim passes the evicted node")
        await fleet.verb(other, "retention.readmit", node=node.name)
        await self._adopts(node)
        self._note("return after a trim", node.name)

    async def _lose_file(self, node: NodeProcess) -> None:
        log = self._nodes_rng.choice(LOGS)
        await self._fleet.take_down(node)
        for path in (node.data / "state").glob(f"{log}.db*"):
            path.unlink()
        await self._adopts(node)
        self._note("lost file", f"{log} of {node.name}")

    async def _adopts(self, node: NodeProcess) -> None:
        """Start a node that lacks trimmed records. Only an adoption takes its copy past them."""
        await self._fleet.bring_up(node)

        async def adopted() -> bool:
            for status in (await self._fleet.retention(node)).values():
                own = status["nodes"][node.name]
                if own["state"] != "ok" or own["position"]["seq"] < status["first"]:
                    return False
            return True

        await _slowly(adopted, f"{node.name} adopts a copy")

    # -- servers ----------------------------------------------------------------------

    async def _trouble_servers(self, over: Callable[[], bool]) -> None:
        rng, fleet, deck = self._servers_rng, self._fleet, []
        while True:
            await asyncio.sleep(rng.uniform(8, 16))
            if over() and all(self._seen.faults[kind] for kind in self._of_servers):
                return
            deck = deck or rng.sample(self._of_servers, len(self._of_servers))
            kind, length_s = deck.pop(), rng.uniform(2, 10)
            stream = self._clients.latest[rng.choice(LOGS)].stream
            leader = await fleet.leader(stream)
            server = leader or rng.choice(fleet.servers)
            self._note(kind, f"{server.name}, the leader of {stream}" if leader else server.name)
            await self._clients.burst(rng)
            if kind == "server kill":
                await server.kill()
                await asyncio.sleep(length_s)
                await server.start()
            elif kind == "server stop":
                server.freeze()
                await asyncio.sleep(length_s)
                server.thaw()
            else:
                assert fleet.networks is not None
                fleet.networks.cut(fleet.servers.index(server), off=True)
                await asyncio.sleep(length_s)
                fleet.networks.cut(fleet.servers.index(server), off=False)

    # -- the restored broker ----------------------------------------------------------

    async def _restore(self) -> None:
        """Two nodes run through the restore. The third is down from before the copy until after
        the restore, so its copy fits the restored log.

        No wake is under way at the copy or the restore, which would repeat or lose it."""
        fleet, clients = self._fleet, self._clients
        *running, absent = self._nodes_rng.sample(fleet.nodes, 3)
        await self._all_follow()
        await self.await_wakes()
        await fleet.take_down(absent)
        await fleet.copy_broker()
        self._say(f"the broker is copied, and {absent.name} stays away")
        clients.assigning = True
        await self._writes_go_on()
        await self.await_wakes()
        await fleet.restore_broker()
        self._note("restored broker", "all servers")
        await self._in_state(running, "wrong_stream")
        before = self._seen.answers["write log_truncated"]
        await fleet.bring_up(absent)
        await self._read_everywhere()
        await until(
            lambda: self._seen.answers["write log_truncated"] > before, WAIT_S, "log_truncated"
        )
        await self._in_state(running, "wrong_stream")
        for log in LOGS:
            await self._re_anchor(log, running)
        await self._all_follow()
        clients.assigning = True
        await self._writes_go_on()

    async def _read_everywhere(self) -> None:
        """The clients may all be waiting to settle a write, so reads are made here too."""
        reader = self._clients.all[0]
        for node in self._fleet.nodes:
            for key in self._clients.paths:
                await asyncio.gather(*(reader.read(key, level, node) for level in LEVELS[1:]))
            await reader.step()

    async def _re_anchor(self, log: str, candidates: list[NodeProcess]) -> None:
        """Keep the copy with the highest position, as the guide advises."""
        fleet = self._fleet
        rows = (await fleet.retention(candidates[0]))[log]["nodes"]
        node = max(candidates, key=lambda one: offset_of(rows[one.name]["position"]))
        [plan] = await fleet.verb(node, "retention.plan", log=log)
        agreed = {"keeps": plan["keeps"], "records": plan["records"]}
        await fleet.verb(node, "retention.re-anchor", log=log, **agreed)
        kept = Position(**plan["keeps"])
        self._say(f"{node.name} re-anchored at {kept} and gave up {plan['records']} records")

    # -- waits ------------------------------------------------------------------------

    async def await_wakes(self) -> None:
        """Stop assigning, and wait until each assignment has a completed turn."""
        self._clients.assigning = False
        deadline = time.monotonic() + WAIT_S / 2
        while time.monotonic() < deadline:  # the checks name the wakes that are missing
            await asyncio.sleep(0.5)
            read_turns(self._fleet, self._seen)
            turns = completed_turns(self._seen)
            writes = [write for write in self._seen.writes if write.kind == "assign"]
            if all(turns[w.offsets[0]] if w.offsets else w.outcome == "no_effect" for w in writes):
                return

    async def _writes_go_on(self) -> None:
        for log in LOGS:
            for _ in range(10):
                await self._next_write(log)

    async def _next_write(self, log: str) -> None:
        before = self._clients.latest[log]
        await until(lambda: self._clients.latest[log] > before, WAIT_S, f"a write to {log}")

    async def _all_follow(self) -> None:
        await self._in_state(self._fleet.nodes, "ok")

    async def _in_state(self, nodes: list[NodeProcess], state: str) -> None:
        """Wait until each of the nodes reports this state of its own copies."""

        async def reached() -> bool:
            for node in nodes:
                status = await self._fleet.retention(node)
                rows = [status[log]["nodes"].get(node.name, {}) for log in LOGS]
                if any(row.get("state") != state for row in rows):
                    return False
            return True

        await _slowly(reached, f"{', '.join(node.name for node in nodes)} report {state}")


async def _slowly(what: Callable[[], Awaitable[bool]], why: str) -> None:
    deadline = time.monotonic() + WAIT_S
    while not await what():
        assert time.monotonic() < deadline, f"not within {WAIT_S:g} s: {why}"
        await asyncio.sleep(1)
