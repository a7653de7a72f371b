"""A fleet under observation: servers, a link and a process for each node, and stream readers."""

import asyncio
import json
import random
import shutil
import time
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Self

import nats
from nats.aio.client import Client
from nats.errors import Error as NatsError

from actors.ports import BrokerError
from actors.system import SystemClock
from crewlet import topics
from crewlet.broker import JetStreamBroker
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.errors import CrewletError
from crewlet.events import Event, Trace, types
from crewlet.queue import Publisher
from tests.chaos.checks import Completed, LeaseRow, Recorded, Turn, ledger_key, turns_of
from tests.chaos.link import Link
from tests.chaos.namespaces import Namespaces
from tests.chaos.processes import NodeProcess, until
from tests.chaos.servers import Server, make_servers
from tests.chaos.tail import Heard, Tail, events_in
from tests.chaos.upgrade import begin_on

LOG = "KV_crewlet_ownership"
STREAMS = (names.AGENT, names.ATTEMPTS, "CREWLET_EVENTS", "CREWLET_DLQ", LOG)
NODE_ROWS = "$KV.crewlet_ownership.leases.node."
SEAT_ROWS = "$KV.crewlet_ownership.leases.seat."
LEDGER_ROWS = "$KV.crewlet_ownership.ledger."
FENCES = "$KV.crewlet_ownership.fences."
EXPECT = "Nats-Expected-Last-Subject-Sequence"

TTL_S = 3.0

STEADY_TTL_S = 12.0
STEADY = f"{{ttl_s: {STEADY_TTL_S}, renew_s: 1, margin_s: 0.5}}"
"""A lease for tests in which none may expire: it outlasts the stalls of a busy machine."""

COMPANY = """\
name: Company X
handler: {python: "chaos_recorder:work", timeout_s: 60}
notification_coalesce_window_seconds: %(window)s
units:
  - name: unit
    lead: boss
    roles:
      - {name: Boss, handle: boss, kind: human}
"""


