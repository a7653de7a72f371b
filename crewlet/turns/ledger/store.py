"""Records which messages have had their turn, so that a redelivered one does not run again.

The broker delivers a message again if its node dies between the end of the turn and the ack, and
the row here then stops it.

Rows are keyed by the ids of the original events, never of a merged one, and by the source identity
of each thread message that the turn was shown. If the ledger cannot be read, the turn runs: a
duplicate is safer than a loss.
"""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

import structlog
from msgspec import Struct, structs

from actors.delivery import Fence
from crewlet.broker.coordination.store import LEDGER, Conflict, KeyListing, NewRows, Store
from crewlet.broker.coordination.table import StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import is_named, work_key
from crewlet.turns.ledger.keys import LedgerKeys

MAX_LISTED_KEYS: Final = 10_000
"""The most keys of a seat that are listed for `LedgerKeys`. With more, each row is read."""

READ_RETRY_FOR_S: Final = 3.0
"""How long an owner repeats a failed read before it runs the turn: a server may restart."""
PAUSE_S: Final = 0.25

_RESUMED: Final = "resumed:"
_BEGUN: Final = "begun:"

log = structlog.get_logger(__name__)


class Result(Struct, frozen=True, omit_defaults=True):
    """How a turn ended for good. The fields are those of `agent_turn_completed`."""

    outcome: str
    answer: str = ""
    reason: str = ""
    work: str = ""
    verdict: str = ""


TAKEN: Final = Result("ack", reason="taken as the answer to a question")
"""The result of a task that needs no turn, such as a person's yes."""


class LedgerRow(Struct, frozen=True, omit_defaults=True):
    """A row of the ledger: which turn handled an event, and when.

    - `event_id` is the event's id. It may also be a `message_key` or a `resumed_key`.
    - `result` is the turn's result. Only the row of a task with an id has it.
    - `result_in` is used if several tasks share a result. One row then has the result, and the
      others have that row's `event_id` here.
    - `root` is the conversation that the turn has served, as `HANDLE/CONVERSATION`, or ''. An
      erasure finds the row by it. It is None in a row that no turn has written.
    """

    turn_id: str
    event_id: str
    node: str
    completed_at: datetime
    result: Result | None = None
    result_in: str = ""
    root: str | None = None


WORKED: Final = StoreTable(
    LEDGER,
    "{handle}.{digest}",
    LedgerRow,
    until="a week after its work has ended",
    erasure="redact",
)


