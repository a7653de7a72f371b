"""Stores the tasks that ended badly, so that a person sees them in the inbox and the report.

Work on an item needs no such row, because the item stays open. The rows are not read from the
history, which lacks the events of a node that is down.
"""

from collections import Counter
from collections.abc import Collection
from datetime import datetime
from typing import Final, Literal

from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import UNFINISHED, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.events import Trace

MAX_NAMED: Final = 10
"""The most tasks of a seat that are stored with their details."""
MAX_COUNTED: Final = 1000
"""The most further tasks of a seat whose times are stored, so that they can be counted."""


How = Literal["gave_up", "check_failed", "unpushed", "at_limit", "unread"]


class Start(Struct, frozen=True):
    """What started a task.

    `way` is `schedule NAME`, `task`, `colleague`, `note` or a source. `text` is for people.
    """

    way: str
    text: str


class UnfinishedTask(Struct, frozen=True, kw_only=True):
    """`how` is `gave_up`, `check_failed`, `unpushed`, `at_limit`, or `unread` for a person's note.

    `branch` is set if later work on that branch can resolve the failure, such as a push."""

    turn_id: str
    at: datetime
    how: str
    start: Start
    reason: str = ""
    branch: str = ""

    @property
    def cause(self) -> str:
        return f"{self.start.way} {self.how}"

    @property
    def subject(self) -> tuple[str, bool]:
        """A turn has at most one entry for its own ending, and one for its unread notes."""
        return self.turn_id, self.how == "unread"


class Tally(Struct, frozen=True):
    """A seat's unfinished tasks, the oldest first.

    `named` has some with their details. `counted` has only the Unix times of the others.
    """

    named: tuple[UnfinishedTask, ...] = ()
    counted: tuple[int, ...] = ()


TALLIES: Final = StoreTable(UNFINISHED, "seat.{handle}", Tally, erasure="redact")

STARTS: Final = StoreTable(
    replace(UNFINISHED, age_s=7 * 24 * 3600.0), "start.{handle}.{trace}", Start, erasure="delete"
)
"""What started each task that continues in a later turn, in case that turn ends badly."""


def with_task(tally: Tally, new: UnfinishedTask) -> Tally:
    """Return the tally with `new`, which replaces an earlier task of the same turn or branch.

    If that makes too many, one loses its details: the oldest if it is a day old, or else the oldest
    of the most frequent cause. So a schedule that keeps failing hides no other failure.
    """
    others = (one for one in tally.named if one.subject != new.subject)
    named = [*(one for one in others if not new.branch or one.branch != new.branch), new]
    if len(named) <= MAX_NAMED:
        return Tally(tuple(named), tally.counted)
    causes = Counter(one.cause for one in named)
    is_outdated = (new.at - named[0].at).days > 0
    dropped = named[0] if is_outdated else max(named, key=lambda one: causes[one.cause])
    named.remove(dropped)
    counted = sorted((*tally.counted, int(dropped.at.timestamp())))
    return Tally(tuple(named), tuple(counted[-MAX_COUNTED:]))


def without_resolved(tally: Tally, branch: str, how: How) -> Tally:
    """Return the tally without the tasks on `branch` that ended in the way `how`."""
    named = tuple(one for one in tally.named if (one.branch, one.how) != (branch, how))
    return Tally(named, tally.counted)


class UnfinishedStore:
    """Each method raises StoreUnavailable, and may then be repeated."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def by_seat(self) -> dict[str, Tally]:
        return {row.key: row.value for row in await TALLIES.readable(self._store)}

    async def add(self, handle: str, task: UnfinishedTask) -> None:
        await TALLIES.change(self._store, handle, lambda tally: with_task(tally, task), Tally())

    async def mend(self, handle: str, branch: str, how: How) -> None:
        await TALLIES.change(
            self._store, handle, lambda tally: without_resolved(tally, branch, how), Tally()
        )

    async def erase_turns(self, handle: str, turns: Collection[str]) -> None:
        def without(tally: Tally) -> Tally:
            return Tally(
                tuple(one for one in tally.named if one.turn_id not in turns), tally.counted
            )

        await TALLIES.redact(self._store, handle, without)

    async def erase_start(self, handle: str, trace_id: str) -> None:
        await STARTS.discard(self._store, _start_key(handle, trace_id))

    async def keep_start(self, handle: str, trace: Trace, start: Start) -> None:
        await STARTS.put(self._store, _start_key(handle, trace.trace_id), start)

    async def start_of(self, handle: str, trace: Trace, conversation: str) -> Start:
        """Return what started the task to which a later turn or check belongs.

        It is found by the trace, which all turns of a task share. If nothing is stored, it is
        guessed from `conversation`.
        """
        if start := await STARTS.get(self._store, _start_key(handle, trace.trace_id)):
            return start
        if conversation:
            return Start(conversation.partition(":")[0], f"a message in {conversation}")
        return Start("task", "an earlier task")


def _start_key(handle: str, trace_id: str) -> str:
    return f"{handle}.{digest_of(trace_id.encode())}"
