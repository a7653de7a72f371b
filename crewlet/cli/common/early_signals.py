"""Handles SIGTERM and SIGINT during start-up, before a command installs its own handlers.

The kernel discards a signal without a handler for process 1 of a container, so a stop during the
imports would be lost.
"""

import signal
from types import FrameType

STOPPED = 0
INTERRUPTED = 130

_received: list[int] = []


def obey_early() -> None:
    """Exit with 0 on SIGTERM and with 130 on SIGINT, until `up` installs its handlers."""
    for number in (signal.SIGTERM, signal.SIGINT):
        # Respect a signal that the parent ignores (nohup, a background job).
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, _exit)


def stop_was_asked() -> int | None:
    """Return the exit code of an early stop that Python swallowed, or None.

    Python prints and discards an exception that is raised in `__del__` or in an import callback.
    """
    if not _received:
        return None
    return INTERRUPTED if _received[0] == signal.SIGINT else STOPPED


def _exit(number: int, frame: FrameType | None) -> None:
    _received.append(number)
    raise SystemExit(INTERRUPTED if number == signal.SIGINT else STOPPED)
