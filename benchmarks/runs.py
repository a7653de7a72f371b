"""What the gateway adds to a request, its memory during a large push, and what runs cost."""

import asyncio
import http.client
import json
import multiprocessing
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Final

import psutil

from benchmarks.report import Report

if TYPE_CHECKING:
    from crewlet import Node

REQUEST_BYTES: Final = 45_000
"""As much as a first request of Claude Code."""

MB: Final = 1_000_000
_COMMAND: Final = f"{'0' * 40} {'a' * 40} refs/heads/crewlet/dev/a\0report-status".encode()
_PROGRAM: Final = """#!/bin/sh
until [ -e GO ]; do
    echo '{"type": "assistant", "message": {"content": [{"type": "text", "text": "Working."}]}}'
    sleep 0.5
done
echo '{"type": "result", "result": "done"}'
"""


class _Host(BaseHTTPRequestHandler):
    """Reads a request and answers at once, so that only the way to it is measured."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        left = int(self.headers["Content-Length"])
        while left:
            left -= len(self.rfile.read(min(left, MB)))
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")


def _post(client: http.client.HTTPConnection, path: str, size: int) -> float:
    """Return the seconds until the answer's first byte."""
    head = b"%04x%b0000" % (len(_COMMAND) + 4, _COMMAND)

    def body() -> Iterator[bytes]:
        yield head + bytes(min(size, MB))
        yield from (bytes(MB) for _ in range(size // MB - 1))

    began = time.perf_counter()
    client.request("POST", path, body(), {"Content-Length": str(len(head) + size)})
    response = client.getresponse()
    took = time.perf_counter() - began
    if (response.status, response.read()) != (200, b"{}"):
        raise RuntimeError(f"the request has failed with {response.status}")
    return took


def _client(url: str, count: int, size: int) -> None:
    """Runs as its own process, also inside the sandbox."""
    host, _, path = url.removeprefix("http://").partition("/")
    client = http.client.HTTPConnection(host)
    print(statistics.median(_post(client, f"/{path}/git-receive-pack", size) for _ in range(count)))


async def _timed(argv: list[str]) -> float:
    done = await asyncio.to_thread(subprocess.run, argv, capture_output=True, check=True)
    return float(done.stdout)


async def _measure(report: Report, site: str, folder: Path, *, quick: bool) -> None:
    from crewlet import Node, Turn
    from crewlet.agents.gateway.turn_gateway import gateway_of, serve_git
    from crewlet.agents.turn_workspace import sandboxed
    from crewlet.company import parse_company
    from crewlet.company.sections.workspace import WorkspaceSpec

    count, megabytes = (30, 50) if quick else (300, 500)
    ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def compare(turn: Turn) -> None:
        gateway = gateway_of(turn)
        assert gateway is not None
        serve_git(gateway, turn, WorkspaceSpec(repo=f"{site}/app", network=()))

        async def both(count: int, size: int) -> tuple[float, float]:
            script = [sys.executable, "-m", __name__]
            sizes = [str(count), str(size)]
            inside = [*script, f"{gateway.url}/git/app", *sizes]
            closed = sandboxed(inside, writable=[], readable=[Path.cwd()], turn=turn)
            return await _timed([*script, f"{site}/app", *sizes]), await _timed(closed)

        direct, through = await both(count, REQUEST_BYTES)
        report.add("direct", "first byte of a request of 45 KB, median", "ms", direct * 1000)
        report.add("relay and gateway", "the same", "ms", through * 1000, through / direct)
        report.add("relay and gateway", "added", "ms", (through - direct) * 1000)
        node = psutil.Process()
        before = most = node.memory_info().rss
        pushing = asyncio.create_task(both(1, megabytes * MB))
        while not (await asyncio.wait([pushing], timeout=0.02))[0]:
            most = max(most, node.memory_info().rss)
        direct, through = pushing.result()
        report.add("direct", f"a push of {megabytes} MB", "MB/s", megabytes / direct)
        report.add("relay and gateway", "the same", "MB/s", megabytes / through, direct / through)
        report.add("node", "growth of its memory during that push", "MiB", (most - before) / 2**20)

    async def work(turn: Turn) -> None:
        try:
            ended.set_result(await compare(turn))
        except Exception as error:
            ended.set_exception(error)

    text = json.dumps({"name": "A", "roles": [{"name": "Dev", "workspace": {"network": []}}]})
    async with Node(parse_company(text), turn=work, data=folder / "data", web=False) as running:
        await running.send("dev", "measure")
        await ended


async def _many_runs(report: Report, folder: Path, *, quick: bool) -> None:
    """Each program prints a step twice a second, until a file tells it to answer."""
    from crewlet import Node
    from crewlet.company import NodeIdentity, NodeSettings, parse_company

    count, seconds = (5, 2) if quick else (50, 45)
    program, go = folder / "claude", folder / "go"
    program.write_text(_PROGRAM.replace("GO", str(go)))
    program.chmod(0o755)
    company = {
        "name": "A",
        "handler": {"program": "claude", "executable": str(program)},
        "workspace": {"sandbox": "off"},
        "roles": [{"name": f"Dev{n}"} for n in range(count)],
    }
    settings = NodeSettings(node=NodeIdentity(id="n1", max_concurrent=count))
    answers: asyncio.Queue[str] = asyncio.Queue()
    node = Node(parse_company(json.dumps(company)), settings=settings, data=folder / "d", web=False)
    node.on_answer(lambda seat, answer: answers.put_nowait(answer))
    async with node, asyncio.timeout(600):
        for seat in node.company.agents():
            await node.send(seat.handle, "work")
        before = set(await _leases(node))
        while len(pids := await _runners(node)) < count:  # noqa: ASYNC110 - rows have no event
            await asyncio.sleep(0.2)
        cpu_s, stall_s = time.process_time(), await _longest_stall(seconds)
        share = (time.process_time() - cpu_s) / seconds
        memory = [psutil.Process(pid).memory_info().rss for pid in pids]
        go.touch()
        for _ in range(count):
            await answers.get()
        lost = len(before - set(await _leases(node)))
    runs = f"{count} runs on one node"
    report.add("runner", "resident memory, the largest", "MiB", max(memory) / 2**20)
    report.add(runs, "leases and sessions lost", "count", lost)
    report.add(runs, "longest stall of the node's loop", "ms", stall_s * 1000)
    report.add(runs, "the node's CPU, at two steps a second each", "%", share * 100)


async def _runners(node: Node) -> list[int]:
    return [run.process.pid for run in await node.runs.all() if run.process and run.process.pid]


async def _leases(node: Node) -> list[tuple[str, int]]:
    return [(row.resource, row.epoch) for row in await node.fleet.leases() if row.state == "held"]


async def _longest_stall(seconds: float) -> float:
    until, longest = time.monotonic() + seconds, 0.0
    while (began := time.monotonic()) < until:
        await asyncio.sleep(0.01)
        longest = max(longest, time.monotonic() - began - 0.01)
    return longest


def run(*, quick: bool) -> Report:
    from crewlet.agents.workspaces.sandbox.confinement import why_unavailable

    report = Report("runs")
    with TemporaryDirectory() as folder:
        asyncio.run(_many_runs(report, Path(folder), quick=quick))
    if why_unavailable():
        report.missing("relay and gateway", "bwrap does not work here")
        return report
    with ThreadingHTTPServer(("127.0.0.1", 0), _Host) as server, TemporaryDirectory() as folder:
        host = multiprocessing.get_context("fork").Process(target=server.serve_forever)
        host.start()
        try:
            site = f"http://127.0.0.1:{server.server_port}"
            asyncio.run(_measure(report, site, Path(folder), quick=quick))
        finally:
            host.kill()
    return report


if __name__ == "__main__":
    _client(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
