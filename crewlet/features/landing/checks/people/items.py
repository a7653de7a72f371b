"""Updates the tracker's items for the node as their work is checked and merged.

It sets their state, comments, and asks people. No write undoes what a person has just decided. The
tracker is imported on first use.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, cast

from msgspec.structs import replace

from crewlet.errors import StoreUnavailable
from crewlet.features.work.tracker.lookup import read_item
from crewlet.sources.native import NODE
from crewlet.storage.statelog.domain import Command, Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.refusals import BadParams, LogRefusal
from crewlet.storage.statelog.service import StateLogService

if TYPE_CHECKING:
    from crewlet.features.work.tracker.arguments import State
    from crewlet.features.work.tracker.results import Detail

CLOSED: Final = ("done", "dropped")
MAX_WRITE_TRIES: Final = 5
"""How often a change is tried while others keep changing the same item."""


def assigner_of(item: Detail) -> str:
    """Return who last changed the item's assignee, or '' if its history does not show that."""
    return next((one.by for one in reversed(item.history) if one.field == "assignee"), "")


def closer_of(item: Detail) -> str:
    """Return who gave the item its state; '' if its latest changes do not show that."""
    changes = (one for one in reversed(item.history) if one.field in ("state", "created"))
    return next((one.by for one in changes), "")


def is_work_of(item: Detail, handle: str) -> bool:
    """Whether the item is open, and still wants this seat's work.

    That stays so if the seat itself has handed the item on, as to a reviewer.
    """
    if item.state in CLOSED:
        return False
    changes = [one for one in item.history if one.field == "assignee"]
    if changes and changes[-1].old == handle:
        return changes[-1].by == handle
    return item.assignee in (handle, None)


def may_reopen(item: Detail, handle: str) -> bool:
    """Whether new work of the seat reopens the item. What a person has closed stays closed."""
    return item.state == "done" and closer_of(item) == NODE and item.assignee in (handle, None)


class ItemWriter:
    """Writes for the node, on a seat's behalf. Methods raise LogRefusal and StoreUnavailable."""

    def __init__(self, logs: StateLogService, handle: str, turn_id: str, *, outsider: bool) -> None:
        self._logs = logs
        self._handle = handle
        # With the seat as its author too, a change does not wake it, and an answer does.
        self._by = Author(
            name=NODE, role=SYSTEM, seat=self._handle, turn=turn_id, outsider=outsider
        )

    async def own(self, key: str) -> Detail | None:
        """Return the item, unless it was closed or taken from the seat."""
        item = await read_item(self._logs, key) if key else None
        return item if item is not None and is_work_of(item, self._handle) else None

    async def set_state(self, key: str, state: str) -> None:
        """Set the item's state, unless it was closed or taken from the seat.

        The write is conditional, so that it never undoes what a person has just decided.
        """
        from crewlet.features.work.tracker.writes.commands import UPDATE, UpdateItem

        for _ in range(MAX_WRITE_TRIES):
            if (item := await self.own(key)) is None or item.state == state:
                return
            change = UpdateItem(key=key, state=cast("State", state), if_match=item.version)
            with suppress(Rejected):
                await self._write(UPDATE, change)
                return
        raise StoreUnavailable(f"could not change {key}: too many concurrent changes")

    async def take_back(self, key: str) -> bool:
        """Make an open item the seat's again, in `review`. False if it is closed or gone."""
        from crewlet.features.work.tracker.writes.commands import UPDATE, UpdateItem

        for _ in range(MAX_WRITE_TRIES):
            item = await read_item(self._logs, key)
            if item is None or item.state in CLOSED:
                return False
            change = UpdateItem(key=key, state="review", if_match=item.version)
            if not is_work_of(item, self._handle):
                change = replace(change, assignee=self._handle)
            with suppress(Rejected):
                await self._write(UPDATE, change)
                return True
        raise StoreUnavailable(f"could not change {key}: too many concurrent changes")

    async def reopen(self, key: str) -> None:
        """Set an item that the node has closed back to `doing`, because it has new work."""
        from crewlet.features.work.tracker.writes.commands import UPDATE, UpdateItem

        if (item := await read_item(self._logs, key)) and may_reopen(item, self._handle):
            await self._write(UPDATE, UpdateItem(key=key, state="doing", if_match=item.version))

    async def ask(self, key: str, person: str | None, text: str, op_id: str) -> None:
        """Ask a person on the item, and close the node's earlier question, so only one is open."""
        if (item := await self.own(key)) is not None:
            await self.comment(
                op_id, key=key, text=text, ask=person, answers=_nodes_open_question(item)
            )

    async def has_asked(self, key: str) -> bool:
        """Whether the node has an open question on the item."""
        return (item := await self.own(key)) is not None and _nodes_open_question(item) is not None

    async def close_question(self, key: str, text: str, *, only: str = "", but: str = "") -> None:
        """Answer the node's own open question with `text`.

        It closes `only` a question to that seat, if given, and never one to the seat `but`.
        """
        item = await read_item(self._logs, key, stale=True)
        if item is not None and (number := _nodes_open_question(item, only, but)):
            await self.comment("", key=key, text=text, answers=number)

    async def comment(self, op_id: str, **fields: Any) -> None:
        """Add a comment with the `fields` of `AddComment`. If it is rejected, nothing happens."""
        from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment

        try:
            # A person has just answered or purged the item, or the node was down for weeks.
            with suppress(Rejected, BadParams):
                await self._write(ADD_COMMENT, AddComment(**fields), op_id)
        except LogRefusal as refusal:
            # With these two codes, an earlier try has written the comment, or the item is gone.
            if refusal.code not in ("op_reused", "deleted"):
                raise

    async def _write(self, command: Command[Any], args: Any, op_id: str = "") -> None:
        written = await self._logs.write(command, args, by=self._by, op_id=op_id)
        if written.outcome == "unknown":
            raise StoreUnavailable(f"the broker did not confirm the change of {args.key}")


def _nodes_open_question(item: Detail, only: str = "", but: str = "") -> int | None:
    """Return the number of the node's open question, if any. See `close_question` for the rest."""
    own = (one for one in item.questions if one.by == NODE and one.ask != but)
    return next((one.comment for one in own if only in ("", one.ask)), None)
