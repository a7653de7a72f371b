"""The delay of a streamed chunk and the CPU time for it, beside the streams of DBOS.

The writers run in one process and the readers in another, with `AsyncClient` on the node's socket
or with DBOS's client and LISTEN/NOTIFY. CPU time is that of both processes and all servers.

A second part gives an `openai` seat a streamed answer that has no reader, beside the last release.
"""

import asyncio
import importlib
import os
import subprocess
import sys
import tempfile
import time
from asyncio.subprocess import PIPE
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median, quantiles
from typing import Final

import msgspec
import psutil

from benchmarks.load import cpu_by_pid
from benchmarks.peers import stream_writers, workflows
from benchmarks.peers.stream_writers import DBOS_POSTGRES, KEY, OTHER, OWNER, READY, Load, seat_of
from benchmarks.report import Report
from benchmarks.rounds import compare, in_turns
from crewlet import AsyncClient

ROOT: Final = Path(__file__).parents[1]
TODAY: Final = "this code"
ROUND_S: Final = 120.0

type Read = Callable[[str], AsyncGenerator[str]]

UNREAD: Final = r"""
import asyncio, json, sys, time
from crewlet import Node
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company

http = sys.modules.get("httpx2") or sys.modules["httpx"]  # release 0.10.0 uses httpx

CHUNKS = 500
EVENT = f"data: {json.dumps({'choices': [{'delta': {'content': ' word'}}]})}\n\n".encode()

async def answer():
    for _ in range(CHUNKS):
        await asyncio.sleep(0)
        yield EVENT
    yield b'data: {"choices": [{"delta": {}, "finish_reason": "stop"}]}\n\n'

async def main(turns):
    model = ScriptedModel()
    model.transport = http.MockTransport(lambda request: http.Response(200, content=answer()))
    company = parse_company("{name: Bench, roles: [{name: dev, handler: {openai: {model: m}}}]}")
    with standing_in(model):
        async with Node(company, broker=MemoryBroker().client("n"), web=False, admin=False) as node:
            assert len((await node.request("dev", "warm")).split()) == CHUNKS
            began = time.process_time()
            for _ in range(turns):
                await node.request("dev", "hello")
            print((time.process_time() - began) / turns * 1000)

asyncio.run(main(int(sys.argv[1])))
"""


@dataclass(frozen=True)
class Size:
    rounds: int
    loads: tuple[Load, ...]
    turns: int


FULL: Final = Size(rounds=3, loads=(Load(10, 20, 80), Load(200, 1, 4), Load(200, 20, 15)), turns=20)
"""The first two loads have the same total rate. The third is that of 200 models at once."""

QUICK: Final = Size(rounds=1, loads=(Load(3, 20, 10),), turns=2)


def run(*, quick: bool) -> Report:
    report = Report("streams")
    size = QUICK if quick else FULL
    subjects = [OWNER, OTHER, DBOS_POSTGRES]
    if why := workflows.missing(DBOS_POSTGRES):
        report.missing(subjects.pop(), why)
    for load in size.loads:
        delays: dict[str, list[list[float]]] = defaultdict(list)
        cpu = defaultdict(list)
        for subject in in_turns(subjects, size.rounds):
            delays_ms, cpu_s = asyncio.run(_round(subject, load))
            delays[subject].append(delays_ms)
            cpu[subject].append(cpu_s / len(delays_ms) * 1e6)
        what = f"{load.streams} streams of {load.rate}/s"
        for name, pick in (("p50", _p50), ("p99", _p99)):
            picked = {subject: list(map(pick, rounds)) for subject, rounds in delays.items()}
            compare(report, picked, DBOS_POSTGRES, f"{what}, delay, {name}", "ms")
        compare(report, cpu, DBOS_POSTGRES, f"{what}, CPU for a chunk", "µs")
    _without_reader(report, size)
    return report


def _p50(values: list[float]) -> float:
    return median(values)


def _p99(values: list[float]) -> float:
    return quantiles(values, n=100, method="inclusive")[-1]


async def _round(subject: str, load: Load) -> tuple[list[float], float]:
    """Return the delay of each chunk in milliseconds, and the CPU seconds for all."""
    command = ("-m", stream_writers.__name__, subject, msgspec.json.encode(load).decode())
    child = await asyncio.create_subprocess_exec(sys.executable, *command, stdin=PIPE, stdout=PIPE)
    assert child.stdin is not None and child.stdout is not None
    try:
        async with asyncio.timeout(ROUND_S):
            if not (address := (await child.stdout.readline()).decode().strip()):
                raise RuntimeError(f"the writers of {subject} did not start")
            with _reader(subject, address) as read:
                streams = [read(str(number)) for number in range(load.streams)]
                assert set(await asyncio.gather(*map(anext, streams))) == {READY}
                before = cpu_by_pid(psutil.Process())
                child.stdin.write(f"{time.monotonic() + 0.05}\n".encode())
                found = await asyncio.gather(*(_delays(one, load.chunks) for one in streams))
                after = cpu_by_pid(psutil.Process())
                for stream in streams:
                    await stream.aclose()
    finally:
        child.stdin.close()
        await child.wait()
    cpu_s = sum(used - before.get(pid, 0.0) for pid, used in after.items())
    return [delay for one in found for delay in one], cpu_s


async def _delays(stream: AsyncIterator[str], chunks: int) -> list[float]:
    delays: list[float] = []
    while len(delays) < chunks:
        written = (await anext(stream)).split(";")[:-1]
        now = time.monotonic()
        delays += [(now - float(at)) * 1000 for at in written]
    return delays


async def _texts(client: AsyncClient, id: str) -> AsyncGenerator[str]:
    async with aclosing(client.stream(seat_of(id), id)) as pieces:
        async for piece in pieces:
            yield piece.text


@contextmanager
def _reader(subject: str, address: str) -> Iterator[Read]:
    if subject != DBOS_POSTGRES:
        yield partial(_texts, AsyncClient(address))
        return
    from dbos import DBOSClient

    peer = DBOSClient(system_database_url=address, use_listen_notify=True)
    try:
        yield lambda id: peer.read_stream_async(id, KEY)
    finally:
        peer.destroy()


def _without_reader(report: Report, size: Size) -> None:
    released = importlib.import_module("tests.released.checkout")
    release = f"release {released.LAST_RELEASE}"
    if subprocess.call(["git", "-C", str(ROOT), "cat-file", "-e", released.LAST_RELEASE]):
        report.missing(release, "it needs a clone with full git history")
        return
    with tempfile.TemporaryDirectory() as folder:
        code = {release: released.checkout(Path(folder), released.LAST_RELEASE), TODAY: ROOT}
        used = defaultdict(list)
        for subject in in_turns(list(code), 2 * size.rounds - 1):
            command = [sys.executable, "-c", UNREAD, str(size.turns)]
            env = {**os.environ, "PYTHONPATH": str(code[subject])}
            used[subject].append(
                float(subprocess.check_output(command, cwd=code[subject], env=env))
            )
    compare(report, used, release, "CPU for a turn of 500 chunks without a reader", "ms")


if __name__ == "__main__":
    print(run(quick="--quick" in sys.argv).as_table())
