"""The time of each call about tasks, by each way in, at a usual size and at ten times that.

Each size has a node of its own, with so many waiting tasks, delayed ones and dead letters. The
callers share the nodes' process, except for the commands.
"""

import asyncio
import sys
import tempfile
import time
from asyncio.subprocess import DEVNULL
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from actors.admin import AdminClient
from benchmarks.report import Report
from crewlet import AsyncClient, Node, NodeSettings, Turn
from crewlet.company import parse_company
from crewlet.company.node_file import DashboardSettings
from crewlet.events.ids import named_id
from crewlet.node.seats.pauses import PAUSED
from crewlet.turn import Nak

SEATS: Final = "{name: dev}, {name: failing, retry: {attempts: 1}}"
COMPANY: Final = f"{{name: Bench, roles: [{SEATS}, {{name: paused}}]}}"
WITHOUT_PAUSED: Final = f"{{name: Bench, roles: [{SEATS}]}}"
DAY_S: Final = 86_400
FILLED_S: Final = 300.0

type Caller = Node | AsyncClient


@dataclass(frozen=True)
class Call:
    """Both forms get an id that no earlier call has changed. `{}` stands for it in the command."""

    method: Callable[[Caller, str], Awaitable[object]]
    command: str


async def _stream(caller: Caller, id: str) -> None:
    async for _ in caller.stream("dev", id):
        pass


def _page(handle: str, state: str) -> Call:
    return Call(lambda one, _: one.tasks(handle, state=state), f"task ls {handle} --state {state}")


CALLS: Final[Mapping[str, Call]] = {
    "request": Call(lambda one, id: one.request("dev", "hi", id=id), "send dev hi --id {} --wait"),
    "stream of an ended task": Call(_stream, "task show dev {} --follow"),
    "status": Call(lambda one, id: one.status("paused", id), "task show paused {}"),
    "100 waiting tasks": _page("paused", "waiting"),
    "100 delayed tasks": _page("paused", "delayed"),
    "100 failed tasks": _page("failing", "failed"),
    "all delayed tasks": Call(lambda one, _: one.delayed(), "task ls"),
    "reschedule": Call(
        lambda one, id: one.reschedule("paused", f"later-{id}", delay_s=2 * DAY_S),
        "task reschedule paused later-{} --delay 2d",
    ),
    "retry": Call(lambda one, id: one.retry("failing", id), "task retry failing {}"),
    "cancel": Call(lambda one, id: one.cancel("paused", id), "task cancel paused {}"),
}


@dataclass(frozen=True)
class Served:
    node: Node
    data: Path
    callers: Mapping[str, Caller]


def run(*, quick: bool) -> Report:
    report = Report("task_calls")
    sizes, rounds = ((10, 20), 1) if quick else ((200, 2000), 5)
    asyncio.run(measure(report, sizes, rounds))
    return report


async def measure(report: Report, sizes: tuple[int, int], rounds: int) -> None:
    """The sizes take turns, and a ratio refers to the smaller one."""
    took_ms: dict[tuple[str, str], dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))

    async def note(call: str, way: str, size: int, work: Awaitable[object]) -> None:
        began = time.monotonic()
        await work
        took_ms[call, way][size].append(1000 * (time.monotonic() - began))

    async with AsyncExitStack() as stack:
        nodes = {size: await stack.enter_async_context(_filled(size)) for size in sizes}
        for turn in range(rounds):
            for size, served in nodes.items():
                ids = [str(size - 1 - 5 * turn - n) for n in range(5)]
                for name, call in CALLS.items():
                    for id, (way, caller) in zip(ids, served.callers.items(), strict=False):
                        await note(name, way, size, call.method(caller, id))
                    await note(name, "command", size, _command(served, call.command.format(ids[3])))
                drop = f"dlq drop {named_id('failing', ids[4])} --yes"
                await note("dlq drop", "command", size, _command(served, drop))
        for size, served in nodes.items():
            (file := served.data / "smaller.yaml").write_text(WITHOUT_PAUSED)
            await _command(served, f"apply {file}")
            retire = "seat retire paused --yes paused"
            await note("seat retire", "command", size, _command(served, retire))
    for (name, way), by_size in took_ms.items():
        usual, large = (median(by_size[size]) for size in sizes)
        report.add(name, f"{way}, {sizes[0]:,}", "ms", usual)
        report.add(name, f"{way}, {sizes[1]:,}", "ms", large, large / usual)


async def _command(served: Served, words: str) -> None:
    line = (sys.executable, "-m", "crewlet", *words.split(), "--data", served.data)
    command = await asyncio.create_subprocess_exec(*line, stdin=DEVNULL, stdout=DEVNULL)
    if await command.wait():
        raise RuntimeError(f"`crewlet {words}` ended with exit code {command.returncode}")


async def _answer(turn: Turn) -> str | Nak:
    return Nak("it always fails") if turn.seat.handle == "failing" else "done"


@asynccontextmanager
async def _filled(size: int) -> AsyncIterator[Served]:
    settings = NodeSettings(dashboard=DashboardSettings(port=0))
    with tempfile.TemporaryDirectory() as data:
        company = parse_company(COMPANY)
        async with Node(company, turn=_answer, data=data, settings=settings, web=False) as node:
            await node.pauses.pause("paused", "bench")
            await node.parts.holds.hold("paused", PAUSED)
            await _for_each_id(size, lambda id: node.send("paused", "hi", id=id))
            later = partial(node.send, "paused", "hi", delay_s=DAY_S)
            await _for_each_id(size, lambda id: later(id=f"later-{id}"))
            await _for_each_id(size, lambda id: node.send("failing", "hi", id=id))
            async with asyncio.timeout(FILLED_S):
                while await node.tasks("failing", state="waiting", limit=1):  # noqa: ASYNC110
                    await asyncio.sleep(0.2)
            admin = AdminClient(Path(data))
            (made,) = await admin.acall("token.create", {"name": "bench", "role": "operator"})
            over_http = AsyncClient(node.parts.dashboard_port.url, token=made["token"])
            callers = {"Node": node, "socket": AsyncClient(data), "HTTP": over_http}
            yield Served(node, Path(data), callers)


async def _for_each_id(count: int, send: Callable[[str], Awaitable[object]]) -> None:
    for first in range(0, count, 100):
        await asyncio.gather(*(send(str(n)) for n in range(first, min(first + 100, count))))
