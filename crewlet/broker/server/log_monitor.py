"""Reads the embedded server's log to detect a full disk and refused peers.

A peer is refused for a wrong certificate authority, a wrong secret or a duplicate name. Only the
log says so; otherwise a refused member would wait for a leader without a reason.
"""

import contextlib
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final, Literal

from crewlet.broker.server.space import Space, disk_usage

MOST_READ: Final = 256 * 1024

CHECK_EVERY_S: Final = 2.0
"""Interval between checks of the log."""

ROOM_BYTES: Final = 64 * 2**20
"""How much must be free before a full disk counts as usable again: room for several of the largest
messages. On a small disk, a quarter of its size is enough."""

_FULL: Final = ("no space left on device", "disk quota exceeded", "out of space")

_WRITE_ERROR: Final = re.compile(
    r"\[(?:ERR|WRN)\] (.*(?:critical write error|disabling JetStream|will be DISABLED).*)",
    re.IGNORECASE,
)

type Finding = Literal["fine", "full", "still full", "room again"]

REPORT_EVERY_S: Final = 60.0
"""Interval between reports of the same refusal. A member retries several times a second."""

_REFUSED: Final = re.compile(
    r"\[ERR\] (\S+):\d+ - [rl]id:\d+ - "
    r"(.*(?:handshake error|authentication error|Authorization Violation|duplicate name).*)"
)


class LogTail:
    """Reads what is appended to a log, starting at its current end."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._read_to = _size(path)

    def new_lines(self) -> str:
        """Return the text appended since the last call, at most the last MOST_READ bytes. A log
        that has shrunk was rotated and is read from its start."""
        size = _size(self._path)
        begin = 0 if size < self._read_to else max(self._read_to, size - MOST_READ)
        self._read_to = size
        if begin == size:
            return ""
        with contextlib.suppress(OSError), self._path.open("rb") as file:
            file.seek(begin)
            return file.read(size - begin).decode(errors="replace")
        return ""


def _size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0


def finding(lines: str, *, was_full: bool, free: int, total: int) -> Finding:
    """Classify the disk's state from new log lines and its `free` and `total` bytes."""
    log_says_full = any(words in lines for words in _FULL)
    if not was_full:
        return "full" if log_says_full or Space(total, free).full else "fine"
    return "room again" if free >= min(ROOM_BYTES, total // 4) else "still full"


class DiskWatch:
    """Detects a full disk from the server's log or the free space, and its recovery.

    `write_error` is the last logged error after which the server stores nothing more."""

    def __init__(
        self,
        log: Path,
        folder: Path,
        usage: Callable[[Path], tuple[int, int, int]] = disk_usage,
    ) -> None:
        self._log = LogTail(log)
        self._folder = folder
        self._usage = usage
        self.full = False
        self.write_error = ""

    def look(self) -> Finding:
        """Read the new log lines and return the disk's state."""
        total, _, free = self._usage(self._folder)
        lines = self._log.new_lines()
        for words in _WRITE_ERROR.findall(lines):
            self.write_error = words.strip()[:300]
        found = finding(lines.lower(), was_full=self.full, free=free, total=total)
        self.full = found in ("full", "still full")
        return found


def refusals(lines: str) -> list[tuple[str, str]]:
    """Return the host and error text of each refusal, in order and without duplicates."""
    found = ((host, words.strip()[:200]) for host, words in _REFUSED.findall(lines))
    return list(dict.fromkeys(found))


class PeerRefusals:
    """Reports refused peers from the server's log, with a rate limit."""

    def __init__(self, tail: LogTail) -> None:
        self._tail = tail
        self._reported_at: dict[tuple[str, str], float] = {}

    def look(self, now: float) -> list[tuple[str, str]]:
        """Return the new refusals not reported in the last REPORT_EVERY_S. `now` is monotonic."""
        fresh = [
            refusal for refusal in refusals(self._tail.new_lines()) if self._is_due(refusal, now)
        ]
        self._reported_at = {
            refusal: at for refusal, at in self._reported_at.items() if now - at < REPORT_EVERY_S
        }
        self._reported_at |= dict.fromkeys(fresh, now)
        return fresh

    def _is_due(self, refusal: tuple[str, str], now: float) -> bool:
        reported_at = self._reported_at.get(refusal)
        return reported_at is None or now - reported_at >= REPORT_EVERY_S
