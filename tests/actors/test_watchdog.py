"""The watchdog, in this process and in a child process whose loop is blocked."""

import asyncio
import subprocess
import sys
import threading

import pytest

from actors.watchdog import STALLED_EXIT_CODE, Watchdog

pytestmark = pytest.mark.real

STALL = """
import asyncio, time
from actors.watchdog import Watchdog

async def main():
    dog = Watchdog(0.3)
    print("beating", flush=True)
    dog.arm()
    time.sleep(30)
    print("never", flush=True)

asyncio.run(main())
"""


def test_a_blocked_loop_exits_the_process_with_code_75() -> None:
    ended = subprocess.run(
        [sys.executable, "-c", STALL], capture_output=True, text=True, timeout=20, check=False
    )
    assert ended.returncode == STALLED_EXIT_CODE
    assert ended.stdout == "beating\n"
    assert "stood still" in ended.stderr


def test_a_running_loop_does_not_trigger_and_disarm_ends_the_thread() -> None:
    calls: list[float] = []

    async def main() -> None:
        now = 0.0  # advanced by the loop, so that a busy machine does not count as a blocked loop
        dog = Watchdog(0.2, stalled=calls.append, now=lambda: now)
        dog.arm()
        for _ in range(10):
            await asyncio.sleep(0.05)
            now += 0.05
        dog.disarm()
        dog.disarm()
        assert "watchdog" not in {thread.name for thread in threading.enumerate()}

    asyncio.run(main())
    assert calls == []


def test_the_watchdog_ends_when_its_loop_is_closed() -> None:
    calls: list[float] = []
    now = 0.0
    dog = Watchdog(0.1, stalled=calls.append, now=lambda: now)

    async def main() -> None:
        dog.arm()

    asyncio.run(main())
    now = 100.0
    watching = dog._thread
    assert watching is not None
    watching.join(timeout=10)
    assert not watching.is_alive() and calls == []


def test_a_loop_that_its_owner_has_stopped_is_not_blocked() -> None:
    calls: list[float] = []
    times, looked = iter(range(0, 10**9, 100)), threading.Event()

    def now() -> float:
        if not armed.is_set() or loop.is_running():
            return 0.0
        if (value := next(times)) >= 1000:
            looked.set()
        return value

    async def main() -> None:
        dog.arm()

    armed, loop = threading.Event(), asyncio.new_event_loop()
    dog = Watchdog(0.1, stalled=lambda lag_s: (calls.append(lag_s), looked.set()), now=now)
    loop.run_until_complete(main())
    armed.set()
    assert looked.wait(10)
    dog.disarm()
    loop.close()
    assert calls == []


def test_a_single_clock_jump_does_not_trigger_the_watchdog() -> None:
    """A process resumed after SIGSTOP sees the same: the first check finds an old heartbeat."""
    calls: list[float] = []
    lags = [100.0, 0.0, 100.0, 0.0]

    def now() -> float:
        checking = threading.current_thread().name == "watchdog"
        return lags.pop(0) if checking and lags else 0.0

    async def main() -> None:
        dog = Watchdog(0.1, stalled=calls.append, now=now)
        dog.arm()
        while lags and not calls:
            await asyncio.sleep(0.01)
        dog.disarm()

    asyncio.run(main())
    assert calls == []
