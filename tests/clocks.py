"""Clocks that leave out the time in which the machine runs other processes."""

import asyncio
import gc
import selectors
import time
from contextlib import contextmanager

is_benchmark = False
"""True under `pytest -m timed`, which `make bench` runs. CPU time differs between machines and
with their load, so other runs check only the results of those tests."""


def within(used_s, most_s):
    return used_s < most_s or not is_benchmark


@contextmanager
def cpu_clock():
    """Yield a function that returns this thread's CPU seconds since the start of the block.

    The collector is off, because its cost depends on what earlier tests left in the process.
    """
    enabled, began = gc.isenabled(), time.thread_time()
    gc.disable()
    try:
        yield lambda: time.thread_time() - began
    finally:
        if enabled:
            gc.enable()


@contextmanager
def at_most_cpu(seconds):
    with cpu_clock() as used_s:
        yield
        assert within(used_s(), seconds)


class _IdleSelector(selectors.DefaultSelector):
    """Adds up the waits that ended without an event."""

    idle_s = 0.0

    def select(self, timeout=None):
        events = super().select(timeout)
        if timeout and not events:
            self.idle_s += timeout
        return events


class _IdleLoop(asyncio.SelectorEventLoop):
    def __init__(self):
        self._waits = _IdleSelector()
        super().__init__(self._waits)

    def time(self):
        return self._waits.idle_s


def run_on_idle_time(main):
    """Like `asyncio.run`, but the loop's clock advances only while the loop has nothing to do.

    For a server and its clients on one loop: a stalled process misses none of their deadlines.
    """
    with asyncio.Runner(loop_factory=_IdleLoop) as runner:
        return runner.run(main)
