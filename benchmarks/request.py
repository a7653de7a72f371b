"""`node.request` beside DBOS's call in its own process, and beside `send` with `on_answer`."""

import asyncio
import tempfile
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Final

from benchmarks import turns
from benchmarks.load import Load
from benchmarks.report import Report
from benchmarks.rounds import compare, in_turns
from crewlet import Node, Turn
from crewlet.company import parse_company

COMPANY: Final = "{name: Bench, roles: [{name: dev, max_concurrent: 16}]}"
ANSWER: Final = "x" * 2000

REQUEST: Final = "crewlet, request"
SEND: Final = "crewlet, send"

FULL: Final = replace(
    turns.FULL,
    subjects=(REQUEST, "crewlet, request with id", turns.DBOS),
    rounds=3,
    load=Load(callers=32, warm_s=1.0, saturated_s=3.0, singles=100, steady_s=0.0, common_s=3.0),
)


def run(*, quick: bool) -> Report:
    report = Report("request")
    size = replace(turns.QUICK, subjects=FULL.subjects) if quick else FULL
    asyncio.run(turns.measure(report, size))
    asyncio.run(beside_send(report, size.rounds, burst=5 if quick else 300))
    return report


async def answer(turn: Turn) -> str:
    return ANSWER


class Caller:
    """Makes calls of either kind on one seat."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._answered = asyncio.Semaphore(0)
        node.on_answer(lambda *_: self._answered.release())

    async def _call(self, subject: str) -> None:
        await (self._node.send if subject == SEND else self._node.request)("dev", "hello")
        await self._answered.acquire()

    async def cpu_ms(self, subject: str, calls: int) -> float:
        """This process's CPU time for each call, one at a time."""
        began = time.process_time()
        for _ in range(calls):
            await self._call(subject)
        return 1000 * (time.process_time() - began) / calls

    async def at_once_ms(self, subject: str, calls: int) -> float:
        """The elapsed time for each call."""
        began = time.monotonic()
        await asyncio.gather(*(self._call(subject) for _ in range(calls)))
        return 1000 * (time.monotonic() - began) / calls


Measure = Callable[[Caller, str, int], Awaitable[float]]


async def beside_send(report: Report, rounds: int, burst: int) -> None:
    """Each kind has a node of its own, so that `send` does not pay for the listener."""
    async with _caller() as sending, _caller() as requesting:
        callers = {SEND: sending, REQUEST: requesting}

        async def measure(metric: str, how: Measure, calls: int) -> None:
            measured = defaultdict(list)
            for subject in in_turns(list(callers), rounds):
                measured[subject].append(await how(callers[subject], subject, calls))
            compare(report, measured, SEND, metric, "ms/call")

        await measure("cpu of a new node", Caller.cpu_ms, burst // 5)
        await measure(f"{burst:,} at once", Caller.at_once_ms, burst)
        await _large_burst(report, requesting, rounds, burst)
        await measure("cpu after those turns", Caller.cpu_ms, burst // 5)


async def _large_burst(report: Report, caller: Caller, rounds: int, small: int) -> None:
    large = 10 * small
    took_ms = defaultdict(list)
    for calls in in_turns([small, large], rounds):
        took_ms[calls].append(await caller.at_once_ms(REQUEST, calls))
    ratios = [one / other for one, other in zip(took_ms[large], took_ms[small], strict=True)]
    report.add_rounds(REQUEST, f"{large:,} at once, to {small}", "ms/call", took_ms[large], ratios)


@asynccontextmanager
async def _caller() -> AsyncIterator[Caller]:
    with tempfile.TemporaryDirectory() as data:
        async with Node(parse_company(COMPANY), turn=answer, data=data, web=False) as node:
            yield Caller(node)
