"""Finds the conversation of a task or question from its own rows: the ledger, its steps or its log.

An erasure cannot rely on events alone: a backup may leave them out, they expire, and a full disk
delays them.

Each of the three tables has two methods here. `_names_in_...` tells the index under which
conversation to list a row. `_work_in_...` reads a listed row during an erasure. A row that does not
record its conversation is listed `ByEvents`: it is found through the events of its turn or message.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import Any, Final

from msgspec import Struct, structs

from crewlet.agents.conversation.rows import Events
from crewlet.agents.conversation.transcripts.segments import SEGMENTS, Label, Segment, Segments
from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.table import Row
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.events.ids import is_derived, is_named
from crewlet.events.redaction import ERASED
from crewlet.framework.erasure import ByEvents, TableIndex
from crewlet.node.tasks import rows as task_rows
from crewlet.storage.event_store.scope import Scope
from crewlet.turns.attempt import STOPPED
from crewlet.turns.context import event_of_log
from crewlet.turns.durable.rows import STEPS, StepRow
from crewlet.turns.ledger.store import (
    TAKEN,
    WORKED,
    Ledger,
    LedgerRow,
    Result,
    ledger_key,
    message_of,
)

VENDOR_ID_PREFIX: Final = "message:"
"""The prefix of a ledger id that is a vendor's name for a message, and not an event's id."""


class Work(Struct, frozen=True, gc=False):
    """A message that the seat `handle` has worked on, in the turn `turn_id` if that is known.

    `root` is its conversation as `HANDLE/CONVERSATION`, or '' if it has none. It is None if the
    rows hold text but do not record the conversation, like those of earlier releases.
    """

    handle: str
    message: str = ""
    turn_id: str = ""
    root: str | None = None
    is_question: bool = False


class WorkRows:
    """`indexes` list the rows by conversation, and `read` reads those of one.

    Methods raise StoreUnavailable.
    """

    def __init__(self, store: Store) -> None:
        self._store = archive_of(store)
        self._ledger = TableIndex("work", WORKED, self._names_in_ledger, _conversation_of)
        self._steps = TableIndex("work", STEPS, self._names_in_step, _conversation_of, _task_of)
        self._logs = TableIndex("work", SEGMENTS, self._names_in_segment, _conversation_of)
        self.indexes: tuple[TableIndex[Any], ...] = (self._ledger, self._steps, self._logs)
        self._cache: dict[tuple[str, str], Work | None] = {}  # by table and key

    async def read(self, scope: Scope) -> list[Work]:
        """Return the work that may be the conversation's. A repeat reads only new rows.

        That includes the rows under each of its task ids, because another conversation may have
        reused an id since.
        """
        named = [(handle, id) for handle, id in scope.of("message") if is_named(id)]
        tasks = {ledger_key(*one) for one in named}
        keys = self._ledger.keys_in(scope) | tasks
        found = await self._read_all(WORKED.name, keys, self._work_in_ledger)

        # If a task's ledger row names the conversation, its steps need not be read.
        known = {ledger_key(one.handle, one.message) for one in found if one.root is not None}
        keys = (self._steps.keys_in(scope) | tasks) - known
        found += await self._read_all(STEPS.name, keys, self._work_in_steps)

        found += await self._read_all(SEGMENTS.name, self._logs.keys_in(scope), self._work_in_log)
        known_ids = {one.message for one in found if one.root is not None}
        return [one for one in found if one.root is not None or one.message not in known_ids]

    async def _read_all(
        self, table: str, keys: Collection[str], read: Callable[[str], Awaitable[Work | None]]
    ) -> list[Work]:
        for key in sorted(keys):
            if self._cache.get((table, key)) is None:
                await self._read_into_cache(table, read, key)
        return [work for key in sorted(keys) if (work := self._cache[table, key]) is not None]

    async def _read_into_cache(
        self, table: str, read: Callable[[str], Awaitable[Work | None]], key: str
    ) -> None:
        try:
            self._cache[table, key] = await read(key)
        except UnreadableRow:
            self._cache[table, key] = Work(_handle_in(key))

    # -- the ledger ---------------------------------------------------------------------

    async def _names_in_ledger(self, row: Row[LedgerRow]) -> Iterable[str | ByEvents]:
        worked = row.value
        if worked.root is not None:
            return [worked.root.partition("/")[2]]
        if worked.turn_id and _has_text(worked):
            return [ByEvents(worked.turn_id)]
        return _names_of(await self._work_of_row(row.key, worked))

    async def _work_in_ledger(self, key: str) -> Work | None:
        row = await WORKED.get(self._store, key)
        return None if row is None else await self._work_of_row(key, row)

    async def _work_of_row(self, key: str, row: LedgerRow) -> Work | None:
        if row.event_id.startswith(VENDOR_ID_PREFIX):
            return None
        work = Work(_handle_in(key), message_of(row.event_id), row.turn_id, row.root)
        if work.root is None:  # it was written outside a turn, as by a cancel
            work = structs.replace(work, root=await self._root_of_task(work.message))
        return work if work.root is not None or _has_text(row) else None

    async def _root_of_task(self, id: str) -> str | None:
        row = await task_rows.ROWS.get(self._store, id) if is_named(id) else None
        return None if row is None else row.root

    # -- steps --------------------------------------------------------------------------

    async def _names_in_step(self, row: Row[StepRow]) -> Iterable[str | ByEvents]:
        step = row.value
        if not step.turn_id:
            return ()
        return [ByEvents(step.turn_id) if step.root is None else step.root.partition("/")[2]]

    async def _work_in_steps(self, task: str) -> Work | None:
        """Return the work of the task whose steps' keys begin with `task`, if it has had a turn."""
        handle = _handle_in(task)
        unknown = None
        for key in await self._store.names(STEPS.bucket, f"{task}."):
            if (row := await STEPS.get(self._store, key)) is None or not row.turn_id:
                continue  # such as an early signal, which a task that stays may have
            # If the task's row names a conversation and the step names none, the task's row counts.
            # If the step names another one, it is left from an earlier task with the same id.
            root = await self._root_of_task(row.task)
            if root == "" and await self._is_erased(handle, row.task):
                root = None  # a backup that ran beside the erasure has brought the steps back
            if root not in (None, row.root):
                return Work(handle, row.task, root=root) if row.root is None else None
            if row.root is not None:
                return Work(handle, row.task, row.turn_id, row.root)
            unknown = Work(handle, row.task)
        return unknown

    async def _is_erased(self, handle: str, task: str) -> bool:
        row = await Ledger(self._store).with_result(handle, task)
        return row is not None and row.result == Result(STOPPED, reason=ERASED)

    # -- the logs of questions. Any other log is found by its name. ----------------------

    async def _names_in_segment(self, row: Row[tuple[Label, bytes]]) -> Iterable[str | ByEvents]:
        label, data = row.value
        if not (message := _question_of(label)):
            return ()
        segment = Segment(label, row.revision, data)
        work = await self._work_in_segment(row.key, segment, message)
        return _names_of(work or _unknown_question(row.key, message))

    async def _work_in_log(self, key: str) -> Work | None:
        segments = Segments(self._store, key)
        last = await segments.last()
        if not (message := last and _question_of(last.label)):
            return None
        async for segment in segments.back_from(last):
            if work := await self._work_in_segment(key, segment, message):
                return work
        return _unknown_question(key, message)

    async def _work_in_segment(self, key: str, segment: Segment, message: str) -> Work | None:
        turn = await Segments(self._store, key).rows_of(segment)
        for _, row in turn.decoded() if turn else ():
            if isinstance(row, Events) and row.root is not None:
                return Work(_handle_in(key), message, row.turn_id, row.root)
        return None


def _conversation_of(scope: Scope) -> list[str]:
    return [scope.conversation]


def _names_of(work: Work | None) -> list[str | ByEvents]:
    if work is None:
        return []
    return [ByEvents(work.message) if work.root is None else work.root.partition("/")[2]]


def _has_text(row: LedgerRow) -> bool:
    """Whether the row may quote the conversation: it has an answer, or the reason of a failure."""
    result = row.result
    has_reason = result and result.reason and result.outcome != STOPPED and result != TAKEN
    return bool(has_reason or (result and result.answer))


def _question_of(label: Label) -> str:
    """Return the message after which the log is named, if its id is derived, as a question's is."""
    message = event_of_log(label.conversation)
    return message if message and is_derived(message) else ""


def _unknown_question(key: str, message: str) -> Work | None:
    return None if is_named(message) else Work(_handle_in(key), message, is_question=True)


def _task_of(key: str) -> str:
    """Return the first two parts of a step's key, which name the seat and the task."""
    return ".".join(key.split(".")[:2])


def _handle_in(key: str) -> str:
    return key.partition(".")[0]
