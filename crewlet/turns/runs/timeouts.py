"""Fails each long run (work that outlasts its turn) whose `timeout_s` is over.

Without it, a worker that never reports would keep its task waiting for good. The failure goes
through the seat's control mailbox, like a worker's report. So a result that was reported while no
node ran comes first, and wins.
"""

from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Final

from actors.ports import Clock, NoMailbox
from crewlet import topics
from crewlet.broker.queue import Publisher
from crewlet.common.chores import Chore
from crewlet.turns.runs.events import timeout_message
from crewlet.turns.runs.state_machine import Run
from crewlet.turns.runs.store import RunStore

LONGEST_WAIT_S: Final = 60.0
"""The longest wait. A timer stops while the machine sleeps, but the deadlines keep nearing."""

SHORTEST_WAIT_S: Final = 0.1
"""The shortest wait, also after a round that has failed."""


class RunTimeouts:
    """Watches the deadlines of the runs on one node.

    At a deadline it reads the stored run again, because the seat may have moved to another node,
    where the run may have ended.
    """

    def __init__(self, store: RunStore, queue: Publisher, clock: Clock) -> None:
        self._store = store
        self._queue = queue
        self._clock = clock
        self._times: dict[tuple[str, str], datetime] = {}  # the deadlines, by seat and run id
        self._next_deadline: datetime | None = None  # the chore sleeps until then
        self.is_handled: Callable[[Run], bool] = lambda run: False
        """Called at the deadline of a run whose handler waits. True means: publish no failure."""
        self._runs: dict[tuple[str, str], Run] = {}
        self.chore = Chore("run-timeouts", self._fail_due, self._wait_s)

    def follow(self, run: Run) -> None:
        """Note or drop the deadline of a run that was loaded or changed on this node."""
        key = (run.handle, run.run_id)
        if run.fails_at is None or run.over:
            self._times.pop(key, None)
            self._runs.pop(key, None)
            return
        self._runs[key] = run
        self._times[key] = run.fails_at
        if self._next_deadline is None or run.fails_at < self._next_deadline:
            self._next_deadline = run.fails_at
            self.chore.wake.set()

    def _wait_s(self) -> float | None:
        """Note the next deadline, and return how long to sleep. None if there is no deadline."""
        self._next_deadline = min(self._times.values(), default=None)
        if self._next_deadline is None:
            return None
        left_s = (self._next_deadline - self._clock.now()).total_seconds()
        return min(max(left_s, SHORTEST_WAIT_S), LONGEST_WAIT_S)

    async def _fail_due(self) -> None:
        now = self._clock.now()
        for key, at in [(key, at) for key, at in self._times.items() if at <= now]:
            is_handled = (run := self._runs.get(key)) and run.waits and self.is_handled(run)
            stored = None if is_handled else await self._store.get(*key)
            if stored is not None and not stored.run.over and stored.run.fails_at == at:
                with suppress(NoMailbox):  # the retirement of its seat ends the run
                    event = timeout_message(stored.run, self._clock.now())
                    await self._queue.publish(topics.control(stored.run.handle), event)
            if self._times.get(key) == at:
                del self._times[key], self._runs[key]
