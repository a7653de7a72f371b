"""Fails a test that starts a process or depends on the wall clock, unless it is `real` or `long`.

The rule looks at what a test sets up, and not at how long it then waits. So it gives the same
verdict on a busy machine.
"""

import asyncio
import functools
import signal
import sys
import threading
import time

import pytest

STARTS = {"subprocess.Popen", "os.fork", "os.forkpty", "os.posix_spawn", "os.system"}
HANG_S = 250
"""A timer this long only catches a hang. `asyncio.run` sets one since Python 3.12."""
MOST_CPU_S = 120


class WallClock:
    def __init__(self) -> None:
        self._uses: set[str] = set()
        self._of_fixtures: dict[object, set[str]] = {}
        self._older_threads: set[int | None] = set()
        call_at = asyncio.BaseEventLoop.call_at
        sleep = time.sleep

        @functools.wraps(call_at)
        def watched_call_at(loop, when, *args, **options):
            if type(loop).time is asyncio.BaseEventLoop.time and when - loop.time() < HANG_S:
                self._note("sets a timer on the wall clock")
            return call_at(loop, when, *args, **options)

        def watched_sleep(seconds):
            if seconds:
                self._note("sleeps")
            sleep(seconds)

        def audit(event, arguments):
            if event in STARTS:
                self._note("starts a process")

        asyncio.BaseEventLoop.call_at = watched_call_at
        time.sleep = watched_sleep
        sys.addaudithook(audit)

    def _note(self, use: str) -> None:
        if threading.get_ident() not in self._older_threads:
            self._uses.add(use)

    def pytest_runtest_logstart(self) -> None:
        self._uses = set()
        self._older_threads = {one.ident for one in threading.enumerate()} - {threading.get_ident()}

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        """A shared fixture counts for each of its tests, and not only for the first."""
        before = self._uses
        self._uses = set()
        try:
            return (yield)
        finally:
            self._of_fixtures[fixturedef] = self._uses
            self._uses = before

    @pytest.fixture(autouse=True)
    def _no_wall_clock(self, request):
        if request.node.get_closest_marker("real") or request.node.get_closest_marker("long"):
            yield
            return
        signal.signal(signal.SIGPROF, _hangs)
        signal.setitimer(signal.ITIMER_PROF, MOST_CPU_S)
        yield
        signal.setitimer(signal.ITIMER_PROF, 0)
        fixtures = request._fixture_defs.values()
        if uses := self._uses.union(*(self._of_fixtures.get(one, ()) for one in fixtures)):
            remedy = "use virtual time, or mark it `@pytest.mark.real`"
            pytest.fail(f"this test {' and '.join(sorted(uses))}: {remedy}", pytrace=False)


def _hangs(number, frame):
    pytest.fail(f"Timeout: this test has used {MOST_CPU_S} s of CPU")
