"""Stores the state of each agent's branch on its way to a merge, with indexes to find it.

That state is a `Landing`: the branch's commit, its check's result, its approval and what it waits
for. BY_BRANCH has the current one of each branch. The other tables are indexes, by seat and by
item, and logs of merges.

An index entry is written before its landing. So a crash between the two writes leaves at most an
entry that readers skip, and never a landing that no index lists.
"""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import LANDINGS, MERGES, Store
from crewlet.broker.coordination.table import FLAG, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.events.ids import named_id
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, Landing
from crewlet.features.landing.checks.machine.undo import Span, Target

RETENTION: Final = timedelta(seconds=MERGES.age_s or 0)
"""How long the log of merges is kept, and so is a landing that nothing needs any more."""

_EXPIRING: Final = replace(LANDINGS, age_s=MERGES.age_s)


class UnmergedEntry(Struct, frozen=True):
    """An index entry for work that has passed its check, and that belongs to no open item.

    - `id` is the id of the work's landing.
    - `is_left_over` means that its task has ended.
    - `at` is when the task ended if `is_left_over`, and otherwise when the check passed.
    """

    id: str
    seat: str
    at: datetime
    is_left_over: bool = field(name="is_left")


class UndoneMerge(Struct, frozen=True):
    """A merge into `repo` for the item with this `key` and `id`, which was undone at that time."""

    key: str
    id: str
    repo: str
    commit: str
    change: Span
    at: datetime


BY_BRANCH: Final = StoreTable(
    LANDINGS, "branch.{id}", Landing, until="its item is purged", erasure="redact"
)
_WITHOUT_ITEM: Final = BY_BRANCH.aged(RETENTION.total_seconds())

OPEN: Final = StoreTable(LANDINGS, "open.{handle}.{id}", FLAG, until="it ends", erasure="no_text")
"""The index of a seat's open landings, which its background task moves on."""

BY_ITEM: Final = StoreTable(
    LANDINGS, "item.{item}.{id}", Landing, until="a purge", erasure="redact"
)
"""The index by item. Each entry is a copy of the landing, read once the branch has left."""

UNMERGED: Final = StoreTable(_EXPIRING, "unmerged.{handle}.{id}", UnmergedEntry, erasure="no_text")
"""Lists passed work that belongs to no open item."""

DELEGATED: Final = StoreTable(_EXPIRING, "help.{name}.{id}", FLAG, erasure="no_text")
"""Lists work that a colleague has asked for on an item."""

MERGED: Final = StoreTable(MERGES, "merged.{day}.{id}.{head}", Landing, erasure="redact")
"""The log of merges, by day: each landing as it was at its merge, without commits and files."""

UNDONE: Final = StoreTable(_EXPIRING, "undone.{item}.{commit}", UndoneMerge, erasure="no_text")
"""Lists undone merges until their item merges again, so that other work cannot bring them back."""


