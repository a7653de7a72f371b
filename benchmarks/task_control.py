"""What the control of tasks costs: `request` against a release, `status`, lists and delays.

Each node has its embedded server, with synced writes. The last release comes from git. It and this
code take turns, each round in a new process.
"""

import asyncio
import importlib
import os
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Final

import psutil

from benchmarks import syncs
from benchmarks.report import Report
from benchmarks.rounds import compare, in_turns
from crewlet import Node, Turn
from crewlet.company import parse_company
from crewlet.node.seats.pauses import PAUSED

ROOT: Final = Path(__file__).parents[1]
COMPANY: Final = "{name: Bench, roles: [{name: dev}]}"
TODAY: Final = "this code"
FEW: Final = 10
SHORT: Final = 500

REQUESTS: Final = """
import asyncio, sys, tempfile, time
from crewlet import Node
from crewlet.company import parse_company

async def answer(turn):
    return "done"

async def calls(node, name, count):
    for n in range(count):
        await node.request("dev", "hello", id=f"{name}-{n}")

async def main(callers, count):
    company = parse_company("{name: Bench, roles: [{name: dev, max_concurrent: 16}]}")
    with tempfile.TemporaryDirectory() as data:
        async with Node(company, turn=answer, data=data, web=False) as node:
            await calls(node, "warm", 30)
            print("warm", flush=True)
            input()
            began = time.monotonic()
            await asyncio.gather(*(calls(node, n, count // callers) for n in range(callers)))
            print(count // callers * callers / (time.monotonic() - began), flush=True)
            input()

asyncio.run(main(int(sys.argv[1]), int(sys.argv[2])))
"""


@dataclass(frozen=True)
class Size:
    rounds: int
    requests: int
    tasks: int
    listed: int
    idle_s: float


FULL: Final = Size(rounds=5, requests=512, tasks=5000, listed=50_000, idle_s=10.0)
QUICK: Final = Size(rounds=1, requests=32, tasks=200, listed=1000, idle_s=1.0)


def run(*, quick: bool) -> Report:
    report = Report("task_control")
    size = QUICK if quick else FULL
    beside_release(report, size)
    asyncio.run(status_behind(report, size))
    asyncio.run(pages_of_waiting(report, size))
    asyncio.run(with_delayed(report, size))
    return report


def beside_release(report: Report, size: Size) -> None:
    released = importlib.import_module("tests.released.checkout")
    commit = released.LAST_RELEASE
    release = f"release {commit}"
    if subprocess.call(["git", "-C", str(ROOT), "cat-file", "-e", commit]):
        report.missing(release, "it needs a clone with full git history")
        return
    with tempfile.TemporaryDirectory() as folder:
        code = {release: released.checkout(Path(folder), commit), TODAY: ROOT}
        _compare_requests(report, code, release, size)


