"""Knows the tasks of this node's seats whose turn was suspended, and that have no result yet.

A turn is suspended while it waits for something outside, such as a person's approval. Only tasks
that their sender gave an id are tracked."""

from collections import defaultdict
from collections.abc import Iterable

from crewlet.events.ids import is_named
from crewlet.turns.ledger.store import LedgerRow, message_of
from crewlet.turns.runs.state_machine import Run

type SortKeys = dict[str, tuple[int, str] | None]
"""By a task's event id: its position in the inbox and its id, or None until a listing has read
them. So the rows of thousands of tasks are not read again for each page."""


class SuspendedTasks:
    """A task stays here after the end of its run, because that end may wait in the inbox.

    So it may also have tasks that have ended in another way than by a turn on this node.
    """

    def __init__(self) -> None:
        self._by_seat: defaultdict[str, SortKeys] = defaultdict(dict)
        self._seats: dict[str, str] = {}  # by task

    def of(self, handle: str) -> SortKeys:
        """Return the seat's own dict, in which the caller may note sort keys."""
        return self._by_seat[handle]

    def begin(self, handle: str, runs: Iterable[Run]) -> None:
        """Replace the tasks of a newly acquired seat by those of its stored runs."""
        for task in self._by_seat.pop(handle, ()):
            self._seats.pop(task, None)
        for run in runs:
            self.add(run)

    def add(self, run: Run) -> None:
        """Note a run's tasks. Their sort keys are read again, because a retry gives a new one."""
        for task in filter(is_named, run.origin.triggers):
            self._by_seat[run.handle][task] = None
            self._seats[task] = run.handle

    def discard(self, task: str) -> None:
        if (handle := self._seats.pop(task, None)) is not None:
            self._by_seat[handle].pop(task, None)

    def on_result(self, row: LedgerRow) -> None:
        self.discard(message_of(row.event_id))
