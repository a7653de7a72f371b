"""The bounded queue between publishers and the writer, and the thread that empties it."""

import threading
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Final

import structlog

from crewlet.events import Event
from crewlet.storage.event_store.gaps import Gaps
from crewlet.storage.event_store.rows import micros
from crewlet.storage.event_store.schema import entry_of
from crewlet.storage.event_store.writer import RETRY_S, Writer

MAX_EVENTS: Final = 10_000
MAX_BYTES: Final = 32 * 2**20
EVENTS_PER_BATCH: Final = 1000
LINGER_S: Final = 0.05
"""How long the thread waits for more events before it commits."""

BUSY_LINGER_S: Final = 0.25
BUSY_RATE: Final = 500
"""Events a second above which a commit waits for up to BUSY_LINGER_S instead.

Each commit rewrites a page of every index, however few events it has. A read ends either wait.
"""

INLINE_BATCH: Final = 200

TOO_FAST: Final = "events came faster than the disk took them"

log = structlog.get_logger(__name__)


def further_wait_s(events: int, span_s: float) -> float:
    """How long a commit waits after LINGER_S, if `events` arrived in `span_s` since the last.

    The wait ends before a batch is full at that rate."""
    if events < BUSY_RATE * span_s or not events:
        return 0.0
    return max(0.0, min(BUSY_LINGER_S - LINGER_S, (EVENTS_PER_BATCH - events) * span_s / events))


class Backlog:
    """Queues events and jobs for the writer's thread.

    Without a thread, the caller does the writing: in each `submit`, and in every 200th `add`.
    """

    def __init__(self, writer: Writer, gaps: Gaps) -> None:
        self._writer = writer
        self._gaps = gaps
        self._events: deque[tuple[Event, bytes]] = deque()
        self._jobs: deque[tuple[Callable[[], Any], Future[Any]]] = deque()
        # Each counter has one thread that changes it, so `add` needs no lock.
        self._added = self._added_bytes = self._written = self._written_bytes = 0
        self._work = threading.Event()  # set while events or jobs wait
        self._hurry = threading.Event()  # set by a job, which ends the wait for more events
        self._thread: threading.Thread | None = None
        self._ended = False

    @property
    def waiting(self) -> int:
        return self._added - self._written

    def start(self, setup: Callable[[], None], *, thread: bool) -> None:
        """Run `setup` before any event is written."""
        if not thread:
            self._run_logged(setup)
            return
        self._thread = threading.Thread(None, self._run, "record-writer", (setup,), daemon=True)
        self._thread.start()

    def add(self, event: Event, body: bytes) -> None:
        """Queue an event, or drop it if the queue is full."""
        waiting_bytes = self._added_bytes - self._written_bytes + len(body)
        if self.waiting >= MAX_EVENTS or waiting_bytes > MAX_BYTES:
            at = micros(event.timestamp)
            self._gaps.lost(at, at, TOO_FAST, dropped=1)
            return
        self._added += 1
        self._added_bytes += len(body)
        self._events.append((event, body))
        if self._thread is None:
            if self.waiting >= INLINE_BATCH or waiting_bytes > MAX_BYTES // 2:
                self._flush()
        elif not self._work.is_set():
            self._work.set()

    def submit[T](self, job: Callable[[], T]) -> Future[T]:
        """Run the job in the writer's thread, after the events that wait now."""
        future: Future[T] = Future()
        self._jobs.append((job, future))
        if self._thread is None:
            self._flush()
        else:
            self._hurry.set()
            self._work.set()
        return future

    def end(self) -> None:
        """Let the thread exit after the current jobs. Call it from a job."""
        self._ended = True

    def _run(self, setup: Callable[[], None]) -> None:
        self._run_logged(setup)
        taken_at = time.monotonic()
        while not self._ended:
            busy = self._work.wait(RETRY_S)
            if busy and len(self._events) < EVENTS_PER_BATCH and not self._hurry.wait(LINGER_S):
                self._hurry.wait(further_wait_s(len(self._events), time.monotonic() - taken_at))
            taken_at = time.monotonic()
            self._work.clear()
            self._hurry.clear()
            self._flush()
            if not busy:
                self._run_logged(self._writer.tidy)

    def _flush(self) -> None:
        """Write the events that wait now, and then run the jobs that wait."""
        jobs = [self._jobs.popleft() for _ in range(len(self._jobs))]
        left = len(self._events)
        while left:
            batch = [self._events.popleft() for _ in range(min(left, EVENTS_PER_BATCH))]
            left -= len(batch)
            self._write(batch)
        for job, future in jobs:
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(job())
                except Exception as error:
                    future.set_exception(error)

    def _write(self, batch: list[tuple[Event, bytes]]) -> None:
        def write() -> None:
            self._writer.record([entry for one in batch if (entry := entry_of(*one))])

        if not self._run_logged(write):
            times = [micros(event.timestamp) for event, _ in batch]
            self._gaps.lost(min(times), max(times), "the writer failed", dropped=len(batch))
        self._written += len(batch)
        self._written_bytes += sum(len(body) for _, body in batch)

    @staticmethod
    def _run_logged(work: Callable[[], None]) -> bool:
        """Run `work`, and log its error. Return whether it succeeded."""
        try:
            work()
        except Exception:
            log.exception("record_writer_failed")
            return False
        return True
