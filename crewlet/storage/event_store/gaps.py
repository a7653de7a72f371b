"""Tracks the periods for which a node's event store lacks events, as after a crash.

A refill copies the missing events from the broker. This also tracks from which time a refill is
needed. A file keeps both across restarts.
"""

import contextlib
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from crewlet.common import disk
from crewlet.storage.event_store.rows import Gap, micros, moment
from crewlet.storage.event_store.schema import MINUTE

MAX_GAPS: Final = 50
JOIN_WITHIN: Final = 5 * MINUTE


class _GapsFile(Struct, frozen=True):
    running: bool = False
    refill_from: int | None = None
    gaps: tuple[Gap, ...] = ()


class Gaps:
    """Times are microseconds. Any thread may call it; only `load` and `save` touch the disk."""

    def __init__(self, path: Path | None) -> None:
        self.on_refill_due: Callable[[], None] = lambda: None
        self.dropped = 0
        self.all: tuple[Gap, ...] = ()
        self._path = path
        self._lock = threading.RLock()
        # From when a refill is asked for, and from when one is running. None if there is none.
        self._refill_due_from: int | None = None
        self._refilling_from: int | None = None
        self._saved: _GapsFile | None = None

    def note(self, since: int, until: int, reason: str, *, dropped: int = 0) -> None:
        """Add a gap, or extend a nearby one with the same reason."""
        with self._lock:
            self.dropped += dropped
            others = []
            for gap in self.all:
                start = micros(gap.since)
                end = micros(gap.until)
                near = start - JOIN_WITHIN <= until and since <= end + JOIN_WITHIN
                if near and gap.reason == reason:
                    since = min(since, start)
                    until = max(until, end)
                else:
                    others.append(gap)
            if len(others) >= MAX_GAPS:  # the oldest are joined, so that none is forgotten
                times = [at for gap in others[:2] for at in (gap.since, gap.until)]
                others[:2] = [Gap(min(times), max(times), "several earlier gaps")]
            self.all = (*others, Gap(moment(since), moment(until), reason))

    def lost(self, since: int, until: int, reason: str, *, dropped: int = 0) -> None:
        """Add a gap whose events the broker may still have, and ask for a refill."""
        with self._lock:
            self.note(since, until, reason, dropped=dropped)
            *others, gap = self.all
            self.all = (*others, replace(gap, refill="due"))
            self.refill_from(since)

    def refill_from(self, since: int) -> None:
        """Ask for the events since this time to be copied from the broker."""
        with self._lock:
            was_due = self._refill_due_from is not None
            self._refill_due_from = _earlier(self._refill_due_from, since)
        if not was_due:
            self.on_refill_due()

    def begin_refill(self) -> int | None:
        """Return the time to refill from, or None if none is due. It is due until `end_refill`."""
        with self._lock:
            self._refilling_from = _earlier(self._refilling_from, self._refill_due_from)
            self._refill_due_from = None
            return self._refilling_from

    def end_refill(self) -> None:
        """Mark the gaps as refilled, unless another refill has become due meanwhile."""
        with self._lock:
            self._refilling_from = None
            if self._refill_due_from is None:
                self.all = tuple(
                    replace(gap, refill="done") if gap.refill == "due" else gap for gap in self.all
                )

    def withdraw(self, reason: str) -> None:
        """Remove the gaps with this reason, because their events can be read again."""
        with self._lock:
            self.all = tuple(gap for gap in self.all if gap.reason != reason)

    def forget(self, before: int) -> None:
        """Remove the gaps that ended before this time."""
        with self._lock:
            self.all = tuple(gap for gap in self.all if micros(gap.until) >= before)

    def load(self) -> bool:
        """Read the file. Return whether the previous process ended without closing the store."""
        saved = _GapsFile()
        if self._path is not None:
            with contextlib.suppress(OSError, ValueError):
                saved = msgspec.json.decode(self._path.read_bytes(), type=_GapsFile)
        with self._lock:
            self.all = (*saved.gaps, *self.all)
        if saved.refill_from is not None:
            self.refill_from(saved.refill_from)
        return saved.running

    def save(self, *, running: bool = True) -> None:
        """Write the file if it is out of date. After a failure, the next call tries again."""
        with self._lock:
            state = _GapsFile(
                running, _earlier(self._refill_due_from, self._refilling_from), self.all
            )
        if self._path is None or state == self._saved:
            return
        with contextlib.suppress(OSError):
            self._path.parent.mkdir(mode=0o700, exist_ok=True)
            with disk.replacing(self._path, durable=False) as file:
                file.write(msgspec.json.encode(state))
            self._saved = state


def _earlier(one: int | None, other: int | None) -> int | None:
    return min((at for at in (one, other) if at is not None), default=None)
