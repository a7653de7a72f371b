"""What was sent, cancelled and run, and what docs/reference/tasks.md concludes from it."""

from collections import Counter
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from typing import Literal

from tests.weeks.clock import days

End = Literal["done", "cancelled", "expired"]

FORGOTTEN_AFTER = days(8)
"""An id is kept for seven days, and a deleted row leaves a tombstone for up to one."""


@dataclass
class Task:
    """`text` is unique, unlike `id`. `left_at` is when the seat was rid of its message too."""

    seat: str
    id: str
    text: str
    is_delayed: bool
    due_at: datetime
    expires_at: datetime | None
    end: End | None = None
    left_at: datetime | None = None
    runs: int = 0


class Books:
    """`wrongs` has each turn that should not have run. `fires` are by schedule and day.

    `unscheduled_since` is set while no node runs the scheduler."""

    def __init__(self) -> None:
        self.tasks: dict[str, Task] = {}
        self.paused: set[str] = set()
        self.removed: set[str] = set()
        self.unscheduled_since: datetime | None = None
        self.fires: Counter[tuple[str, date]] = Counter()
        self.wrongs: list[str] = []

    def note_run(self, text: str, now: datetime) -> None:
        if (task := self.tasks.get(text)) is None:
            self.wrongs.append(f"the repeat {text!r} ran")
            return
        task.runs += 1
        if why := self._why_not(task, now):
            self.wrongs.append(f"{task.text} ({task.id}) ran {why}")

    def _why_not(self, task: Task, now: datetime) -> str:
        if task.runs > 1:
            return "again"
        if task.end == "cancelled":
            return "after its cancel"
        if now < task.due_at:
            return "early"
        if task.expires_at is not None and task.expires_at <= now:
            return "after its expiry"
        return "on a seat that is held" if self.is_held(task) else ""

    def is_held(self, task: Task) -> bool:
        return task.seat in self.paused | self.removed

    def delayed(self, now: datetime) -> list[Task]:
        released_until = self.unscheduled_since or now
        return [task for task in self.open() if task.is_delayed and released_until < task.due_at]

    def open(self) -> list[Task]:
        return [task for task in self.tasks.values() if task.end is None]

    def end_due(self, task: Task, now: datetime) -> End | None:
        """The end that an open task must reach at this time."""
        if self.unscheduled_since is not None:
            return None if task.is_delayed or self.is_held(task) else "done"
        if task.expires_at is not None and task.expires_at <= now:
            return "expired"
        return "done" if task.due_at <= now and not self.is_held(task) else None

    def note_left(self, now: datetime) -> None:
        """A seat that is held keeps the messages of its ended tasks, and so their cancels."""
        for task in self.tasks.values():
            if task.end and task.left_at is None and not self.is_held(task):
                task.left_at = now

    def kept_ids(self, now: datetime, kept: timedelta = FORGOTTEN_AFTER) -> set[tuple[str, str]]:
        """The seats and ids that may have rows."""
        return {
            (task.seat, task.id)
            for task in self.tasks.values()
            if task.left_at is None or now <= task.left_at + kept
        }

    def free_ids(self, now: datetime) -> list[tuple[str, str]]:
        return sorted({(task.seat, task.id) for task in self.tasks.values()} - self.kept_ids(now))
