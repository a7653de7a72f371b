"""A node of `crewlet up` while 1,000 tasks of one seat wait with `holds_seat=False`."""

import asyncio
import signal
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median
from typing import Final

import psutil

from actors.admin import AdminClient, socket_path
from benchmarks.load import cpu_by_pid
from benchmarks.report import Report
from crewlet import AsyncClient

COMPANY: Final = '{name: Bench, roles: [{name: dev, handler: {python: "waits:work"}}]}'
HANDLER: Final = """
from crewlet import Suspend

async def work(turn):
    if turn.text == "hello":
        return "hello"
    order = await turn.step("find", lambda key: turn.text)
    if turn.text == "yes":
        return order
    return Suspend(order, holds_seat=False, timeout_s=86_400)
"""
SETTLE_S: Final = 3.0


def run(*, quick: bool) -> Report:
    report = Report("suspended")
    asyncio.run(measure(report, tasks=10 if quick else 1000, idle_s=0.5 if quick else 30.0))
    return report


async def measure(report: Report, tasks: int, idle_s: float) -> None:
    ids = [f"order-{number}" for number in range(tasks)]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "company.yaml").write_text(COMPANY)
        (folder / "waits.py").write_text(HANDLER)
        client = AsyncClient(folder / "data")
        admin = AdminClient(folder / "data")

        async def complete(id: str) -> None:
            await admin.acall("run.complete", {"handle": "dev", "run_id": id, "text": "yes"})

        async def check(id: str) -> None:
            while not (status := await client.status("dev", id)).has_ended:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            if status.answer != id:
                raise RuntimeError(f"{id} has resumed with the steps of {status.answer}")

        async with _node(report, "none waits", folder, client) as process:
            await _beside(report, "none waits", client, process, idle_s / 3)
            await _for_each(ids, lambda id: client.send("dev", id, id=id))
            await client.request("dev", "hello")
        async with _node(report, f"{tasks:,} wait", folder, client) as process:
            await _beside(report, f"{tasks:,} wait", client, process, idle_s)
            began = time.monotonic()
            await _for_each(ids, complete)
            await _for_each(ids, check)
            report.add(f"{tasks:,} wait", "all resumed and answered", "s", time.monotonic() - began)


async def _beside(
    report: Report, subject: str, client: AsyncClient, process: psutil.Process, idle_s: float
) -> None:
    took_ms = []
    for _ in range(50):
        began = time.monotonic()
        await client.request("dev", "hello")
        took_ms.append(1000 * (time.monotonic() - began))
    report.add(subject, "another task", "ms", median(took_ms))
    await asyncio.sleep(min(SETTLE_S, idle_s))
    before = sum(cpu_by_pid(process).values())
    await asyncio.sleep(idle_s)
    spent_s = sum(cpu_by_pid(process).values()) - before
    report.add(subject, "idle node and its server", "% of a core", 100 * spent_s / idle_s)


@asynccontextmanager
async def _node(
    report: Report, subject: str, folder: Path, client: AsyncClient
) -> AsyncIterator[psutil.Process]:
    words = ("up", "company.yaml", "--data", "data", "--port", "0", "--quiet")
    began = time.monotonic()
    child = await asyncio.create_subprocess_exec(
        sys.executable, "-m", "crewlet", *words, cwd=folder, stdout=asyncio.subprocess.DEVNULL
    )
    try:
        # A client waits only briefly for a node that has no socket yet.
        while child.returncode is None and not socket_path(folder / "data").exists():  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        await client.request("dev", "hello", timeout_s=120)
        report.add(subject, "start to the first answer", "s", time.monotonic() - began)
        yield psutil.Process(child.pid)
    finally:
        child.send_signal(signal.SIGTERM)
        await child.wait()


async def _for_each(ids: list[str], call: Callable[[str], Awaitable[object]]) -> None:
    for first in range(0, len(ids), 20):
        await asyncio.gather(*map(call, ids[first : first + 20]))
