"""The load that `turns` puts on every system: a closed loop, single calls, and a steady rate."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final

import psutil
from msgspec import Struct

from benchmarks.rows import percentile

Call = Callable[[], Awaitable[object]]
"""Starts one durable piece of work and returns when its result is stored."""

PARTS: Final = (0.5, 0.9)
"""Parts of the saturation rate at which latency is measured."""

CALL_S: Final = 120.0
SATURATION: Final = "saturation"
COMMON: Final = "at half of DBOS's rate"


class Load(Struct, frozen=True):
    """`callers` call at once for `saturated_s`; `singles` calls are made one at a time; each
    steady rate lasts `steady_s`, or is left out if that is 0. All systems also get the same
    `common_rate` for `common_s`."""

    callers: int
    warm_s: float
    saturated_s: float
    singles: int
    steady_s: float
    common_s: float = 0.0
    common_rate: float = 0.0


class Figure(Struct, frozen=True):
    """A p99 keeps its `samples`, so that those of several rounds can be pooled."""

    metric: str
    unit: str
    value: float
    samples: tuple[float, ...] = ()


async def measure(call: Call, load: Load, root: psutil.Process) -> list[Figure]:
    """Measure one system. CPU time is that of `root` and all its descendants."""
    await saturate(call, load.callers, load.warm_s)
    before = cpu_by_pid(root)
    count, took_s = await saturate(call, load.callers, load.saturated_s)
    spent_s = sum(spent - before.get(pid, 0.0) for pid, spent in cpu_by_pid(root).items())
    rate = count / took_s
    figures = [
        Figure(SATURATION, "turns/s", rate),
        Figure("cpu of all processes", "ms/turn", 1000 * spent_s / count),
    ]
    singles = [await _timed(call, time.monotonic()) for _ in range(load.singles)]
    figures += _latencies("one at a time", singles)
    for part in PARTS if load.steady_s else ():
        figures += _latencies(f"at {part:.0%}", await _steady(call, rate * part, load.steady_s))
    if load.common_rate:
        figures += _latencies(COMMON, await _steady(call, load.common_rate, load.common_s))
    return figures


def cpu_by_pid(root: psutil.Process) -> dict[int, float]:
    """CPU seconds of a process and its descendants so far."""
    spent = {}
    for process in (root, *root.children(recursive=True)):
        try:
            spent[process.pid] = float(sum(process.cpu_times()[:2]))
        except psutil.NoSuchProcess:
            continue
    return spent


async def saturate(call: Call, callers: int, span_s: float) -> tuple[int, float]:
    """Each caller starts its next call when the last has ended. Returns calls and seconds."""
    began, count = time.monotonic(), 0

    async def caller() -> None:
        nonlocal count
        while True:
            await _timed(call, began)
            count += 1
            if time.monotonic() - began >= span_s:
                return

    await asyncio.gather(*(caller() for _ in range(callers)))
    return count, time.monotonic() - began


async def _steady(call: Call, rate: float, span_s: float) -> list[float]:
    """Start calls on a schedule. A call is timed from when it was due, so a backlog counts."""
    began, tasks = time.monotonic(), []
    async with asyncio.TaskGroup() as group:
        for number in range(max(1, int(rate * span_s))):
            due = began + number / rate
            await asyncio.sleep(max(0.0, due - time.monotonic()))
            tasks.append(group.create_task(_timed(call, due)))
    return [task.result() for task in tasks]


async def _timed(call: Call, since: float) -> float:
    async with asyncio.timeout(CALL_S):
        await call()
    return time.monotonic() - since


def _latencies(what: str, taken: list[float]) -> list[Figure]:
    taken_ms = tuple(sorted(1000 * one for one in taken))
    return [
        Figure(f"{what}, p50", "ms", percentile(taken_ms, 50)),
        Figure(f"{what}, p99", "ms", percentile(taken_ms, 99), taken_ms),
    ]
