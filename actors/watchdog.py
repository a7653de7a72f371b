"""The watchdog: exits the process if its event loop is blocked for longer than its leases last.

A blocked loop can neither renew nor release, so other nodes own its seats by the time it resumes.
Fences reject its completions but cannot stop its handlers' side effects. So the process exits
immediately, and its supervisor restarts it.
"""

import asyncio
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Final, NoReturn

STALLED_EXIT_CODE: Final = 75
"""The exit code, EX_TEMPFAIL: the process should be restarted."""

POLL_S: Final = 1.0


def leave(lag_s: float) -> NoReturn:
    """Exit without flushing, closing or waiting: the blocking code may hold any lock."""
    text = f"crewlet: the event loop stood still for {lag_s:.1f} s, longer than its leases last\n"
    os.write(sys.__stderr__.fileno() if sys.__stderr__ else 2, text.encode())
    os._exit(STALLED_EXIT_CODE)


class Watchdog:
    """A thread that calls `stalled` if the loop misses its heartbeat for more than `limit_s`.

    It is active between `arm` and `disarm`, and ends by itself when the loop is closed. A loop that
    its owner has stopped, as between two calls of `run_until_complete`, is not blocked.
    """

    def __init__(
        self,
        limit_s: float,
        *,
        stalled: Callable[[float], None] = leave,
        now: Callable[[], float] = time.monotonic,
    ) -> None:
        self._limit_s = limit_s
        self._beat_s = min(POLL_S, limit_s / 5)
        self._stalled = stalled
        self._now = now
        self._loop: asyncio.AbstractEventLoop | None = None
        self._last = float("inf")  # the time of the last heartbeat
        self._timer: asyncio.TimerHandle | None = None
        self._off = threading.Event()
        self._thread: threading.Thread | None = None

    def arm(self) -> None:
        """Watch the running loop."""
        self._loop = asyncio.get_running_loop()
        self._off.clear()
        self._beat()
        self._thread = threading.Thread(target=self._watch, name="watchdog", daemon=True)
        self._thread.start()

    def disarm(self) -> None:
        """Stop watching and join the thread. Idempotent."""
        self._off.set()
        if self._timer is not None:
            self._timer.cancel()
        if self._thread is not None and self._thread is not threading.current_thread():
            self._thread.join()
        self._thread = self._timer = None

    def _beat(self) -> None:
        assert self._loop is not None
        self._last = self._now()
        self._timer = self._loop.call_later(self._beat_s, self._beat)

    def _watch(self) -> None:
        """Check the heartbeat. A process resumed after SIGSTOP also has an old heartbeat, so the
        loop gets one more interval before it counts as stalled."""
        was_late = False
        while not self._off.wait(self._beat_s):
            if self._loop is None or self._loop.is_closed():
                return
            now = self._now()
            if not self._loop.is_running():
                self._last = now
            lag_s = now - self._last
            if lag_s <= self._limit_s:
                was_late = False
            elif was_late:
                self._stalled(lag_s)
                return
            else:
                was_late = True
