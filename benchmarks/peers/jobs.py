"""Task queues on Redis as contestants of `pull`.

A job has 500 bytes, does nothing, and is acknowledged after it ran. Each queue has its own redis-
server, which syncs like the broker.
"""

import tempfile
from collections.abc import Mapping, Sequence
from contextlib import AsyncExitStack
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from benchmarks.contestants import Contestant
from benchmarks.peers.face import Measured
from benchmarks.peers.redis_server import PROGRAM, find_redis, redis_server
from benchmarks.place import Place
from benchmarks.report import Report
from crewlet.broker.settings import Sync

QUEUES: Final[Mapping[str, str]] = {"dramatiq, redis": "dramatiq", "celery, redis": "celery"}
"""The task queues, and the package that each needs."""


class JobQueue(Contestant):
    """A task queue with its own worker process and redis-server."""

    def __init__(self, subject: str, sync: Sync) -> None:
        self.subject = subject
        self._sync = sync
        self._closing = AsyncExitStack()

    async def open(self, place: Place) -> None:
        folder = self._closing.enter_context(tempfile.TemporaryDirectory())
        url = await self._closing.enter_async_context(redis_server(Path(folder), self._sync))
        self._worker = Measured(self.subject, url)
        await self._worker.open()
        self._closing.push_async_callback(self._worker.close)

    async def fill(self, place: Place, bodies: Sequence[bytes]) -> None:
        await self._worker.do("fill", len(bodies))

    async def drain(self, count: int) -> None:
        await self._worker.do("drain", count)

    async def emptied(self, place: Place) -> None:
        """Nothing to do: `drain` waits until Redis has no job left."""

    async def close(self) -> None:
        await self._closing.aclose()


def job_queues(sync: Sync) -> list[Contestant]:
    """The task queues that are installed."""
    return [JobQueue(subject, sync) for subject in QUEUES if not _lack(subject)]


def name_missing(report: Report) -> None:
    """Add a row for each task queue that is not installed."""
    for subject in QUEUES:
        if lack := _lack(subject):
            report.missing(subject, lack)


def _lack(subject: str) -> str:
    if find_spec(QUEUES[subject]) is None:
        return "not installed (pip install '.[bench]')"
    if find_redis() is None:
        return f"no {PROGRAM} on the PATH (apt install redis-server)"
    return ""