class Fleet:
    """Inside `async with Fleet(...)` the servers run and the nodes can be started.

    `left` maps each owner that began to drain or ended its session to that position in the log.
    """

    def __init__(
        self,
        folder: Path,
        *,
        nodes: int = 3,
        seats: int = 9,
        servers: int = 1,
        networks: bool = False,
        disks: bool = False,
        window_s: float = 0.0,
        more: str = "",
        lease: str = "",
    ) -> None:
        self.folder = folder
        self.seats = [f"s{n:02}" for n in range(seats)]
        self.networks = Namespaces(servers) if networks else None
        self.servers = make_servers(folder / "servers", servers, self.networks)
        targets = [(server.host, server.port) for server in self.servers]
        self.links = [Link(targets) for _ in range(nodes)]
        self.release = ""
        """The commit on which the fleet begins. Set it before the block is entered."""
        self.nodes: list[NodeProcess] = []
        self.recorded = Recorded()
        self._disks = disks
        self._names = [f"n{n + 1}" for n in range(nodes)]
        self._window_s = window_s
        self._more = more
        self._lease = lease
        self._fences: dict[str, int] = {}
        self._done: set[str] = set()
        self.sent_wall: dict[str, float] = {}
        self.left: dict[str, int] = {}
        self._tails: list[Tail] = []

    # -- life -------------------------------------------------------------------------

    async def __aenter__(self) -> Self:
        try:
            await self._open()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, error: object, *_: object) -> None:
        await self.close()
        if error is None:
            # A node refills a file that it has set aside, so no other check notices the damage.
            broken = [line for node in self.nodes for line in node.logged("record_broken")]
            assert not broken, f"no fault damages a history, but a node has logged: {broken[:5]}"

    async def _open(self) -> None:
        company = self._write_company()
        if self.networks is not None:
            self.networks.open()
        for server in self.servers if self._disks else ():
            server.on_a_small_disk()
        await asyncio.gather(*(server.start() for server in self.servers))
        for link, name in zip(self.links, self._names, strict=True):
            await link.start()
            node = NodeProcess(name, self.folder / name, company, link.urls)
            node.configure(replicas=len(self.servers), more=self._more, lease=self._lease)
            self.nodes.append(node)
        urls = [server.url for server in self.servers]
        if self.release:
            await begin_on(self.release, self.folder / "release", self.nodes, urls)
        self.broker = JetStreamBroker(
            Address(tuple(urls), name="chaos"), replicas=len(self.servers)
        )
        async with asyncio.timeout(60):
            while True:  # a cluster needs time to elect a leader
                try:
                    await self.broker.start()
                    break
                except BrokerError:
                    await asyncio.sleep(0.5)
        self.queue = Publisher(self.broker, node_id="chaos", clock=SystemClock())
        self.client: Client = await nats.connect(
            urls, max_reconnect_attempts=-1, reconnect_time_wait=0.2, error_cb=_ignore
        )
        self._tails = [
            Tail(self.client, LOG, "$KV.crewlet_ownership.>", self._on_row),
            Tail(self.client, "CREWLET_EVENTS", topics.ALL, self._on_events),
            Tail(self.client, "CREWLET_DLQ", topics.DEAD_LETTERS, self._on_dead),
        ]
        for tail in self._tails:
            tail.start()

    def _write_company(self) -> Path:
        self.folder.mkdir(parents=True, exist_ok=True)
        shutil.copy(Path(__file__).parent / "recorder.py", self.folder / "chaos_recorder.py")
        path = self.folder / "company.yaml"
        path.write_text(self.company_text())
        return path

    def company_text(self, number: int = 0) -> str:
        """The company file after its `number`-th change."""
        roles = "".join(f"      - {{name: {s.upper()}, handle: {s}}}\n" for s in self.seats)
        window_s = self._window_s + number / 1000
        return COMPANY % {"window": window_s} + roles

    async def revisions(self) -> dict[str, int]:
        """The revision that each serving node uses."""
        rows = await self.nodes[0].call("node.ls") or []
        return {row["id"]: row["revision"] or 0 for row in rows if row["state"] == "serving"}

    async def close(self) -> None:
        for node in self.nodes:
            await node.end()
        for tail in self._tails:
            await tail.stop()
        if hasattr(self, "client"):
            await self.client.close()
        if hasattr(self, "broker"):
            await self.broker.stop()
        for link in self.links:
            await link.stop()
        for server in self.servers:
            server.thaw()
            await server.kill()
            if server.disk is not None:
                server.disk.unmount()
        if self.networks is not None:
            self.networks.close()

    async def boot(self, failpoint: str = "") -> None:
        """Start all nodes and wait until they share the seats."""
        for node in self.nodes:
            node.start(failpoint)
        for node in self.nodes:
            await node.up()
        await until(self.settled, 30, "every seat has an owner")

    def settled(self) -> bool:
        """Whether every seat has an owner and the shares are even."""
        return "" not in self.owners().values() and self.even()

    def even(self) -> bool:
        """Whether the seat counts of the running nodes differ by at most one."""
        shares = Counter(owner for owner in self.owners().values() if owner)
        counts = [shares[node.name] for node in self.nodes if node.running]
        return max(counts) - min(counts) <= 1

    def owners(self) -> dict[str, str]:
        """The owner of each seat by its latest lease row; empty for a free seat."""
        owners = dict.fromkeys(self.seats, "")
        for row in self.recorded.seat_rows:
            owners[row.seat] = "" if row.released else row.node
        return owners

    async def leader(self, stream: str = LOG) -> Server | None:
        """The leader of a stream, by default that of the leases; None while it has none."""
        try:
            info = await self.client.jetstream(timeout=3).stream_info(stream)
        except NatsError, TimeoutError:
            return None
        name = info.cluster.leader if info.cluster else ""
        return next((server for server in self.servers if server.name == name), None)

    async def behind(self) -> list[str]:
        """Replicas of streams that are not known to be up to date."""
        try:
            js = self.client.jetstream(timeout=3)
            streams = [await js.stream_info(name) for name in STREAMS]
        except (NatsError, TimeoutError) as error:
            return [repr(error)]
        return [late for info in streams for late in _replicas(info.config.name, info.cluster)]

    async def stored(self) -> dict[str, int]:
        """Number of messages that the seats' stream stores, for each mailbox that has any."""
        js = self.client.jetstream(timeout=5)
        info = await js.stream_info(names.AGENT, subjects_filter="crewlet.agent.>")
        return info.state.subjects or {}

    async def undeleted(self, within_s: float) -> dict[str, int]:
        """Wait until the owners have deleted all messages; returns what is still stored."""
        deadline = time.monotonic() + within_s
        while True:
            try:
                left = await self.stored()
            except (NatsError, TimeoutError) as error:
                left = {repr(error): 0}
            if not left or time.monotonic() > deadline:
                return left
            await asyncio.sleep(0.2)

    def node(self, name: str) -> NodeProcess:
        return next(node for node in self.nodes if node.name == name)

    # -- messages ---------------------------------------------------------------------

    async def send(self, seat: str, key: str, ms: float | str, *, conversation: str = "") -> None:
        """Publish a message with id `key`. It counts as sent once the broker acknowledges it."""
        event = Event.new(
            types.TASK_ASSIGNED,
            id=key,
            at=datetime.now(UTC),
            trace=Trace.root(),
            payload={"recipient_handle": seat},
            body=_task(seat, f"{key} {ms}", conversation),
        )
        async with asyncio.timeout(110):  # within the broker's duplicate window
            while True:
                try:
                    await self.queue.publish(topics.inbox(seat), event, within_s=20)
                    break
                except BrokerError, CrewletError:
                    await asyncio.sleep(0.2)
        self.recorded.sent[ledger_key(seat, key)] = key
        self.sent_wall[key] = time.time()

    @property
    def outstanding(self) -> int:
        """Number of sent messages that are not yet seen as completed or dead."""
        return len(self.recorded.sent) - len(self._done)

    def waits_for(self) -> list[str]:
        done = self._done
        return [key for key in self.recorded.sent.values() if key not in done]

    async def worked(self, within_s: float) -> bool:
        """Wait until all sent messages are completed or dead; False on timeout."""
        deadline = time.monotonic() + within_s
        while self.waits_for():
            if time.monotonic() > deadline:
                return False
            await asyncio.sleep(0.2)
        await asyncio.sleep(2.5)  # leaves time for a duplicate of the last messages to appear
        return True

    # -- what is heard ----------------------------------------------------------------

    def _on_row(self, heard: Heard) -> None:
        if heard.subject.startswith(SEAT_ROWS):
            row = json.loads(heard.body)
            self.recorded.seat_rows.append(
                LeaseRow(
                    seat=heard.subject.removeprefix(SEAT_ROWS),
                    sequence=heard.sequence,
                    epoch=row["epoch"],
                    node=row["node"],
                    owner=row["owner"],
                    released=row["released"],
                    wall=heard.at.timestamp(),
                )
            )
        elif heard.subject.startswith(NODE_ROWS):
            row = json.loads(heard.body)
            if row["about"].get("leaving") or row["released"]:
                self.left.setdefault(row["owner"], heard.sequence)
        elif heard.subject.startswith(FENCES):
            self._fences[heard.headers["Nats-Batch-Id"]] = int(heard.headers[EXPECT])
        elif heard.subject.startswith(LEDGER_ROWS):
            self._on_ledger(heard)

    def _on_ledger(self, heard: Heard) -> None:
        row = json.loads(heard.body)
        batch = heard.headers.get("Nats-Batch-Id", "")
        fence = self._fences.get(batch, 0) if batch else int(heard.headers.get(EXPECT, 0))
        key = heard.subject.removeprefix(LEDGER_ROWS)
        self.recorded.completed.append(
            Completed(key, heard.sequence, fence, row["node"], row["turn_id"])
        )
        self._done.add(row["event_id"])

    def _on_events(self, heard: Heard) -> None:
        for body in events_in(heard):
            if body["type"] == types.AGENT_TURN_COMPLETED and body["outcome"] == "ack":
                self.recorded.worked.update(body["triggers"])

    def _on_dead(self, heard: Heard) -> None:
        key = heard.headers["Crewlet-Message-Id"]
        self.recorded.dead[key] += 1
        self._done.add(key)

    # -- what was recorded ------------------------------------------------------------

    def turns(self) -> list[Turn]:
        """The turns of all nodes, ordered by start."""
        found: list[Turn] = []
        for node in self.nodes:
            died = {life.incarnation: life.ended for life in node.lives if life.ended}
            found += turns_of(node.lines(), died)
        return sorted(found, key=lambda turn: turn.began)


def _replicas(stream: str, cluster: Any) -> list[str]:
    if cluster is None or not cluster.leader:
        return [f"{stream} has no leader"]
    return [f"{stream} on {p.name}" for p in cluster.replicas if not p.current or p.offline]


def _task(seat: str, text: str, conversation: str) -> dict[str, Any]:
    body = {"handle": seat, "text": text}
    if conversation:
        body |= {"partition_key": conversation, "conversation_identity": conversation}
    return body


async def _ignore(_: Exception) -> None:
    """Ignore a connection error: the run causes them on purpose."""


def draw_ms(rng: random.Random) -> int:
    """Draw a turn's duration in ms: mostly short, sometimes long enough for a fault to hit it."""
    return rng.randrange(200, 1500) if rng.random() < 0.02 else rng.randrange(0, 30)