def _compare_requests(report: Report, code: Mapping[str, Path], release: str, size: Size) -> None:
    for callers in (1, 32):
        rates = defaultdict(list)
        for subject in in_turns(list(code), size.rounds):
            rates[subject].append(_requests(code[subject], callers, size.requests)[0])
        compare(report, rates, release, f"request with an id, {callers} at once", "1/s")
    if why := syncs.missing():
        report.missing("syncs", why)
        return
    counts = {}
    for subject, folder in code.items():
        with syncs.counted() as count:
            counts[subject] = [_requests(folder, 1, size.requests // 4, count)[1]]
    compare(report, counts, release, "syncs of a request with an id", "1/call")


def _requests(
    code: Path, callers: int, calls: int, count: Callable[[], int] = int
) -> tuple[float, float]:
    """Return the calls of a second, and how much `count` grows with each call."""
    command = [sys.executable, "-c", REQUESTS, str(callers), str(calls)]
    env = {**os.environ, "PYTHONPATH": str(code)}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=code, env=env, stdin=pipe, stdout=pipe, text=True) as child:
        assert child.stdin is not None and child.stdout is not None
        child.stdout.readline()
        before = count()
        print(file=child.stdin, flush=True)
        rate = float(child.stdout.readline())
        grown = count() - before
        print(file=child.stdin, flush=True)
    return rate, grown / calls


async def status_behind(report: Report, size: Size) -> None:
    """Each node's seat is paused, and the task that is asked for is its last."""
    async with AsyncExitStack() as stack:
        nodes = {n: await stack.enter_async_context(_node()) for n in (FEW, size.tasks)}
        for count, node in nodes.items():
            await node.pauses.pause("dev", "bench")
            await node.parts.holds.hold("dev", PAUSED)
            await _send(node, count)
        took_ms = defaultdict(list)
        for count in in_turns(list(nodes), size.rounds):
            began = time.monotonic()
            for _ in range(100):
                assert (await nodes[count].status("dev", str(count - 1))).state == "waiting"
            took_ms[f"behind {count:,}"].append(10 * (time.monotonic() - began))
    compare(report, took_ms, f"behind {FEW}", "status", "ms")


async def pages_of_waiting(report: Report, size: Size) -> None:
    """A page of 100 from the front of a paused seat's inbox, and one from near its end."""
    async with AsyncExitStack() as stack:
        nodes = {n: await stack.enter_async_context(_node()) for n in (SHORT, size.listed)}
        for count, node in nodes.items():
            await node.pauses.pause("dev", "bench")
            await node.parts.holds.hold("dev", PAUSED)
            await _send(node, count)
        for page in ("first", "late"):
            took_ms = defaultdict(list)
            for count in in_turns(list(nodes), size.rounds):
                after = "" if page == "first" else str(count - 250)
                began = time.monotonic()
                assert len(await nodes[count].tasks("dev", after=after)) == 100
                took_ms[f"{count:,} waiting"].append(1000 * (time.monotonic() - began))
            compare(report, took_ms, f"{SHORT} waiting", f"{page} page of tasks", "ms")


async def with_delayed(report: Report, size: Size) -> None:
    async with _node() as node:
        await asyncio.sleep(min(5.0, size.idle_s))
        before = await _idle(size.idle_s)
        await _send(node, size.tasks, delay_s=86_400)
        await asyncio.sleep(min(5.0, size.idle_s))
        after = await _idle(size.idle_s)
        late_s = [await _lateness(node, 1.0 + n / 7) for n in range(size.rounds)]
    subject = f"{size.tasks:,} delayed tasks"
    report.add("no delayed task", "cpu of an idle node and its server", "%", before)
    report.add(subject, "cpu of an idle node and its server", "%", after)
    report.add(subject, "start after its time, median", "s", median(late_s))
    report.add(subject, "start after its time, worst", "s", max(late_s))


async def _lateness(node: Node, delay_s: float) -> float:
    due = time.time() + delay_s
    return float(await node.request("dev", "hello", delay_s=delay_s)) - due


async def _idle(span_s: float) -> float:
    """The share of one core that this process and its server use, in percent."""
    processes = [psutil.Process(), *psutil.Process().children(recursive=True)]

    def used_s() -> float:
        return sum(sum(one.cpu_times()[:2]) for one in processes)

    before = used_s()
    await asyncio.sleep(span_s)
    return 100 * (used_s() - before) / span_s


async def _send(node: Node, count: int, delay_s: float = 0) -> None:
    for first in range(0, count, 100):
        ids = map(str, range(first, min(first + 100, count)))
        await asyncio.gather(*(node.send("dev", "hello", id=id, delay_s=delay_s) for id in ids))


async def _time_of_start(turn: Turn) -> str:
    return str(time.time())


@asynccontextmanager
async def _node() -> AsyncIterator[Node]:
    with tempfile.TemporaryDirectory() as data:
        company = parse_company(COMPANY)
        async with Node(company, turn=_time_of_start, data=data, web=False) as node:
            yield node
