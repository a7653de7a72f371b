"""Three data nodes with tracker and pages on three servers, and calls to their HTTP API."""

import asyncio
import json
import re
from collections import Counter
from pathlib import Path
from typing import Any

from tests.chaos.fleet import Fleet
from tests.chaos.processes import NodeProcess, until
from tests.chaos.snapshots import copy_stores, replace_stores
from tests.chaos.upgrade import upgrade

LOGS = ("tracker", "pages")
PEOPLE = tuple(f"p{n}" for n in range(1, 7))
TTL_S = 6.0
MIN_AGE_S = 5.0
PATIENCE_S = 8.0
STALLED = 75

COMPANY = """\
name: Company X
project: ENG
space: eng
handler: {python: "chaos_handler:work", timeout_s: 60}
roles:
"""

PLANTS = {
    "no-barrier": """
from crewlet.storage.statelog.copy.appender import Appender

async def _no_barrier(self):
    return (0, 0)

Appender.barrier = _no_barrier
""",
    "no-ledger": """
from crewlet.storage.statelog.copy import replica

async def _write(self, command, args, *, by, real=replica.Replica.write, **_):
    return await real(self, command, args, by=by)

replica.Replica.write = _write
""",
}
"""Faults that the nodes import with their handler, to show that the checks can fail."""

_LISTENER = re.compile(rb"^dashboard +http://127\.0\.0\.1:(\d+)", re.MULTILINE)


class NotSent(Exception):
    """The request did not reach the node."""


class LogFleet(Fleet):
    """Restarts each node that is not in `held_down`. `exits` counts the codes of their own ends."""

    def __init__(self, folder: Path, *, networks: bool, plant: str = "") -> None:
        super().__init__(folder, seats=3, servers=3, networks=networks)
        self.keys = ""
        """Further lines of the company file. Set them before the block is entered."""
        self.tokens: dict[str, str] = {}
        self.held_down: set[str] = set()
        self.exits: Counter[int] = Counter()
        self._plant = PLANTS[plant] if plant else ""
        self._ports: dict[str, int] = {}
        self._tailed: list[int] = []
        self._restarts: asyncio.Task[None] | None = None

    def _write_company(self) -> Path:
        self.folder.mkdir(parents=True, exist_ok=True)
        handler = (Path(__file__).parent / "handler.py").read_text()
        (self.folder / "chaos_handler.py").write_text(handler + self._plant)
        roles = [f"  - {{name: {seat}}}\n" for seat in self.seats]
        roles += [f"  - {{name: {person}, kind: human}}\n" for person in PEOPLE]
        path = self.folder / "company.yaml"
        path.write_text(COMPANY + "".join(roles) + self.keys)
        return path

    async def boot(self) -> None:
        for node in self.nodes:
            node.quiet = False  # the port of its API is in its output
            node.configure(
                replicas=3,
                roles="data, ingress, seats, workers",
                lease=f"{{ttl_s: {TTL_S}, renew_s: 1.5, margin_s: 1}}",
                more=f"retention: {{min_age_days: {MIN_AGE_S / 86_400:.8f}}}\n",
            )
            node.start()
        self._restarts = asyncio.create_task(self._restart_forever())
        await until(lambda: all(map(self.port, self.nodes)), 120, "the nodes listen")
        for person in PEOPLE:
            rows = await self.verb(self.nodes[0], "token.create", name=person, role="operator")
            self.tokens[person] = rows[0]["token"]

    async def close(self) -> None:
        if self._restarts is not None:
            self._restarts.cancel()
        await super().close()

    async def _restart_forever(self) -> None:
        while True:
            await asyncio.sleep(0.5)
            for node in self.nodes:
                if node.name not in self.held_down and not node.running:
                    self.exits[node.lives[-1].code or 0] += 1
                    node.start()

    async def upgrade(self) -> None:
        self.held_down = {node.name for node in self.nodes}
        await upgrade(self.nodes)
        self.held_down = set()

    async def take_down(self, node: NodeProcess) -> None:
        self.held_down.add(node.name)
        await node.end()

    async def bring_up(self, node: NodeProcess) -> None:
        node.start()
        self.held_down.discard(node.name)
        await until(lambda: self.port(node), 120, f"{node.name} listens again")

    # -- calls ------------------------------------------------------------------------

    def port(self, node: NodeProcess) -> int:
        """The port that the node's running process has announced; 0 if there is none."""
        if not node.running:
            return 0
        life = node.lives[-1]
        if life.incarnation not in self._ports:
            with node.log.open("rb") as log:
                log.seek(life.log_from)
                if found := _LISTENER.search(log.read()):
                    self._ports[life.incarnation] = int(found[1])
        return self._ports.get(life.incarnation, 0)

    async def http(
        self, node: NodeProcess, person: str, line: str, body: Any = None, if_match: int = 0
    ) -> tuple[int, dict[str, Any]]:
        """Send `METHOD PATH`. The status is 0 if no answer came. Raises NotSent."""
        if not (port := self.port(node)):
            raise NotSent
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            raise NotSent from None
        data = b"" if body is None else json.dumps(body).encode()
        head = (
            f"{line} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n"
            f"Authorization: Bearer {self.tokens[person]}\r\n"
            f"Content-Type: application/json\r\nContent-Length: {len(data)}\r\n"
        ) + (f'If-Match: "{if_match}"\r\n' if if_match else "")
        try:
            writer.write(f"{head}\r\n".encode() + data)
            async with asyncio.timeout(PATIENCE_S):
                status, _, text = (await reader.read()).partition(b"\r\n\r\n")
            return int(status.split()[1]), json.loads(text)
        except OSError, TimeoutError, ValueError, IndexError:
            return 0, {}
        finally:
            writer.close()

    async def verb(self, node: NodeProcess, verb: str, /, **args: object) -> list[dict[str, Any]]:
        """Call a verb on the node's socket until it succeeds."""
        async with asyncio.timeout(120):
            while (rows := await node.call(verb, patience_s=25, **args)) is None:
                await asyncio.sleep(1)
        return rows

    async def retention(self, node: NodeProcess) -> dict[str, dict[str, Any]]:
        """`crewlet retention status` by log, with `nodes` by name. Waits for a whole answer."""
        async with asyncio.timeout(120):
            while True:
                rows = await self.verb(node, "retention.status")
                if all(row["first"] is not None and not row["error"] for row in rows):
                    break
                await asyncio.sleep(1)
        return {r["log"]: r | {"nodes": {n["node"]: n for n in r["nodes"]}} for r in rows}

    # -- the servers' files -----------------------------------------------------------

    async def copy_broker(self) -> None:
        self._tailed = [tail.last for tail in self._tails]
        await copy_stores(self.servers)

    async def restore_broker(self) -> None:
        for tail, last in zip(self._tails, self._tailed, strict=True):
            await tail.stop()
            tail.last = last
        await replace_stores(self.servers)
        for tail in self._tails:
            tail.start()
