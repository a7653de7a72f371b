"""Checks what becomes of a task that a caller delays, cancels or lets expire.

- S30: a task has one result. It ends as cancelled only after a cancel, and as expired only after
  its time and without a start.
- S31: a task that was cancelled or has expired never starts.
- S32: a delayed task starts only once a node's clock shows its time, and not after it is done.
- S33: each finished turn is reflected on, and no other.
- L11: each task that is due or cancelled gets its result.
- L12: without faults, a task that is due on all clocks reaches its seat within OFFER_S.

Each method `on_KIND` gets the history's records of that kind. A record's `t` is the simulation's
true time. Its `sent` is read from a node's wall clock, and those clocks differ. `msg` names the
task. In a result, `code` is the outcome, and `key` is the answer or the reason.
"""

from typing import Final

from msgspec import Struct, field

from actors.simulation.checkers.checker import Audit, Checker, Fail, Rules, who
from actors.simulation.history import Record

INF: Final = float("inf")

DONE: Final = "ack"
EXPIRED: Final = "expired"

LATE_S: Final = 30.0
"""A task that has been due for this long at the end of the run must have its result."""

WORN_OFF_S: Final = 40.0
"""A turn that began among the faults may keep its seat busy for this long after them."""

OFFER_S: Final = 10.0
"""After WORN_OFF_S, a due task must reach its seat within this time. It allows for one timeout."""


class _Task(Struct):
    """What the checker knows of one task.

    - `due`: its due time for each send, because a repeated send may read another node's clock.
    - `offered`: when each process last got the task.
    - `in_time`: whether some process got it before its expiry.
    - `cancelled`: when a cancel was confirmed.
    - `result`: its outcome, with the answer or the reason. `ended` is when that was stored.
    - `overdue`: since when it should have been offered.
    """

    due: list[float] = field(default_factory=list)
    expires_s: float = INF
    offered: dict[str, float] = field(default_factory=dict)
    in_time: bool = False
    started: bool = False
    cancel_asked: bool = False
    cancelled: float = INF
    result: tuple[str, str] | None = None
    ended: float = INF
    overdue: float = INF


class TimedTasks(Checker):
    """Checks that a task starts neither early nor after its end, and gets exactly one result."""

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._tasks: dict[str, _Task] = {}
        self._fences: dict[str, int] = {}
        self._punctual_from = INF

    def on_calm(self, record: Record) -> None:
        """The faults have ended, so L12 applies after WORN_OFF_S."""
        self._punctual_from = record.t + WORN_OFF_S

    def on_drill(self, record: Record) -> None:
        """Stop checking L12, because a drill causes faults again.

        A drill may also move the scheduler to another node, which would hide a stuck one.
        """
        self._punctual_from = INF

    def on_grant(self, record: Record) -> None:
        self._fences[record.seat] = record.fence

    def on_fault(self, record: Record) -> None:
        """A clock that jumps may give the node's tasks more time."""
        if record.code == "jump":
            for task in self._tasks.values():
                task.in_time |= any(name.startswith(f"{record.node}#") for name in task.offered)

    def on_task_sent(self, record: Record) -> None:
        task = self._tasks.setdefault(record.msg, _Task())
        task.due.append(record.sent)
        task.expires_s = record.pos or INF  # `pos` is in seconds after the due time

    def on_task_cancel(self, record: Record) -> None:
        task = self._tasks[record.msg]
        task.cancel_asked = True
        if record.code == "confirmed":
            task.cancelled = min(task.cancelled, record.t)

    def on_task_offered(self, record: Record) -> None:
        task = self._tasks[record.msg]
        task.offered[who(record)] = record.t
        task.in_time |= record.sent < max(task.due) + task.expires_s

    def on_task_start(self, record: Record) -> None:
        task = self._tasks[record.msg]
        task.started = True
        starts = f"{who(record)} starts {record.msg}"
        if (early_s := min(task.due) - record.sent) > 1e-3:
            self.fail("S32", f"{starts} {early_s:.3f} s before any clock shows its time")
        if not task.in_time:
            self.fail("S31", f"{starts}, which no node got before its expiry")
        if self._fences.get(record.seat) != record.fence:
            return  # a former owner may still start a turn, but the fence stops its effects
        offered = task.offered[who(record)]
        if task.cancelled < offered:
            self.fail("S31", f"{starts}, which was cancelled")
        elif task.result is None or record.code == "unread":  # the ledger could not be read
            return
        elif task.result[0] != DONE:
            self.fail("S31", f"{starts}, which has ended: {task.result[1]}")
        elif task.ended < offered:
            self.fail("S32", f"{starts} again after it was done")

    def on_task_result(self, record: Record) -> None:
        task = self._tasks[record.msg]
        if not self._agrees(task, record):
            return
        task.result = record.code, record.key
        task.ended = min(task.ended, record.t)
        if record.key.startswith(EXPIRED):
            if task.started or record.sent < min(task.due) + task.expires_s - 1e-3:
                self.fail("S30", f"{record.msg} has expired, although it began or had time left")
        elif record.code != DONE and not task.cancel_asked:
            self.fail("S30", f"{record.msg} has ended without a cancel: {record.key}")
        elif record.code == DONE and not task.started:
            self.fail("S30", f"{record.msg} is done, and had no turn")

    def on_task_status(self, record: Record) -> None:
        task = self._tasks[record.msg]
        if task.result is None:
            self.fail("S30", f"a caller read a result of {record.msg}, which has none")
        self._agrees(task, record)

    def _agrees(self, task: _Task, record: Record) -> bool:
        if task.result not in (None, (record.code, record.key)):
            self.fail("S30", f"{record.msg} has the results {task.result} and {record.key!r}")
            return False
        return True

    def tick(self, now: float, clock: float) -> None:
        """Check L12. `clock` is the earliest time that a node's clock shows."""
        if now < self._punctual_from:
            return
        for name, task in self._tasks.items():
            if task.offered or task.result is not None or clock < max(task.due):
                continue
            task.overdue = min(task.overdue, now)
            if now - task.overdue > OFFER_S:
                self.fail("L12", f"{name} has not reached its seat {OFFER_S:g} s after its time")
                return

    def end(self, audit: Audit) -> None:
        for name, task in self._tasks.items():
            is_due = max(task.due) + LATE_S < audit.clock
            if task.result is None and (is_due or task.cancelled < INF):
                self.fail("L11", f"{name} has no result at the end")
                return


class Reflections(Checker):
    """S33: each finished turn is reflected on, and no other. A turn's answer identifies it."""

    def __init__(self, rules: Rules, fail: Fail) -> None:
        super().__init__(rules, fail)
        self._finished: set[str] = set()
        self._waiting: dict[str, str] = {}

    def on_finished(self, record: Record) -> None:
        if record.key not in self._finished and record.code != "dup":
            self._waiting[record.key] = record.seat
        self._finished.add(record.key)

    def on_reflected(self, record: Record) -> None:
        self._waiting.pop(record.key, None)
        if record.key not in self._finished:
            self.fail("S33", f"{who(record)} reflects on {record.key}, which did not finish")

    def end(self, audit: Audit) -> None:
        for turn, seat in self._waiting.items():
            self.fail("S33", f"{turn} of {seat} has finished, and was never reflected on")
            return
