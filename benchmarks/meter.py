"""Measures the wall time and the CPU time of a block."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import psutil


@dataclass
class Meter:
    """`cpu_s` counts all threads of this process, and the process `server_pid` if there is one."""

    server_pid: int | None = None
    wall_s: float = 0.0
    cpu_s: float = 0.0

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Add the block's wall time and CPU time."""
        with self.cpu_only():
            began = time.perf_counter()
            yield
            self.wall_s += time.perf_counter() - began

    @contextmanager
    def cpu_only(self) -> Iterator[None]:
        """Add the CPU time of work that the caller does not wait for."""
        server, own = self._server_cpu_s(), time.process_time()
        yield
        self.cpu_s += time.process_time() - own + self._server_cpu_s() - server

    def _server_cpu_s(self) -> float:
        if self.server_pid is None:
            return 0.0
        if sys.platform == "linux":
            # The id that clock_getcpuclockid(3) returns. psutil counts in steps of 10 ms.
            return time.clock_gettime((~self.server_pid << 3) | 2)
        return float(sum(psutil.Process(self.server_pid).cpu_times()[:2]))
