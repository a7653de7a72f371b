"""Tells a server that is slow from one that is stuck.

A server reads its whole store at a start after a kill, and writes an index of it at a stop. Both
take as long as the store is large, so neither has a fixed time limit.
"""

import time
from typing import Final

import psutil
import structlog

LOG_EVERY_S: Final = 5.0

BUSY_CPU_SHARE: Final = 0.02
"""The share of a core above which a server counts as working. An idle one uses less."""

log = structlog.get_logger(__name__)


def work_of(pid: int) -> tuple[float, int]:
    """The CPU seconds of a process, and the bytes that it has moved to or from a disk."""
    try:
        process = psutil.Process(pid)
        moved = process.io_counters() if hasattr(process, "io_counters") else None
        return sum(process.cpu_times()[:2]), moved.read_bytes + moved.write_bytes if moved else 0
    except psutil.Error, OSError, ValueError:
        return 0.0, 0


class Progress:
    """Watches a process that is waited for. `event` is logged every few seconds meanwhile."""

    def __init__(self, pid: int, patience_s: float, event: str) -> None:
        self._pid = pid
        self._patience_s = patience_s
        self._event = event
        self._began = self._looked = self._logged = time.monotonic()
        self._work = work_of(pid)

    def is_stuck(self) -> bool:
        """Whether the process has done no work during the last `patience_s` seconds."""
        now = time.monotonic()
        if now - self._logged >= LOG_EVERY_S:
            self._logged = now
            log.warning(self._event, pid=self._pid, for_s=round(now - self._began))
        if now - self._looked < self._patience_s:
            return False
        before = self._work
        self._work = work_of(self._pid)
        self._looked = now
        cpu_s = self._work[0] - before[0]
        moved = self._work[1] - before[1]
        return cpu_s < BUSY_CPU_SHARE * self._patience_s and moved <= 0
