"""What callers cost a node while they wait for a paused seat, and what its commands then take.

The same node is measured without callers, and then with those of each client.
"""

import asyncio
import tempfile
import time
from asyncio.subprocess import DEVNULL
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Final

import psutil

from actors.admin import AdminClient
from benchmarks.peers.socket_client import CREWLET, open_node, write_company
from benchmarks.report import Report
from crewlet import AsyncClient, Client

SEAT: Final = "s0"
STORED_S: Final = 120.0
COMMANDS: Final = (("status",), ("seat", "pause", "s1"), ("seat", "resume", "s1"))

type Figures = dict[tuple[str, str], list[float]]
"""The values of the rounds, by metric and unit."""


@dataclass(frozen=True)
class Size:
    """CPU time is measured for `span_s`, from `settle_s` after the last task was stored."""

    callers: int
    settle_s: float
    span_s: float
    rounds: int


FULL: Final = Size(callers=2000, settle_s=20.0, span_s=30.0, rounds=5)
QUICK: Final = Size(callers=20, settle_s=0.0, span_s=0.2, rounds=1)


def run(*, quick: bool) -> Report:
    report = Report("waiting")
    with tempfile.TemporaryDirectory() as folder:
        asyncio.run(measure(report, Path(folder), QUICK if quick else FULL))
    return report


async def measure(report: Report, folder: Path, size: Size) -> None:
    write_company(folder)
    data = folder / "data"
    blocking, loop = Client(data), asyncio.get_running_loop()
    clients: dict[str, Callable[[str, str], Awaitable[str]]] = {
        "AsyncClient": AsyncClient(data).request,
        "Client": lambda seat, text: loop.run_in_executor(pool, blocking.request, seat, text),
    }
    with ThreadPoolExecutor(size.callers) as pool:
        async with open_node(folder) as node:
            await clients["AsyncClient"](SEAT, "until the seat is placed")
            idle = await _figures(node, data, size)
            for (metric, unit), values in idle.items():
                report.add("no caller", metric, unit, median(values))
            for name, request in clients.items():
                figures = await _while_waiting(request, node, data, size)
                subject = f"{size.callers:,} calls of {name}"
                for (metric, unit), values in figures.items():
                    usual = median(idle[metric, unit])
                    ratios = [value / usual for value in values] if unit == "ms" else []
                    report.add_rounds(subject, metric, unit, values, ratios)


async def _while_waiting(
    request: Callable[[str, str], Awaitable[str]], node: psutil.Process, data: Path, size: Size
) -> Figures:
    admin, seat = AdminClient(data), {"handle": SEAT}
    await admin.acall("seat.pause", seat)
    calls = asyncio.gather(*(request(SEAT, "wait") for _ in range(size.callers)))
    async with asyncio.timeout(STORED_S):
        while (await admin.acall("seat.show", seat))[0]["waiting"] < size.callers:  # noqa: ASYNC110
            await asyncio.sleep(0.2)
    figures = await _figures(node, data, size)
    await admin.acall("seat.resume", seat)
    await calls
    return figures


async def _figures(node: psutil.Process, data: Path, size: Size) -> Figures:
    await asyncio.sleep(size.settle_s)
    before_s = sum(node.cpu_times()[:2])
    await asyncio.sleep(size.span_s)
    spent_s = sum(node.cpu_times()[:2]) - before_s
    figures = {
        ("cpu of the node", "% of a core"): [100 * spent_s / size.span_s],
        ("memory of the node", "MiB"): [node.memory_info().rss / 2**20],
    }
    rounds = [[await _command_ms(data, one) for one in COMMANDS] for _ in range(size.rounds)]
    for words, taken_ms in zip(COMMANDS, zip(*rounds, strict=True), strict=True):
        figures[" ".join(words[:2]), "ms"] = list(taken_ms)
    return figures


async def _command_ms(data: Path, words: tuple[str, ...]) -> float:
    began = time.monotonic()
    command = await asyncio.create_subprocess_exec(*CREWLET, *words, "--data", data, stdout=DEVNULL)
    if await command.wait():
        raise RuntimeError(f"`crewlet {' '.join(words)}` ended with exit code {command.returncode}")
    return 1000 * (time.monotonic() - began)