class LandingStore:
    """Any node may read. Methods raise StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    async def read(self, id: str) -> tuple[Landing | None, int]:
        """Return the row and its revision for `write`, or (None, 0)."""
        row = await BY_BRANCH.read(self._store, id)
        return (None, 0) if row is None else (row.value, row.revision)

    async def get(self, id: str) -> Landing | None:
        return await BY_BRANCH.get(self._store, id)

    async def open_ids(self, seat: str = "") -> list[str]:
        """The ids of the landings that may be open."""
        keys = await OPEN.keys(self._store, seat and f"{seat}.")
        return list(dict.fromkeys(key.rpartition(".")[2] for key in keys))

    async def open(self, seat: str = "") -> list[Landing]:
        """The open landings of one seat, or the readable ones of all."""
        landings = await asyncio.gather(
            *map(self.get if seat else self._if_readable, await self.open_ids(seat))
        )
        return [
            landing
            for landing in landings
            if landing and landing.is_open and seat in ("", landing.seat)
        ]

    async def _if_readable(self, id: str) -> Landing | None:
        with suppress(UnreadableRow):
            return await self.get(id)
        return None

    async def of_item(self, item_id: str) -> list[Landing]:
        """An item's landings, open or ended. The latest change comes first."""
        landings = []
        for copy in await BY_ITEM.values(self._store, _prefix(item_id)):
            landing = await self.get(copy.id)
            landings.append(landing if landing and item_id in _ids(landing) else copy)
        return sorted(landings, key=lambda landing: landing.changed_at, reverse=True)

    async def delegated_from(self, key: str) -> list[Landing]:
        """Return the landings of work that was done at a colleague's request.

        `key` is the key of the colleague's item, or the name of the task that the request began.
        """
        keys = await DELEGATED.keys(self._store, _prefix(key))
        landings = [await self.get(one.rpartition(".")[2]) for one in keys]
        return [landing for landing in landings if landing is not None]

    async def index_requested_work(self, key: str, id: str) -> None:
        """Index a landing as work that a colleague has requested on the item `key`."""
        await DELEGATED.put(self._store, _prefix(f"asked {key}") + id, True)

    async def requested_work_on(self, key: str) -> list[Landing]:
        """Return the landings of all work that was requested on an item, perhaps with repeats."""
        return await self.delegated_from(key) + await self.delegated_from(f"asked {key}")

    async def merged_since(self, since: datetime, until: datetime) -> list[Landing]:
        """The merges of that time, oldest first. `changed_at` is the time of each."""
        since = max(since, until - RETENTION)
        moments = (since + timedelta(days=days) for days in range((until - since).days + 1))
        days = sorted({*map(_day_prefix, moments), _day_prefix(until)})
        landings = [landing for day in days for landing in await MERGED.values(self._store, day)]
        within = (landing for landing in landings if since <= landing.changed_at <= until)
        return sorted(within, key=lambda landing: landing.changed_at)

    async def unmerged(self, seat: str = "") -> list[UnmergedEntry]:
        """Return the UNMERGED entries of one seat, or of all. A row may have changed since."""
        return [row.value for row in await UNMERGED.readable(self._store, seat and f"{seat}.")]

    async def scan(self, seat: str = "") -> list[Landing]:
        """All landings of one seat, or of all. It reads those of every seat, so it is slow."""
        return [
            landing for landing in await BY_BRANCH.values(self._store) if seat in ("", landing.seat)
        ]

    async def unmerged_tasks(self) -> list[str]:
        """The event ids of the tasks whose work is not merged. Their cancels still count."""
        landings = await BY_BRANCH.values(self._store)
        return [named_id(landing.seat, id) for landing in landings for id in landing.tasks]

    async def write(self, old: Landing | None, new: Landing, revision: int) -> int:
        """Store the landing and its index entries, and return the new revision.

        Raises Conflict if the landing has changed since `revision`.
        """
        if new.is_open and not (old and old.is_open and old.seat == new.seat):
            await OPEN.put(self._store, f"{new.seat}.{new.id}", True)
        await self._copy_for_items(old, new)
        await self._index_unmerged(old, new)
        await self._index_delegated(old, new)
        may_expire = _may_expire(new)
        written = await table_of(new).write(self._store, new.id, new, revision)
        if old is None:
            return written
        # Remove the previous value. The store keeps it, and would serve it once this one expires.
        if not new.is_open or (may_expire and not _may_expire(old)):
            await BY_BRANCH.discard(self._store, new.id, revision)
        if old.is_unmerged and not new.is_unmerged:
            await UNMERGED.discard(self._store, f"{old.seat}.{old.id}")
        return written

    async def _index_unmerged(self, old: Landing | None, new: Landing) -> None:
        listed = (old.unmerged_commit, old.left_over_at) if old and old.is_unmerged else None
        if new.is_unmerged and listed != (new.unmerged_commit, new.left_over_at):
            entry = UnmergedEntry(
                new.id, new.seat, new.left_over_at or new.changed_at, bool(new.left_over_at)
            )
            await UNMERGED.put(self._store, f"{new.seat}.{new.id}", entry)

    async def _index_delegated(self, old: Landing | None, new: Landing) -> None:
        listed = old and (old.delegated_from, old.last_turn.conversation, old.state)
        if new.delegated_from and listed != (
            new.delegated_from,
            new.last_turn.conversation,
            new.state,
        ):
            for name in (new.delegated_from, new.last_turn.conversation):
                await DELEGATED.put(self._store, _prefix(name) + new.id, True)

    async def _copy_for_items(self, old: Landing | None, new: Landing) -> None:
        """Write a copy of the landing for each item that it has gained or lost."""
        before = set() if old is None else _ids(old)
        for item_id in before ^ _ids(new):
            copy = new
            # An item that the branch has left keeps the last state that it had, marked as ended.
            if old is not None and item_id in before:
                copy = old if old.state in ENDED_STATES else replace(old, state="withdrawn")
            await BY_ITEM.put(self._store, _prefix(item_id) + new.id, copy)

    async def unlist(self, seat: str, id: str) -> None:
        await OPEN.discard(self._store, f"{seat}.{id}")

    async def unlist_all(self, seat: str) -> None:
        """Empty a retired seat's index. Its landings stay, for the next assignee of each item."""
        for id in await self.open_ids(seat):
            await self.unlist(seat, id)

    async def purge(self, item_id: str) -> None:
        """Erase an item's rows. A branch that is also for other items keeps its row."""
        for copy in await BY_ITEM.rows(self._store, _prefix(item_id)):
            row = await BY_BRANCH.read(self._store, copy.value.id)
            if row is not None and _ids(row.value) == {item_id}:
                await BY_BRANCH.erase(self._store, row)
            await BY_ITEM.erase(self._store, copy)

    async def undone(self) -> list[UndoneMerge]:
        """The entries of UNDONE, the latest first."""
        return sorted(await UNDONE.values(self._store), key=lambda one: one.at, reverse=True)

    async def add_undone(self, repo: str, item: Target, at: datetime) -> None:
        for commit, change in item.merges.items():
            entry = UndoneMerge(item.key, item.id, repo, commit, change, at)
            await UNDONE.put(self._store, _prefix(item.id) + commit, entry)

    async def remove_undone(self, item_id: str) -> None:
        for key in await UNDONE.keys(self._store, _prefix(item_id)):
            await UNDONE.discard(self._store, key)

    async def add_merge(self, landing: Landing) -> None:
        """Store the merged landing under its day, without its long texts and lists."""
        check = landing.check and replace(landing.check, output="")
        work = replace(landing.work, commits=(), files=(), check=check)
        merge = replace(landing, work=work, answer="", description="", effects=())
        await MERGED.put(
            self._store, f"{_day_prefix(landing.changed_at)}{landing.id}.{landing.head}", merge
        )


def is_held_in_chat(landing: Landing) -> bool:
    """Whether a chat's branch has unmerged changes and a reason to ask a person.

    Such a landing must not expire. The chat's next task goes on with the branch, and could then
    merge those changes without asking.
    """
    is_in_chat = landing.chat or landing.last_turn.origin.conversation_identity
    is_held = landing.has_edits and (
        landing.why_needs_person
        or landing.why_auto_asks
        or landing.quoted_objections
        or landing.has_outsider
    )
    return bool(is_in_chat and is_held)


def table_of(landing: Landing) -> StoreTable[Landing]:
    """Return the table to write the landing to: BY_BRANCH, or a view of it whose rows expire."""
    return _WITHOUT_ITEM if _may_expire(landing) else BY_BRANCH


def _may_expire(landing: Landing) -> bool:
    return not (
        landing.items or landing.state in ("waiting", "approved") or is_held_in_chat(landing)
    )


def _ids(landing: Landing) -> set[str]:
    return {item.id for item in landing.items}


def _prefix(name: str) -> str:
    return f"{digest_of(name.encode())}."


def _day_prefix(moment: datetime) -> str:
    return f"{moment.astimezone(UTC):%Y%m%d}."
