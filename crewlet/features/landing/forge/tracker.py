"""Files and updates the tracker's items for what people do on GitHub or Gitea.

Each write has an id that derives from the forge's event, so a repeated read changes nothing.
"""

from collections.abc import Collection
from contextlib import suppress
from datetime import datetime
from typing import Any

from crewlet.errors import StoreUnavailable
from crewlet.features.landing.forge import ages
from crewlet.features.work.tracker.fields import MAX_TITLE
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.queries import Filter, ItemHistory, start_of
from crewlet.features.work.tracker.reads.questions import HISTORY, LIST
from crewlet.features.work.tracker.results import Detail, Entry
from crewlet.features.work.tracker.writes.commands import (
    ADD_COMMENT,
    CREATE,
    AddComment,
    CreateItem,
)
from crewlet.framework.feature import Host
from crewlet.sources.native import NODE
from crewlet.storage.statelog.domain import Command, Rejected
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.storage.statelog.operation_id import derived_op_id, renewed
from crewlet.storage.statelog.refusals import LogRefusal


class ForgeTracker:
    """The tracker, as the forge's code uses it.

    Methods raise LogRefusal, Rejected and StoreUnavailable.
    """

    def __init__(self, host: Host) -> None:
        self._host = host

    async def item(self, key: str, *, stale: bool = False) -> Detail | None:
        return await read_item(self._host.state_logs, key, stale=stale) if key else None

    async def changes_after(self, item: Detail, position: str) -> list[Entry]:
        """Return the first page of the item's changes after `position`, including comments."""
        asked = ItemHistory(key=item.key, since=position)
        return (await self._host.state_logs.read(HISTORY, asked, surface="seat")).value.changes

    def op_id(self, at: datetime, *parts: str) -> str:
        """Return the id for a write that an event from the time `at` causes.

        The log refuses old ids, so an old event gets a new one every 28 days. Two readers in the
        same period still get the same id, and write only once.
        """
        return derived_op_id(renewed(at, self._host.clock.now(), ages.MONTH), *parts, step="forge")

    async def write(self, command: Command[Any], args: Any, by: Author, op_id: str = "") -> int:
        """Change the tracker. Return the change's position in its log, or 0 if that is unknown."""
        try:
            written = await self._host.state_logs.write(command, args, by=by, op_id=op_id)
        except LogRefusal as refusal:
            if refusal.code == "op_reused":  # an earlier try has written it, with other text
                return 0
            raise
        if written.outcome == "unknown":
            raise StoreUnavailable("the broker did not confirm a change of the tracker")
        return start_of(str(written.position)) if written.position else 0

    async def comment(
        self, item: Detail, text: str, by: Author, op_id: str, people: Collection[str]
    ) -> int:
        """Add a comment from the forge to the item, and return its position as `write` does.

        If the agent has an open question to one of `people`, the comment answers the latest,
        whatever its text: a forge has no buttons for a question's options.
        """
        asked = [one for one in item.questions if one.by == item.assignee and one.ask in people]
        if asked:
            answer = AddComment(key=item.key, text=text, answers=asked[-1].comment)
            with suppress(Rejected):  # it has just been answered
                return await self.write(ADD_COMMENT, answer, by, op_id)
        comment = AddComment(key=item.key, text=text, replies=not by.guest and by.seat in people)
        return await self.write(ADD_COMMENT, comment, by, op_id)

    async def file(self, new: CreateItem, by: Author, op_id: str) -> Detail | None:
        """File an item that has a reference. Return it, unless it is purged already."""
        await self.write(CREATE, new, by, op_id)
        return await self.with_reference(new.references[0])

    async def with_reference(self, reference: str) -> Detail | None:
        """Return the newest item that has this reference."""
        return await self.item(await self._newest_with(reference))

    async def tell_person(
        self, seat: str, reference: str, title: str, why: str, remedy: str
    ) -> None:
        """File an item for the seat's approver that has the remedy, once for each `reference`.

        It is not a question, because no answer would fix anything.
        """
        if await self._newest_with(reference):
            return
        company = self._host.company()
        person = next(iter(self._host.approvers_to_ask(seat)), None)
        new = CreateItem(
            title=title[:MAX_TITLE],
            body=f"{why}\n\n{remedy} Then close this item.",
            project=company.project_of(seat),
            assignee=person or seat,
            state="todo" if person else "review",
            references=(reference,),
        )
        await self.write(CREATE, new, Author(name=NODE, role=SYSTEM, seat="" if person else seat))

    async def _newest_with(self, reference: str) -> str:
        wanted = Filter(reference=reference, order="newest", limit=1)
        found = await self._host.state_logs.read(LIST, wanted, surface="seat")
        return next((one.key for one in found.value.items), "")
