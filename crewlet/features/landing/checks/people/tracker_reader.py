"""Reads items and their histories from the tracker, for one decision about a merge."""

from collections.abc import Iterable, Sequence
from datetime import datetime

from msgspec import Struct

from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.work.tracker.queries import MAX_PAGE, ItemHistory, OneItem, Show, start_of
from crewlet.features.work.tracker.reads.ancestry import ANCESTRY, LAST_ACT, Ancestry, Names
from crewlet.features.work.tracker.reads.questions import HISTORY, SHOW
from crewlet.features.work.tracker.reads.surroundings import SURROUNDINGS, Surroundings
from crewlet.features.work.tracker.results import Detail, Entry
from crewlet.features.work.tracker.schema import position_text
from crewlet.framework.feature import Host


class ItemRecord(Struct, frozen=True):
    """An item's history, and the item with its comments.

    `changes` are read first, so each comment among them is also in `item`.
    """

    changes: Sequence[Entry]
    item: Detail


class TrackerReader:
    """Each record is read once, so make a new reader for each decision.

    With `exact`, a read sees every confirmed write. Without, it is cheaper, but sees only the
    writes that this node knows of. Methods raise LogRefusal, Rejected and StoreUnavailable.
    """

    def __init__(self, host: Host, *, exact: bool) -> None:
        self.reads = ReadCache(host, exact=exact)
        self._read = self.reads.read

    async def item(self, key: str) -> Detail:
        """Return the item with its latest comments."""
        return await self._read(SHOW, Show(key=key))

    async def record(self, key: str) -> ItemRecord:
        """Return all changes of the item, and the item with as many comments as one read gives."""
        changes = await self._changes(key, 0)
        return ItemRecord(changes, await self._read(SHOW, Show(key=key, comments=MAX_PAGE)))

    async def around(self, key: str) -> Surroundings:
        """Return facts about the items around this one, such as the assignees of its parts."""
        return await self._read(SURROUNDINGS, OneItem(key=key))

    async def ancestry(self, key: str) -> Ancestry:
        """Return the item and each goal above it, with people's changes and their blockers."""
        return await self._read(ANCESTRY, OneItem(key=key))

    async def last_change(self, item_ids: Iterable[str]) -> int:
        """Return the position of the last change to any of these items, or 0."""
        ids = tuple(item_ids)
        return await self._read(LAST_ACT, Names(names=ids)) if ids else 0

    async def latest_position(self) -> int:
        """Return the position of the last change to any item of the tracker, or 0."""
        return await self._read(LAST_ACT, Names())

    async def comment_at(self, key: str, position: int) -> str:
        """Return the number of the comment at a position, or '' unless that is only a comment."""
        fields = await self.changes_at(key, position)
        return fields["comment"].new or "" if fields.keys() - {"followers"} == {"comment"} else ""

    async def changes_at(self, key: str, position: int) -> dict[str, Entry]:
        """Return what one write has changed, by field."""
        page = await self._read(
            HISTORY, ItemHistory(key=key, since=position_text(position - 1), limit=1)
        )
        return {one.field: one for one in page.changes if start_of(one.position) == position}

    async def position_at(self, key: str, moment: datetime) -> int:
        """Return the position of the item's last change up to that moment, or 0."""
        earlier = [
            one for one in await self._changes(key, 0) if datetime.fromisoformat(one.at) <= moment
        ]
        return start_of(earlier[-1].position) if earlier else 0

    async def _changes(self, key: str, after: int) -> list[Entry]:
        page = await self._read(
            HISTORY, ItemHistory(key=key, since=position_text(after) if after else "")
        )
        rest = await self._changes(key, start_of(page.next or "")) if page.more else []
        return [*page.changes, *rest]
