"""The interface of a measured actor system, and the process in which a peer runs.

`python -m benchmarks.peers.face NAME [ABOUT]` reads requests such as `{"do": "ping_pong", "count":
1000}` and answers each with a number. A separate process keeps a peer's threads and memory out of
the other peers' figures.
"""

import asyncio
import gc
import importlib
import json
import os
import sys
from asyncio.subprocess import PIPE, Process
from collections.abc import Mapping
from typing import Any, Final, Protocol

import psutil

ANSWER_S: Final = 120.0
"""Deadline of one request to a peer."""

BURST: Final = 500
"""Messages that are sent one way before the receiver is waited for."""

MODULES: Final[Mapping[str, str]] = {
    "asyncio.Queue": "benchmarks.peers.queues",
    "crewlet": "benchmarks.peers.ours",
    "thespian simpleSystemBase": "benchmarks.peers.thespians",
    "thespian multiprocTCPBase": "benchmarks.peers.thespians",
    "pykka": "benchmarks.peers.pykkas",
    "xoscar": "benchmarks.peers.xoscars",
}
"""Actor systems, and the module whose `open_peer(name)` makes it."""

JOB_QUEUES: Final = "benchmarks.peers.job_workers"
"""The module that makes all other peers."""

NEEDS: Final[Mapping[str, str]] = {"pykka": "pykka", "xoscar": "xoscar"}
"""The package that a peer needs beyond the runtime's dependencies."""


class Peer(Protocol):
    """An actor system. Each operation returns the CPU seconds of its work, without the setup.

    A message and its answer count as two messages.
    """

    def ping_pong(self, count: int) -> float:
        """Two actors send each other one message to and fro until `count` were handled."""

    def one_way(self, count: int) -> float:
        """One sends, the other handles; the sender waits after each `BURST`."""

    def ask(self, count: int) -> float:
        """A caller outside the system asks and waits for the answer, `count` times."""

    def create(self, count: int) -> float:
        """Create actors until all are ready for a message. They stay alive."""

    def wait_for(self, pending: int) -> None:
        """Keep this many timers pending. NotImplementedError if the system has no timers."""

    def close(self) -> None:
        """Stop all actors."""


def bursts(count: int) -> list[int]:
    """`count` messages, cut into bursts."""
    whole, rest = divmod(count, BURST)
    return [BURST] * whole + ([rest] if rest else [])


def resident() -> int:
    """Bytes of this process and of all that it forked; what they share is counted once."""
    gc.collect()
    return sum(one.memory_full_info().pss for one in (psutil.Process(), *_forked()))


def spent_elsewhere() -> float:
    """Seconds of the processor that the processes used which this one forked."""
    times = [one.cpu_times() for one in _forked()]
    return float(sum(one.user + one.system for one in times))


def _forked() -> list[psutil.Process]:
    """The forked processes, including detached ones: all share this command line."""
    mine = psutil.Process()
    line, every = mine.cmdline(), psutil.process_iter(["cmdline"])
    return [one for one in every if one.info["cmdline"] == line and one.pid != mine.pid]


# -- the process, as the benchmark sees it ----------------------------------------------------


class Measured:
    """One peer in its process. `about` are further arguments for it."""

    def __init__(self, name: str, *about: str) -> None:
        self.name = name
        self._about = about
        self._child: Process | None = None

    async def open(self) -> None:
        command = (sys.executable, "-m", "benchmarks.peers.face", self.name, *self._about)
        self._child = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)

    async def do(self, what: str, count: int) -> float:
        """Send a request and return the answer. RuntimeError if the process has ended."""
        assert self._child is not None
        assert self._child.stdin is not None and self._child.stdout is not None
        self._child.stdin.write(json.dumps({"do": what, "count": count}).encode() + b"\n")
        async with asyncio.timeout(ANSWER_S):
            line = await self._child.stdout.readline()
        if not line:
            raise RuntimeError(f"{self.name} ended while it was asked for {what}")
        return float(line)

    async def close(self) -> None:
        if self._child is not None:
            self._child.stdin.close()  # type: ignore[union-attr]
            await self._child.wait()


# -- the process itself -----------------------------------------------------------------------


def _serve(name: str, *about: str) -> None:
    module = importlib.import_module(MODULES.get(name, JOB_QUEUES))
    peer: Peer = module.open_peer(name, *about)
    try:
        for line in sys.stdin:
            asked: dict[str, Any] = json.loads(line)
            os.write(1, f"{_answer(peer, asked['do'], asked['count'])}\n".encode())
    finally:
        peer.close()


def _answer(peer: Peer, what: str, count: int) -> float:
    if what == "memory":  # KiB that each of `count` actors adds
        before = resident()
        peer.create(count)
        return (resident() - before) / 1024 / count
    if what == "wait_for":
        peer.wait_for(count)
        return 0.0
    return float(getattr(peer, what)(count))


if __name__ == "__main__":
    _serve(*sys.argv[1:])
