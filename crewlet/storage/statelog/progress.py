"""Tracks how far a copy has come on its log, how far it lags, and how full the log is."""

from collections import deque
from collections.abc import Sequence
from itertools import islice
from typing import Final

from crewlet.broker.logs import LogEntry, LogState
from crewlet.storage.statelog.answers import Lag

LAG_VALID_S: Final = 35.0
"""The lag is unknown after this long without news: two heartbeats of 15 s were missed."""

OVERHEAD_BYTES: Final = 128
"""An upper estimate of what the broker stores with a record besides subject, id and body."""

_DECAY: Final = 0.9
"""The weight that earlier batches keep at each commit, in the estimate of the applier's speed."""


class Progress:
    """The queue between the log's follower, which delivers records, and the applier.

    A barrier is an empty record by which a read finds the log's end. Barriers are never queued:
    they only move `reached`. `epoch` rises with each restart of the follower.
    """

    def __init__(self, barrier_subject: str) -> None:
        self.epoch = 0
        self.following = False
        self.waiting: deque[LogEntry] = deque()
        self.waiting_bytes = 0
        self.gaps: deque[int] = deque()
        self.log: LogState | None = None
        self.log_bytes = 0
        self._barrier = barrier_subject
        self._delivered_through = 0  # the last sequence that was delivered, or is our own barrier
        self._own_barriers: set[int] = set()
        self._pending = 0  # records that the broker has yet to deliver, by its own count
        self._end = 0  # the log's last sequence as last read; 0 once a delivery is newer than that
        self._end_at_start = 0  # the same when the follower started
        self._empty_through = 0  # the broker has nothing more to deliver up to this sequence
        # When the last delivery or state of the log arrived.
        self._last_update_s: float | None = None
        # Decaying sums of the applied records and of the time that they took.
        self._applied_records = 0.0
        self._applying_s = 0.0

    @property
    def reached(self) -> int:
        """Every record up to this sequence is applied or retained, or is a barrier."""
        ahead = self.waiting[0].seq - 1 if self.waiting else self._delivered_through
        return min(ahead, self.gaps[0] - 1) if self.gaps else ahead

    def restart(self, checkpoint: int) -> None:
        """Forget all that is not committed, because the log may have been replaced."""
        self.epoch += 1
        self.following = False
        self.waiting.clear()
        self.gaps.clear()
        self._own_barriers.clear()
        self._delivered_through = checkpoint
        self.waiting_bytes = self._pending = self._empty_through = 0

    def follow(self, state: LogState, now_s: float) -> None:
        """A follower starts at the checkpoint, on a log that was checked just now."""
        self.following = True
        self.log = None
        self._end_at_start = state.last
        self.read_state(state, now_s)

    def read_state(self, state: LogState, now_s: float) -> None:
        if self.log is None or state.last >= self.log.last:
            self.log = state
            self.log_bytes = state.bytes
        self._end = state.last
        self._last_update_s = now_s

    def hear(self, entries: Sequence[LogEntry], pending: int, now_s: float) -> bool:
        """Queue delivered records. `pending` more are behind them at the broker.

        Return False if a record has a sequence that was already passed, as for one of our own
        barriers. The log is then not the one that we knew. If sequences are missing, the first of
        each run goes into `gaps`, and no later record is applied before `close_gaps`.
        """
        # `log_bytes` already includes the records up to the last state that was read.
        counted = 0 if self.log is None else self.log.last
        for entry in entries:
            if entry.seq > counted:
                self.log_bytes += size_of(entry.subject, entry.body) + len(entry.message_id)
            is_barrier = entry.subject == self._barrier
            if entry.seq <= self._delivered_through:
                if is_barrier:
                    continue
                return False
            if entry.seq > self._delivered_through + 1:
                self.gaps.append(self._delivered_through + 1)
            self._delivered_through = entry.seq
            if not is_barrier:
                self.waiting.append(entry)
                self.waiting_bytes += len(entry.body)
        self._skip_own_barriers()
        self._pending = pending
        self._end = 0
        self._last_update_s = now_s
        if not pending:
            self._empty_through = self._end_at_start  # what is missing below it was purged
        return True

    def acknowledge(self, seq: int, epoch: int) -> None:
        """Note that our own barrier was stored at `seq`, so that we need not wait for its delivery.

        It is ignored if the follower has restarted since `epoch`, because it may then be from
        another log.
        """
        if epoch == self.epoch and self.following and seq > self._delivered_through:
            self._own_barriers.add(seq)
            self._skip_own_barriers()

    def _skip_own_barriers(self) -> None:
        """Advance over those of our own barriers that directly follow the delivered records."""
        if self._own_barriers:
            while self._delivered_through + 1 in self._own_barriers:
                self._delivered_through += 1
            self._own_barriers = {
                seq for seq in self._own_barriers if seq > self._delivered_through
            }

    def close_gaps(self, count: int) -> None:
        """Drop the first `count` gaps, which were found to be only purged barriers."""
        for _ in range(count):
            self.gaps.popleft()

    def batch(self, limit: int) -> list[LogEntry]:
        """The next records to apply. They end before an open gap."""
        entries = list(islice(self.waiting, limit))
        return [one for one in entries if one.seq < self.gaps[0]] if self.gaps else entries

    def commit(self, records: int, took_s: float) -> None:
        """Remove the first `records` from the queue, and note how fast they were applied."""
        for _ in range(records):
            self.waiting_bytes -= len(self.waiting.popleft().body)
        if took_s > 0:
            self._applied_records = self._applied_records * _DECAY + records
            self._applying_s = self._applying_s * _DECAY + took_s

    def unheard(self) -> int:
        """How far the log's end, as last read, lies beyond the deliveries."""
        return max(0, self._end - max(self._delivered_through, self._empty_through))

    def lag(self, now_s: float) -> Lag | None:
        """Return how many records and seconds the copy is behind, or None if that is unknown."""
        if (
            not self.following
            or self._last_update_s is None
            or now_s - self._last_update_s > LAG_VALID_S
        ):
            return None
        records = len(self.waiting) + max(self._pending, self.unheard())
        if not records:
            return Lag(0, 0.0)
        if not self._applied_records:
            return Lag(records, None)
        return Lag(records, records * self._applying_s / self._applied_records)


def size_of(subject: str, body: bytes) -> int:
    return OVERHEAD_BYTES + len(subject) + len(body)
