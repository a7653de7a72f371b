"""Kills child processes on a hard exit, and reaps orphans when the node is process 1.

A process that outlives its parent becomes a child of process 1 and stays a zombie until it is
reaped. Only children that this process did not start are reaped: asyncio waits for its own.
"""

import asyncio
import os
import signal
from typing import Final

import psutil
import structlog

REAP_EVERY_S: Final = 1.0

log = structlog.get_logger(__name__)


def reap_orphans() -> None:
    """If this is process 1, reap orphans periodically for as long as the event loop runs."""
    if os.getpid() == 1:
        _Reaper(asyncio.get_running_loop()).sweep()


def end_children() -> None:
    """Kill every child and its process group: command handlers and an embedded broker.

    Acknowledged work is already on disk, and the rest is delivered again."""
    for child in psutil.Process().children():
        for end in (os.killpg, os.kill):
            try:
                end(child.pid, signal.SIGKILL)
            except OSError:
                continue


class _Reaper:
    """Reaps zombies that are seen in two sweeps: asyncio reaps its own children sooner."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._seen: frozenset[int] = frozenset()

    def sweep(self) -> None:
        zombies = frozenset(child.pid for child in psutil.Process().children() if _is_zombie(child))
        for pid in sorted(zombies & self._seen):
            try:
                os.waitpid(pid, os.WNOHANG)
            except ChildProcessError:
                continue
        self._seen = zombies
        self._loop.call_later(REAP_EVERY_S, self.sweep)


def _is_zombie(child: psutil.Process) -> bool:
    try:
        return bool(child.status() == psutil.STATUS_ZOMBIE)
    except psutil.Error:
        return False
