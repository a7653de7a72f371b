"""What was sent, cancelled and run, and what docs/reference/tasks.md concludes from it."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from datetime import date, datetime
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
    due_at: datetime
    expires_at: datetime | None
    end: End | None = None
    left_at: datetime | None = None
    runs: int = 0


class Books:
    """`wrongs` has each turn that should not have run."""

    def __init__(self) -> None:
        self.tasks: dict[str, Task] = {}
        self.paused: set[str] = set()
        self.fires: Counter[date] = Counter()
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
        return "on a paused seat" if task.seat in self.paused else ""

    def open(self) -> list[Task]:
        return [task for task in self.tasks.values() if task.end is None]

    def end_due(self, task: Task, now: datetime) -> End | None:
        """The end that an open task must reach at this time."""
        if task.expires_at is not None and task.expires_at <= now:
            return "expired"
        return "done" if task.due_at <= now and task.seat not in self.paused else None

    def note_left(self, now: datetime) -> None:
        """A paused seat keeps the messages of its ended tasks, and so their cancels."""
        for task in self.tasks.values():
            if task.end and task.left_at is None and task.seat not in self.paused:
                task.left_at = now

    def kept_ids(self, now: datetime) -> set[tuple[str, str]]:
        """The seats and ids that may have rows."""
        return {
            (task.seat, task.id)
            for task in self.tasks.values()
            if task.left_at is None or now <= task.left_at + FORGOTTEN_AFTER
        }

    def free_ids(self, now: datetime) -> list[tuple[str, str]]:
        return sorted({(task.seat, task.id) for task in self.tasks.values()} - self.kept_ids(now))