class Ledger:
    """The rows, keyed by seat and event id. A row's first writer wins, and a sweep erases it."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._keys = LedgerKeys()
        self._listeners: list[Callable[[LedgerRow], None]] = []

    def on_result(self, listener: Callable[[LedgerRow], None]) -> None:
        """Call the listener whenever this node, as a seat's owner, writes a row with a result."""
        self._listeners.append(listener)

    def expect(self, seat: str, event_ids: Sequence[str]) -> None:
        """Note that any node may write these rows without a fence, so the owner must read them."""
        self._keys.add(ledger_key(seat, id) for id in event_ids)

    async def worked(
        self, seat: str, event_ids: Sequence[str], fence: Fence | None = None
    ) -> dict[str, LedgerRow]:
        """The rows of the ids that a turn has handled. Empty if the store does not answer.

        With its `fence`, the seat's owner reads only the rows that may exist, for up to
        READ_RETRY_FOR_S.
        """
        is_free = self._keys.is_free
        event_ids = [id for id in event_ids if not is_free(seat, ledger_key(seat, id), fence)]
        if not event_ids:
            return {}
        now = asyncio.get_running_loop().time
        deadline = now() + (READ_RETRY_FOR_S if fence else 0.0)
        while True:
            try:
                return await self._rows(seat, event_ids)
            except StoreUnavailable as error:
                if now() >= deadline:
                    log.warning("ledger_unreadable", seat=seat, error=str(error))
                    return {}
            await asyncio.sleep(PAUSE_S)

    async def _rows(self, seat: str, event_ids: Sequence[str]) -> dict[str, LedgerRow]:
        if len(event_ids) == 1:  # common case: one read needs no task
            rows = [await self._any_row(seat, event_ids[0])]
        else:
            rows = await asyncio.gather(*(self._any_row(seat, id) for id in event_ids))
        return {id: row for id, row in zip(event_ids, rows, strict=True) if row is not None}

    async def has(self, seat: str, event_id: str) -> bool:
        """Whether a turn has handled the event. Unlike `worked`, raises StoreUnavailable."""
        return await self._row(seat, event_id) is not None

    async def with_result(self, seat: str, event_id: str) -> LedgerRow | None:
        """Return the row that has a named task's result, or else the task's own row, if any.

        Raises StoreUnavailable.
        """
        row = await self._row(seat, event_id)
        if row is None or not (row.result or row.result_in):
            row = await self._row(seat, resumed_key(event_id)) or row
        return await self._row(seat, row.result_in) if row and row.result_in else row

    async def _row(self, seat: str, event_id: str) -> LedgerRow | None:
        return await WORKED.get(self._store, ledger_key(seat, event_id))

    async def _any_row(self, seat: str, event_id: str) -> LedgerRow | None:
        """Like `_row`, but return a blank row for an unreadable one, which counts as handled."""
        try:
            return await self._row(seat, event_id)
        except UnreadableRow:
            return LedgerRow("", event_id, "", datetime.fromtimestamp(0, UTC))

    async def record(
        self,
        seat: str,
        event_ids: Sequence[str],
        *,
        turn_id: str,
        node: str,
        at: datetime,
        fence: Fence | None = None,
        result: Result | None = None,
        instead: Mapping[str, Result | None] | None = None,
        root: str | None = None,
    ) -> None:
        """Write a row for each id. An existing row stays, whichever turn wrote it.

        With a fence, the rows are written atomically and only while this node owns the seat; Fenced
        means that nothing was or will be written. After StoreUnavailable a row may be missing, and
        the caller must not ack.

        The `result` is kept only for named tasks. `instead` overrides it for single tasks: with
        another result, or with None for a task that still waits for its own.
        """
        rows = [LedgerRow(turn_id, event_id, node, at, root=root) for event_id in event_ids]
        if result is not None:
            _add_result(rows, result, instead or {})
        if fence is None:
            self.expect(seat, event_ids)
            await asyncio.gather(*(self._write(seat, row) for row in rows))
        else:
            await self._write_fenced(seat, rows, fence)
            if self._keys.completed(seat, fence):
                await self._list(seat, fence)

    async def _list(self, seat: str, fence: Fence) -> None:
        """Load the keys of the seat's rows, so that a message without a row needs no read."""
        if isinstance(self._store, KeyListing):
            with suppress(StoreUnavailable):  # the owner goes on reading its rows
                keys = await self._store.keys(LEDGER, f"{seat}.", fence, MAX_LISTED_KEYS)
                if keys is not None:
                    self._keys.listed(seat, fence, keys)

    async def _write_fenced(self, seat: str, rows: Sequence[LedgerRow], fence: Fence) -> None:
        """Write the rows under the fence. If some exist already, write the rest without them."""
        unwritten = {ledger_key(seat, row.event_id): WORKED.codec.encode(row) for row in rows}
        if all(self._keys.is_free(seat, key, fence) for key in unwritten):
            unwritten = NewRows(unwritten)
        self._keys.add(unwritten)  # before the write, whose result may stay unknown
        while unwritten:
            try:
                await self._store.record(LEDGER, unwritten, fence)
            except Conflict as conflict:
                there = unwritten.keys() & set(conflict.keys)
                log.info("ledger_rows_exist", seat=seat, keys=sorted(there))
                if not there:
                    raise StoreUnavailable(
                        "the store reported a conflict without its keys"
                    ) from conflict
                unwritten = {key: row for key, row in unwritten.items() if key not in there}
            else:
                self._tell_results(seat, rows, written=unwritten)
                return

    def _tell_results(self, seat: str, rows: Sequence[LedgerRow], written: Collection[str]) -> None:
        for row in rows:
            if row.result is not None and ledger_key(seat, row.event_id) in written:
                for listener in self._listeners:
                    listener(row)

    async def _write(self, seat: str, row: LedgerRow) -> None:
        if not await WORKED.try_write(self._store, ledger_key(seat, row.event_id), row):
            log.info("ledger_row_exists", seat=seat, event_id=row.event_id)

    async def forget(self, seat: str, event_id: str) -> None:
        """Delete a row, so that an event that an operator replays is handled again."""
        await WORKED.delete(self._store, ledger_key(seat, event_id))

    async def erase_before(self, seat: str, task: str, before: datetime) -> None:
        """Erase the rows of a task that were written up to `before`.

        Newer rows belong to a later task with the same id. The row with the result is erased last.
        """
        for id in (begun_key(task), task, resumed_key(task)):
            row = await WORKED.read(self._store, ledger_key(seat, id))
            if row is not None and row.value.completed_at <= before:
                await WORKED.discard(self._store, row.key, row.revision)


def _add_result(
    rows: list[LedgerRow], result: Result, instead: Mapping[str, Result | None]
) -> None:
    """Put the result into the rows of named tasks, in place.

    An answer can have 1 MiB, so only the first row gets it, and the others point to that row.
    """
    holders: dict[Result, str] = {}  # for each result, the `event_id` of the row that stores it
    for at, row in enumerate(rows):
        task = row.event_id.removeprefix(_RESUMED)
        if not is_named(task) or (own := instead.get(task, result)) is None:
            continue
        if holder := holders.get(own):
            rows[at] = structs.replace(row, result_in=holder)
        else:
            rows[at] = structs.replace(row, result=own)
            holders[own] = row.event_id


def resumed_key(event_id: str) -> str:
    """Return the ledger id for the result of a named task that a later turn has finished.

    The task's own row was written when its first turn ended, and a row never changes.
    """
    return _RESUMED + event_id


def begun_key(event_id: str) -> str:
    """The ledger id for the start of a task that can expire."""
    return _BEGUN + event_id


def message_of(ledger_id: str) -> str:
    """The event id in a `resumed_key` or a `begun_key`. Any other id is returned as it is."""
    return ledger_id.removeprefix(_RESUMED).removeprefix(_BEGUN)


def message_key(message: str) -> str:
    """The ledger id of a message identity such as `slack:C9:1718.002`; empty for an empty one."""
    return f"message:{message}" if message else ""


def ledger_key(seat: str, event_id: str) -> str:
    """The store key of a row."""
    return key_of_digest(seat, ledger_digest(event_id))


def ledger_digest(event_id: str) -> str:
    """Hash an event id for a store key, because it may be any text.

    The hash equals the `work_key` of a turn that has only this event.
    """
    return work_key([event_id])


def key_of_digest(seat: str, digest: str) -> str:
    return f"{seat}.{digest}"
