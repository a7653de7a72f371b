"""The CPU time and the broker's reads of each call, among 1,000 finished turns and among 100,000.

It calls each verb that only reads and whose arguments it can fill, on the socket, as the commands
and clients do. It also calls the methods of `Node` about tasks. The turns are those of `history`,
with the rows that a task with an id leaves.
"""

import asyncio
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import aclosing
from functools import partial
from itertools import batched, count
from pathlib import Path
from statistics import median
from typing import Any, Final
from unittest.mock import patch

from msgspec import structs

from actors.admin import AdminClient, CallFailed
from benchmarks import history
from benchmarks.meter import Meter
from benchmarks.report import Report
from crewlet import Node, topics
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.events import decode, types
from crewlet.events.ids import named_id
from crewlet.node.tasks.rows import ROWS, TaskRow
from crewlet.node.verbs.server import operations_of
from crewlet.turns.ledger.store import WORKED, LedgerRow, Result, ledger_key

ROUNDS: Final = 5
IDLE_S: Final = 0.1
"""A node is idle if it has used under a tenth of a core for this long."""
READS: Final = ("$JS.API.STREAM.MSG.GET.", "$JS.API.DIRECT.GET.", "$JS.API.STREAM.INFO.")

type Call = Callable[[], Awaitable[object]]


def run(*, quick: bool) -> Report:
    report = Report("growth")
    asyncio.run(measure(report, (50, 100) if quick else (1000, 100_000), 1 if quick else ROUNDS))
    return report


async def measure(report: Report, sizes: tuple[int, int], rounds: int) -> None:
    costs = []
    for size in sizes:
        with tempfile.TemporaryDirectory() as folder:
            await fill(Path(folder), size)
            costs.append(await costs_in(Path(folder), rounds))
    add_costs(report, sizes, *costs)


def add_costs(
    report: Report,
    sizes: tuple[int, int],
    usual: dict[str, tuple[float, float]],
    among_many: dict[str, tuple[float, float]],
) -> None:
    """Add the calls whose CPU time has grown most first."""
    for name in sorted(
        usual.keys() & among_many, key=lambda one: usual[one][0] - among_many[one][0]
    ):
        for unit, few, many in zip(
            ("ms of CPU", "reads"), usual[name], among_many[name], strict=True
        ):
            report.add(name, f"among {sizes[0]:,} turns", unit, few)
            report.add(name, f"among {sizes[1]:,} turns", unit, many, many / few if few else None)


async def fill(data: Path, turns: int) -> None:
    async with history.open_node(data) as node:
        await history.add_turns(node, turns)
        await _add_rows(node, turns)


async def _add_rows(node: Node, tasks: int) -> None:
    """Store the row and the result of so many finished tasks."""
    now, store = node.clock.now(), node.broker.store

    async def add(number: int) -> None:
        id = named_id("dev", f"old-{number}")
        row = TaskRow("dev", position=1, id=f"old-{number}", at=now, since=now)
        worked = LedgerRow(f"turn-{number}", id, node.node_id, now, Result("ack", "a" * 700))
        await store.put(ROWS.bucket, id, ROWS.codec.encode(row))
        await store.put(WORKED.bucket, ledger_key("dev", id), WORKED.codec.encode(worked))

    for some in batched(range(tasks), 200, strict=False):
        await asyncio.gather(*map(add, some))


async def costs_in(data: Path, rounds: int) -> dict[str, tuple[float, float]]:
    """Start a node. Return the median CPU time in ms and reads of each call that it accepts."""
    found = {}
    async with history.open_node(data) as node:
        for name, call in (await _verbs(node, data) | _methods(node)).items():
            await _until_idle(node)
            try:
                each = [await _cost(node, call) for _ in range(rounds)]
            except CallFailed:  # it needs something that this company lacks, such as an item
                continue
            found[name] = median(one[0] for one in each), median(one[1] for one in each)
    return found


async def _until_idle(node: Node) -> None:
    """Wait for the node's background work, which would count as that of the next call."""
    while (await _cost(node, partial(asyncio.sleep, IDLE_S)))[0] > 100 * IDLE_S:
        pass


async def _cost(node: Node, call: Call) -> tuple[float, float]:
    send, reads = NatsConnection.send, 0

    def counted(connection: NatsConnection, subject: str, *rest: Any, **named: Any) -> bytes:
        nonlocal reads
        reads += subject.startswith(READS)
        return send(connection, subject, *rest, **named)

    meter = Meter(getattr(node.broker, "server_pid", None))
    with patch.object(NatsConnection, "send", counted), meter.cpu_only():
        await call()
    return 1000 * meter.cpu_s, reads


async def _verbs(node: Node, data: Path) -> dict[str, Call]:
    admin = AdminClient(data)
    await node.request("dev", "hello", id="known", conversation="known")
    await node.record.flush()
    ((_, started),) = await node.broker.recent(topics.event(types.AGENT_TURN_STARTED), 1)
    turn = decode(started).value("turn_id", str, "")
    values = {"handle": "dev", "conversation": "customer-1", "node": node.node_id, "query": "q"}
    calls: dict[str, Call] = {}
    for name, verb in operations_of(node.parts).items():
        known = values | {"id": "known" if name.startswith("task") else turn}
        required = [field.name for field in structs.fields(verb.args) if field.required]
        is_read = not verb.acts and verb.counts_as in (None, "harmless") and not verb.follows
        if is_read and known.keys() >= set(required):
            calls[name] = partial(admin.acall, name, {one: known[one] for one in required})
    return calls


def _methods(node: Node) -> dict[str, Call]:
    ids = map("new-{}".format, count(node.clock.now().microsecond * 1000))

    async def delayed_then(call: Callable[[str, str], Awaitable[object]]) -> None:
        await node.send("dev", "later", id=(id := next(ids)), delay_s=3600)
        await call("dev", id)

    async def stream() -> None:
        async with aclosing(node.stream("dev", "old-1")) as chunks:
            async for _ in chunks:
                pass

    return {
        "Node.request": lambda: node.request("dev", "hello", id=next(ids)),
        "Node.request, a repeat": lambda: node.request("dev", "hello", id="old-1"),
        "Node.answer": lambda: node.answer("dev", "old-1"),
        "Node.status": lambda: node.status("dev", "old-1"),
        "Node.stream": stream,
        "Node.retry": lambda: node.retry("dev", "old-1"),
        "Node.send and cancel": partial(delayed_then, node.cancel),
        "Node.send and reschedule": partial(delayed_then, partial(node.reschedule, delay_s=7200)),
        "Node.send and signal": partial(delayed_then, partial(node.signal, name="go", value="yes")),
        "Node.tasks": lambda: node.tasks("dev"),
        "Node.delayed": node.delayed,
        "Node.history": lambda: node.history("dev", "long"),
    }
