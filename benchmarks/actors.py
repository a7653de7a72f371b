"""The cost of a message, an ask, an actor and pending timers, beside other actor systems.

Each system runs in its own process. The limit is two asyncio tasks with two bare queues. Times are
CPU time of all processes of a system. Slower systems get smaller counts.
"""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from importlib.util import find_spec
from statistics import median
from typing import Final

from benchmarks.peers.face import MODULES, NEEDS, Measured
from benchmarks.report import OURS, Report
from benchmarks.rounds import compare, in_turns

LIMIT: Final = "asyncio.Queue"
HEAVY: Final = "thespian multiprocTCPBase"

VERBS: Final[Mapping[str, tuple[str, str]]] = {
    "ping_pong": ("ping-pong", "msg/s"),
    "one_way": ("one way", "msg/s"),
    "ask": ("ask", "asks/s"),
    "create": ("create", "actors/s"),
}
"""The operations that are measured, and the names of their rates."""

TIMERS: Final = (0, 1000, 6000)
WITH_TIMERS: Final = (LIMIT, OURS, "thespian simpleSystemBase")


@dataclass(frozen=True)
class Size:
    """Numbers of messages, of actors to create, and of idle actors whose memory is measured. They
    are divided by `heavy` for a process per actor or slow timers, and by `slow` for other peers.
    """

    messages: int
    actors: int
    idle: int
    rounds: int
    timers: tuple[int, ...] = TIMERS
    slow: int = 10
    heavy: int = 200


FULL: Final = Size(messages=50_000, actors=2000, idle=10_000, rounds=5)
QUICK: Final = Size(messages=2000, actors=40, idle=400, rounds=1, timers=(0, 100))


def run(*, quick: bool) -> Report:
    report = Report("actors")
    asyncio.run(measure(report, QUICK if quick else FULL))
    return report


async def measure(report: Report, size: Size) -> None:
    names = [name for name in MODULES if name not in NEEDS or find_spec(NEEDS[name])]
    async with AsyncExitStack() as closing:
        systems = [Measured(name) for name in names]
        for one in systems:
            await _opened(one, closing)
        for verb, (metric, unit) in VERBS.items():
            compare(report, await _rates(systems, verb, size), LIMIT, metric, unit)
    await _memory(report, names, size)
    await _timers(report, [name for name in names if name in WITH_TIMERS], size)
    for name in sorted(NEEDS.keys() - set(names)):
        report.missing(name, "not installed (pip install '.[bench]')")


async def _opened(one: Measured, closing: AsyncExitStack) -> None:
    await one.open()
    closing.push_async_callback(one.close)
    await one.do("ping_pong", 2)


async def _rates(
    systems: Sequence[Measured], verb: str, size: Size
) -> Mapping[str, Sequence[float]]:
    rates: dict[str, list[float]] = {one.name: [] for one in systems}
    for one in in_turns(systems, size.rounds):
        count = _count(one.name, size.actors if verb == "create" else size.messages, size)
        if verb == "create":  # a new process: actors of the previous round would slow it
            async with AsyncExitStack() as closing:
                fresh = Measured(one.name)
                await _opened(fresh, closing)
                rates[one.name].append(count / await fresh.do(verb, count))
        else:
            rates[one.name].append(count / await one.do(verb, count))
    return rates


async def _memory(report: Report, names: Sequence[str], size: Size) -> None:
    """Measure memory once: it does not depend on the machine's load."""
    found: dict[str, list[float]] = {}
    for name in names:
        async with AsyncExitStack() as closing:
            one = Measured(name)
            await _opened(one, closing)
            found[name] = [await one.do("memory", _count(name, size.idle, size))]
    compare(report, found, LIMIT, "memory", "KiB/actor")


async def _timers(report: Report, names: Sequence[str], size: Size) -> None:
    """Ping-pong with pending timers, as a ratio to the same system without timers."""
    for name in names:
        rates: dict[int, list[float]] = {pending: [] for pending in size.timers}
        async with AsyncExitStack() as closing:
            systems = {pending: Measured(name) for pending in size.timers}
            for pending, one in systems.items():
                await _opened(one, closing)
                await one.do("wait_for", pending)
            for pending in in_turns(size.timers, size.rounds):
                share = 1 if name in (LIMIT, OURS) else size.heavy  # it scans all timers
                count = max(10, size.messages // share)
                took_s = await systems[pending].do("ping_pong", count)
                rates[pending].append(count / took_s)
        none = rates[size.timers[0]]
        for pending, measured in rates.items():
            ratio = median(mine / bare for mine, bare in zip(measured, none, strict=True))
            metric = f"ping-pong, {pending} timers"
            report.add(name, metric, "msg/s", median(measured), ratio)


def _count(name: str, count: int, size: Size) -> int:
    """The count for this system: even, and at least 10."""
    if name == HEAVY:
        count //= size.heavy
    elif name not in (LIMIT, OURS):
        count //= size.slow
    return max(10, count - count % 2)
